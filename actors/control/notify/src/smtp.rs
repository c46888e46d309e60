//! Submits one e-mail to an SMTP server.

mod dialogue;

use crate::mail;
use crate::message::{Message, Status};
use crate::secret_files::read_passwords;
use dialogue::{Encryption, Recipients};
use jaco_config::Email;
use jaco_kit::{Branch, task};
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::SmtpConnection;
use std::error::Error;
use std::io;
use std::time::Duration;
use tokio::sync::oneshot;

/// The limit for the connection and for each reply.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) async fn send(email: Email, message: Message) -> Result<(), String> {
    on_own_thread(move || submit(&email, &message)).await
}

/// Uses a thread of its own, because a daemon that stops would wait for one of tokio's.
async fn on_own_thread(
    work: impl FnOnce() -> Result<(), String> + Send + 'static,
) -> Result<(), String> {
    let (result_tx, result) = oneshot::channel();
    let attempt = move || {
        let outcome = task::catch(work).unwrap_or_else(|_| Err(task::Panicked.to_string()));
        drop(result_tx.send(outcome));
    };
    task::thread(Branch::Control, "smtp", attempt)
        .map_err(|error| format!("cannot start a thread: {error}"))?;
    result.await.map_err(|_| "the attempt was aborted")?
}

fn submit(email: &Email, message: &Message) -> Result<(), String> {
    let Email { host, port, .. } = email;
    let mail = mail::compose(email, message)?;
    let encryption = Encryption::of(email)?;
    let logins = logins(email)?;
    // One closed mailbox must not keep an alert from the others, but a test must reveal it.
    let required = if message.status() == Status::Test { Recipients::All } else { Recipients::Any };
    let outcome = log_in(email, &encryption, &logins)
        .and_then(|connection| dialogue::transfer(connection, &mail, required));
    match outcome {
        Ok(()) => Ok(()),
        Err(error) if is_timeout(&*error) => {
            Err(format!("{host}:{port}: no reply within {}s; check `tls`", TIMEOUT.as_secs()))
        }
        Err(error) => Err(format!("{host}:{port}: {error}")),
    }
}

/// Fails if a file of the channel cannot be read.
pub(crate) fn check_files(email: &Email) -> Result<(), String> {
    Encryption::of(email)?;
    logins(email).map(drop)
}

/// Returns the credentials for each password that the file can stand for.
fn logins(email: &Email) -> Result<Vec<Credentials>, String> {
    let Some((user, password_file)) = &email.login else { return Ok(Vec::new()) };
    let passwords = read_passwords(password_file)?.into_iter();
    Ok(passwords.map(|password| Credentials::new(user.clone(), password)).collect())
}

/// Tries each login on a connection of its own, until one is not refused for good. Servers differ
/// in their reply to a wrong password.
fn log_in(
    email: &Email,
    encryption: &Encryption,
    logins: &[Credentials],
) -> Result<SmtpConnection, dialogue::Error> {
    let mut connection = dialogue::connect(email, encryption)?;
    for (index, login) in logins.iter().enumerate() {
        let Err(error) = connection.auth(DEFAULT_MECHANISMS, login) else { break };
        if !error.is_permanent() || index + 1 == logins.len() {
            return Err(error.into());
        }
        connection.abort();
        connection = dialogue::connect(email, encryption)?;
    }
    Ok(connection)
}

/// A read that times out fails with `WouldBlock`, which lettre does not count as a timeout.
fn is_timeout(error: &dyn Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::WouldBlock)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_does_not_leave_the_thread() {
        let result = on_own_thread(|| panic!("a bug in a reply")).await;
        assert_eq!(result, Err(task::Panicked.to_string()));
    }
}
