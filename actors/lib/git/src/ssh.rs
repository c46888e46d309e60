//! [`Ssh`]: runs `git-upload-pack` on a server.

use crate::faults::cut_off;
use bytes::Bytes;
use jaco_git_core::{Reason, Url, printable};
use jaco_model::Fault;
use jaco_ssh::{Account, Connection, Error, Identity, Pin};
use russh::client::Msg;
use russh::{Channel, ChannelMsg};
use std::time::Duration;
use tokio::time::timeout;

const STDERR_BYTES_MAX: usize = 4096;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The packet that ends a conversation.
const FLUSH: &[u8] = b"0000";

/// A running command.
pub(crate) struct Ssh {
    connection: Connection,
    channel: Channel<Msg>,
    /// Forges explain their refusals there.
    stderr: Vec<u8>,
}

impl Ssh {
    pub(crate) async fn open(
        url: &Url,
        identity: &Identity,
        pin: Option<&Pin>,
    ) -> Result<Ssh, Fault> {
        let user = url.user().expect("an SSH address has a user");
        let account = Account { user, host: url.host(), port: url.port() };
        let connection = Connection::open(account, identity, pin).await.map_err(fault_of)?;
        let channel = connection.channel().await.map_err(fault_of)?;
        // A server that drops the variable answers in version 0.
        channel.set_env(false, "GIT_PROTOCOL", "version=2").await.map_err(fault_of)?;
        channel.exec(true, url.ssh_command()).await.map_err(fault_of)?;
        Ok(Ssh { connection, channel, stderr: Vec::new() })
    }

    pub(crate) fn host_key(&self) -> &str {
        self.connection.host_key()
    }

    pub(crate) async fn receive(&mut self) -> Result<Bytes, Fault> {
        loop {
            match self.channel.wait().await {
                Some(ChannelMsg::Data { data }) => return Ok(data),
                Some(ChannelMsg::ExtendedData { data, .. }) => {
                    self.stderr.extend_from_slice(&data);
                    self.stderr.truncate(STDERR_BYTES_MAX);
                }
                Some(ChannelMsg::Failure) => {
                    return Err(Reason::Protocol.because("the server runs no commands"));
                }
                Some(ChannelMsg::Eof | ChannelMsg::Close) | None => return Err(self.early_end()),
                Some(_) => {}
            }
        }
    }

    pub(crate) async fn send(&mut self, request: Vec<u8>) -> Result<(), Fault> {
        self.channel.data_bytes(request).await.map_err(fault_of)
    }

    /// Lets the command end by itself. Otherwise the server would log an error for each poll.
    pub(crate) async fn close(mut self) {
        let steps = async {
            self.channel.data_bytes(FLUSH).await?;
            self.channel.eof().await?;
            while self.channel.wait().await.is_some() {}
            Ok::<(), russh::Error>(())
        };
        // The answer is complete either way.
        let _ = timeout(CLOSE_TIMEOUT, steps).await;
    }

    fn early_end(&self) -> Fault {
        let text = String::from_utf8_lossy(&self.stderr);
        let text = Vec::from_iter(text.split_whitespace().filter(|word| !is_frame(word))).join(" ");
        match printable(text.as_bytes()).as_str() {
            "" => cut_off(),
            text => Reason::Repository.because(format!("the server reports: {text}")),
        }
    }
}

/// Recognises the prefixes and rules that forges put around a message.
fn is_frame(word: &str) -> bool {
    matches!(word, "remote:" | "error:" | "fatal:") || word.starts_with("===")
}

fn fault_of(error: impl Into<Error>) -> Fault {
    let error = error.into();
    let reason = match error {
        Error::Unreachable(_) | Error::Lost(_) => Reason::Away,
        Error::HostKey(_) => Reason::HostKey,
        Error::LoginRefused { .. } => Reason::Key,
        Error::Incompatible(_) => Reason::Protocol,
    };
    reason.because(error)
}
