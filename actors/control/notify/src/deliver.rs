//! Delivers a message through a channel of any kind. All that blocks runs on another thread.

use crate::hook::Call;
use crate::message::{Message, Origin, line};
use crate::secret_files::{read_optional, read_passwords, read_url};
use crate::smtp;
use jaco_config::{Channel, Email, Endpoint, Hook, Mailbox};
use jaco_kit::task;
use jaco_model::WallMs;
use std::time::Duration;
use tokio::time::timeout;

/// The limit for a whole delivery. An SMTP server can take its time for each of many replies.
const TIMEOUT: Duration = Duration::from_secs(45);
/// Maximum length of an error in bytes. It can quote an SMTP server.
const ERROR_MAX: usize = 400;

/// Makes one attempt, counts its outcome and logs it with the channel's `name`. A channel that
/// could not be opened counts as a failed attempt.
///
/// # Errors
/// Returns one line for the user, without the URL or any credential.
pub async fn send(
    name: String,
    channel: Result<Channel, String>,
    message: Message,
) -> Result<(), String> {
    let title = message.title();
    let attempt = async {
        match channel? {
            Channel::Hook(hook) => {
                task::blocking(move || Call::post(&hook, &message)).await?.send().await.map(drop)
            }
            Channel::Email(email) => smtp::send(email, message).await,
        }
    };
    let result = contain(attempt).await;
    match &result {
        Ok(()) => tracing::info!(channel = name, title, "alert sent"),
        Err(error) => tracing::warn!(channel = name, title, error, "cannot send an alert"),
    }
    let outcome = if result.is_ok() { "sent" } else { "failed" };
    metrics::counter!("jaco_alert_deliveries_total", "result" => outcome).increment(1);
    result
}

/// Turns a delivery that hangs or panics into one that has failed, which the core repeats, and
/// its error into one bounded line.
pub(crate) async fn contain(
    delivery: impl Future<Output = Result<(), String>>,
) -> Result<(), String> {
    match timeout(TIMEOUT, task::attempt(delivery)).await {
        Ok(Ok(result)) => result.map_err(|error| line(&error, ERROR_MAX)),
        Ok(Err(panicked)) => Err(panicked.to_string()),
        Err(_) => Err(format!("not delivered within {}s", TIMEOUT.as_secs())),
    }
}

/// Does what a delivery does before it connects. It blocks.
///
/// # Errors
/// Fails if a file of the channel cannot be read, or has the wrong content.
pub fn check_files(channel: &Channel) -> Result<(), String> {
    match channel {
        Channel::Hook(hook) => {
            Call::post(hook, &Message::test(Origin::default(), WallMs(0))).map(drop)
        }
        Channel::Email(email) => smtp::check_files(email),
    }
}

/// Returns a digest that is equal on nodes whose channel has the same settings and whose files have
/// the same content. It blocks. It covers a password, so it is for members only.
///
/// # Errors
/// Fails if a file cannot be read.
pub fn fingerprint(channel: &Channel) -> Result<String, String> {
    let parts = match channel {
        Channel::Hook(Hook { endpoint: Endpoint { url, headers_file, ca_file }, .. }) => [
            read_url(url)?,
            read_optional(headers_file.as_ref())?,
            read_optional(ca_file.as_ref())?,
        ],
        Channel::Email(Email { host, port, tls, login, ca_file, from, to }) => [
            format!("{host} {port} {} {} {}", *tls as u8, from.address, addresses(to)),
            match login {
                Some((user, password_file)) => {
                    format!("{user}\0{}", read_passwords(password_file)?[0])
                }
                None => String::new(),
            },
            read_optional(ca_file.as_ref())?,
        ],
    };
    let text = format!("{}\0{}", channel.kind(), parts.join("\0"));
    Ok(blake3::hash(text.as_bytes()).to_hex().to_string())
}

fn addresses(mailboxes: &[Mailbox]) -> String {
    Vec::from_iter(mailboxes.iter().map(|mailbox| mailbox.address.as_str())).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_fails_the_delivery_and_its_message_is_not_passed_on() {
        let delivery = task::blocking(|| panic!("a bug at https://example.com/secret"));
        assert_eq!(contain(delivery).await, Err(task::Panicked.to_string()));
    }
}
