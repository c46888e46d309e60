//! Submits one e-mail to an SMTP server.

use crate::mail;
use crate::message::{Message, Status};
use crate::secret_files::{read, read_passwords};
use jaco_config::{Email, SmtpTls};
use jaco_kit::{Branch, task};
use jaco_text::Form;
use lettre::transport::smtp::SmtpTransportBuilder;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, CertificateStore, Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::{SmtpTransport, Transport};
use std::error::Error;
use std::io;
use std::time::Duration;
use tokio::sync::oneshot;

/// The limit for the connection and for each reply.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The reply to a wrong user or password (RFC 4954).
const WRONG_CREDENTIALS: u16 = 535;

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
    let mut outcome = Ok(());
    for transport in transports(email)? {
        // One closed mailbox must not keep an alert from the others, but a test must reveal it.
        let transport = transport.allow_partial_recipients(message.status() != Status::Test);
        outcome = transport.build().send(&mail).map(drop);
        let status = outcome.as_ref().err().and_then(|error| error.status());
        if status.map(u16::from) != Some(WRONG_CREDENTIALS) {
            break;
        }
    }
    match outcome {
        Ok(()) => Ok(()),
        Err(error) if is_timeout(&error) => {
            Err(format!("{host}:{port}: no reply within {}s; check `tls`", TIMEOUT.as_secs()))
        }
        Err(error) => Err(format!("{host}:{port}: {error}")),
    }
}

/// Returns a transport for each password that the file can stand for, or one without a login.
pub(crate) fn transports(email: &Email) -> Result<Vec<SmtpTransportBuilder>, String> {
    let tls = match email.tls {
        SmtpTls::StartTls => Tls::Required(tls_parameters(email)?),
        SmtpTls::Implicit => Tls::Wrapper(tls_parameters(email)?),
        SmtpTls::None => Tls::None,
    };
    // Some servers refuse the default, which is the loopback address.
    let domain = email.from.address.rsplit('@').next().unwrap_or_default();
    let transport = SmtpTransport::builder_dangerous(&email.host)
        .port(email.port)
        .tls(tls)
        .hello_name(ClientId::Domain(domain.to_owned()))
        .timeout(Some(TIMEOUT));
    let Some((user, password_file)) = &email.login else { return Ok(vec![transport]) };
    let log_in = |password| transport.clone().credentials(Credentials::new(user.clone(), password));
    Ok(read_passwords(password_file)?.into_iter().map(log_in).collect())
}

/// A read that times out fails with `WouldBlock`, which lettre does not count as a timeout.
fn is_timeout(error: &dyn Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::WouldBlock)
}

fn tls_parameters(email: &Email) -> Result<TlsParameters, String> {
    let mut parameters = TlsParameters::builder(email.host.clone());
    if let Some(path) = &email.ca_file {
        let roots = Certificate::from_pem(read(path, Form::Lines)?.as_bytes())
            .map_err(|error| format!("{}: {error}", path.display()))?;
        parameters =
            parameters.certificate_store(CertificateStore::None).add_root_certificate(roots);
    }
    parameters.build_rustls().map_err(|error| error.to_string())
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
