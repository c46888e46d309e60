//! The steps of an SMTP submission (RFC 5321) on lettre's connection.
//!
//! lettre's transport takes no certificate verifier. Here its handshake only proves that the server
//! has the key of its certificate, and [`Trust`] judges that certificate before the login.

use super::TIMEOUT;
use crate::secret_files::read_trust;
use jaco_config::{Email, SmtpTls};
use jaco_https::Trust;
use lettre::Address;
use lettre::transport::smtp::client::{CertificateStore, SmtpConnection, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::ClientId;
use lettre::transport::smtp::response::{Response, Severity};

pub(super) type Error = Box<dyn std::error::Error>;

/// The recipients that the server must accept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Recipients {
    All,
    Any,
}

/// The protection of a connection, with the certificates that the server may have.
pub(super) enum Encryption {
    None,
    Implicit(Trust),
    StartTls(Trust),
}

impl Encryption {
    /// Reads the trusted certificates, so it blocks.
    pub(super) fn of(email: &Email) -> Result<Encryption, String> {
        let trust = || read_trust(email.ca_file.as_ref());
        Ok(match email.tls {
            SmtpTls::None => Encryption::None,
            SmtpTls::Implicit => Encryption::Implicit(trust()?),
            SmtpTls::StartTls => Encryption::StartTls(trust()?),
        })
    }
}

/// Returns a connection that is encrypted as configured, to a server that is trusted.
pub(super) fn connect(email: &Email, encryption: &Encryption) -> Result<SmtpConnection, Error> {
    // Some servers refuse the default, which is the loopback address.
    let domain = email.from.address.rsplit('@').next().unwrap_or_default();
    let hello = ClientId::Domain(domain.to_owned());
    let server = (email.host.as_str(), email.port);
    let tls = TlsParameters::builder(email.host.clone())
        .certificate_store(CertificateStore::None)
        .dangerous_accept_invalid_certs(true)
        .dangerous_accept_invalid_hostnames(true)
        .build_rustls()?;
    let open = |tls| SmtpConnection::connect(server, Some(TIMEOUT), &hello, tls, None);
    let (connection, trust) = match encryption {
        Encryption::None => return Ok(open(None)?),
        Encryption::Implicit(trust) => (open(Some(&tls))?, trust),
        Encryption::StartTls(trust) => {
            let mut connection = open(None)?;
            connection.starttls(&tls, &hello)?;
            (connection, trust)
        }
    };
    let chain = Vec::from_iter(connection.certificate_chain()?.into_iter().map(Into::into));
    trust.check_chain(&chain, &email.host)?;
    Ok(connection)
}

/// Performs one mail transaction, and ends the connection.
pub(super) fn transfer(
    mut connection: SmtpConnection,
    mail: &lettre::Message,
    required: Recipients,
) -> Result<(), Error> {
    let envelope = mail.envelope();
    // It needs no extension: addresses are ASCII, and lettre encodes all other text.
    connection.command(Mail::new(envelope.from().cloned(), Vec::new()))?;
    name_recipients(&mut connection, envelope.to(), required)?;
    expect(&connection.command(Data)?, Severity::PositiveIntermediate)?;
    expect(&connection.message(&mail.formatted())?, Severity::PositiveCompletion)?;
    // The server has the mail, whatever it replies to `QUIT`.
    connection.abort();
    Ok(())
}

fn name_recipients(
    connection: &mut SmtpConnection,
    addresses: &[Address],
    required: Recipients,
) -> Result<(), Error> {
    let mut refused = 0;
    for address in addresses {
        let Err(error) = connection.command(Rcpt::new(address.clone(), Vec::new())) else {
            continue;
        };
        refused += 1;
        let is_about_mailbox = error.is_transient() || error.is_permanent();
        if !is_about_mailbox || required == Recipients::All || refused == addresses.len() {
            return Err(error.into());
        }
    }
    Ok(())
}

fn expect(reply: &Response, severity: Severity) -> Result<(), Error> {
    if reply.code().severity != severity {
        return Err(format!("unexpected reply code {}", reply.code()).into());
    }
    Ok(())
}
