//! Logs in to an SSH server and starts SFTP.

use super::files::Files;
use crate::trouble::{Kind, Trouble};
use crate::{Login, SftpLocation};
use jaco_model::{ErrorCode, Fault};
use jaco_ssh::{Account, Connection, Error, Identity, Pin};
use russh::ChannelMsg;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn identity_of(login: &Login) -> Result<Identity, Fault> {
    match login {
        Login::SshPassword(password) => Ok(Identity::Password(password.clone())),
        Login::SshKey(text) => Identity::of_key(text),
        Login::None | Login::S3 { .. } => Err(no_login()),
    }
}

fn no_login() -> Fault {
    let message = "an sftp:// target needs --identity or --ssh-password-file";
    Fault::new(ErrorCode::ValidationFailed, message)
        .with("hint", "make a key for the target with: ssh-keygen -t ed25519 -N '' -f backup.key")
}

/// Returns the files, and the server's key as `known_hosts` has it after the host.
pub(super) async fn log_in(
    location: &SftpLocation,
    identity: &Identity,
    pin: Option<&Pin>,
) -> Result<(Files, String), Trouble> {
    let account = Account { user: &location.user, host: &location.host, port: location.port };
    let steps = async {
        let connection = Connection::open(account, identity, pin).await?;
        let key = connection.host_key().to_owned();
        Ok((start_sftp(connection, &location.path).await?, key))
    };
    let outcome = tokio::time::timeout(TIMEOUT, steps).await;
    outcome.unwrap_or_else(|_| Err(Kind::Away.because("the server does not answer")))
}

async fn start_sftp(connection: Connection, root: &str) -> Result<Files, Trouble> {
    let mut channel = connection.channel().await?;
    channel.request_subsystem(true, "sftp").await.map_err(Error::from)?;
    loop {
        match channel.wait().await.ok_or_else(|| Error::from(russh::Error::Disconnect))? {
            ChannelMsg::Success => return Files::start(connection, channel, root).await,
            ChannelMsg::Failure => return Err(Kind::Other.because("the server offers no SFTP")),
            _ => {}
        }
    }
}

impl From<Error> for Trouble {
    fn from(error: Error) -> Trouble {
        let kind = match error {
            Error::Unreachable(_) => Kind::Unreachable,
            Error::Lost(_) => Kind::Away,
            Error::HostKey(_) => Kind::HostKey,
            Error::LoginRefused { .. } => Kind::LoginRefused,
            Error::Incompatible(_) => Kind::Other,
        };
        kind.because(error)
    }
}
