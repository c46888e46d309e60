//! [`Remote`]: drives an exchange with a server, and limits its time. Nothing is retried.

use crate::faults::not_stored;
use crate::http::{self, Http};
use crate::ssh::Ssh;
use bytes::Bytes;
use hyper::header::HeaderValue;
use jaco_git_core::{Exchange, Goal, Limits, Reason, Scheme, Step, Url};
use jaco_model::view::GitLogin;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_ssh::{Identity, Pin};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::fs::{self, File};
use tokio::io::{self, AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::time::timeout;

const HEAD_TIMEOUT: Duration = Duration::from_mins(1);
const FETCH_TIMEOUT: Duration = Duration::from_mins(10);

const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A server sends keepalives while it compresses, but a proxy in front of it may buffer them.
const PACKING_SILENCE_MAX: Duration = Duration::from_mins(5);

const WRITE_BUFFER_BYTES: usize = 256 << 10;

/// A repository with its login. Each call has its own connection, which ends with its future.
#[derive(Debug)]
pub struct Remote {
    url: Url,
    access: Access,
    roots: Option<PathBuf>,
}

/// The newest commit of a branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// Forty hex digits in lower case.
    pub commit: String,
    /// The key that an SSH server has shown.
    pub host_key: Option<String>,
}

#[derive(Debug)]
enum Access {
    Http { authorization: Option<HeaderValue> },
    Ssh { identity: Identity, pin: Option<Pin> },
}

enum Transport {
    Http(Box<Http>),
    Ssh(Box<Ssh>),
}

impl Remote {
    /// Checks that the login fits the URL. Without `host_key`, an SSH server may have any key.
    pub fn new(url: &Url, login: &GitLogin, host_key: Option<&str>) -> Result<Remote, Fault> {
        let access = match (url.scheme(), login, host_key) {
            (Scheme::Ssh, GitLogin::SshKey(key), _) => Access::Ssh {
                identity: Identity::of_key(key)?,
                pin: host_key.map(Pin::parse).transpose()?,
            },
            (Scheme::Ssh, ..) => return Err(ssh_without_key()),
            (_, GitLogin::SshKey(_), _) | (_, _, Some(_)) => return Err(key_without_ssh()),
            (_, GitLogin::None, None) => Access::Http { authorization: None },
            (_, GitLogin::Password { user, password }, None) => {
                Access::Http { authorization: Some(http::authorization(user, password)) }
            }
        };
        Ok(Remote { url: url.without_user(), access, roots: None })
    }

    /// Trusts the certificates in a file instead of the host's.
    pub fn trusting(self, roots: &Path) -> Remote {
        Remote { roots: Some(roots.to_owned()), ..self }
    }

    pub async fn head(&self, branch: &str) -> Result<Head, Fault> {
        self.run(Exchange::new(branch, Goal::Head)?, &mut io::sink(), HEAD_TIMEOUT).await
    }

    /// Writes the present head to the file `pack`, and removes that after an error.
    ///
    /// An agent of any user may read the file, so its directory must be private.
    pub async fn fetch(&self, branch: &str, pack: &Path, limits: &Limits) -> Result<Head, Fault> {
        let exchange = Exchange::new(branch, Goal::Pack(*limits))?;
        let file = File::create(pack).await.map_err(not_stored)?;
        file.set_permissions(Permissions::from_mode(0o644)).await.map_err(not_stored)?;
        let mut file = BufWriter::with_capacity(WRITE_BUFFER_BYTES, file);
        let outcome = self.run(exchange, &mut file, FETCH_TIMEOUT).await;
        if outcome.is_err() {
            // The first error says more.
            let _ = fs::remove_file(pack).await;
        }
        outcome
    }

    async fn run(
        &self,
        exchange: Exchange,
        pack: &mut (dyn AsyncWrite + Send + Unpin),
        limit: Duration,
    ) -> Result<Head, Fault> {
        let outcome = timeout(limit, self.converse(exchange, pack)).await;
        outcome.unwrap_or_else(|_| Err(too_slow(limit))).map_err(|fault| Fault {
            message: format!("cannot read {}: {}", self.url, fault.message),
            ..fault
        })
    }

    async fn converse(
        &self,
        mut exchange: Exchange,
        pack: &mut (dyn AsyncWrite + Send + Unpin),
    ) -> Result<Head, Fault> {
        let mut transport = unless_silent(&exchange, self.connect()).await?;
        loop {
            let bytes = unless_silent(&exchange, transport.receive()).await?;
            for step in exchange.receive(&bytes)? {
                match step {
                    Step::Send(request) => {
                        let sent = transport.send(request, exchange.is_version_2());
                        unless_silent(&exchange, sent).await?;
                    }
                    Step::Store(bytes) => pack.write_all(&bytes).await.map_err(not_stored)?,
                    Step::Finish { commit } => {
                        pack.flush().await.map_err(not_stored)?;
                        let host_key = transport.host_key();
                        transport.close().await;
                        return Ok(Head { commit, host_key });
                    }
                }
            }
        }
    }

    async fn connect(&self) -> Result<Transport, Fault> {
        match &self.access {
            Access::Http { authorization } => {
                let http = Http::open(&self.url, authorization.as_ref(), self.roots.as_deref());
                Ok(Transport::Http(Box::new(http.await?)))
            }
            Access::Ssh { identity, pin } => {
                Ok(Transport::Ssh(Box::new(Ssh::open(&self.url, identity, pin.as_ref()).await?)))
            }
        }
    }
}

impl Transport {
    /// Returns the next bytes. The protocol marks the end of an answer, so any other is an error.
    async fn receive(&mut self) -> Result<Bytes, Fault> {
        match self {
            Transport::Http(http) => http.receive().await,
            Transport::Ssh(ssh) => ssh.receive().await,
        }
    }

    async fn send(&mut self, request: Vec<u8>, is_version_2: bool) -> Result<(), Fault> {
        match self {
            Transport::Http(http) => http.send(request, is_version_2).await,
            Transport::Ssh(ssh) => ssh.send(request).await,
        }
    }

    fn host_key(&self) -> Option<String> {
        match self {
            Transport::Http(_) => None,
            Transport::Ssh(ssh) => Some(ssh.host_key().to_owned()),
        }
    }

    async fn close(self) {
        match self {
            Transport::Http(mut http) => http.finish_response().await,
            Transport::Ssh(ssh) => ssh.close().await,
        }
    }
}

async fn unless_silent<T>(
    exchange: &Exchange,
    work: impl Future<Output = Result<T, Fault>>,
) -> Result<T, Fault> {
    let limit = if exchange.is_server_packing() { PACKING_SILENCE_MAX } else { SILENCE_MAX };
    timeout(limit, work).await.unwrap_or_else(|_| Err(silent(limit)))
}

fn silent(limit: Duration) -> Fault {
    Reason::Away.because(format!("the server has not answered for {}", Millis::from(limit)))
}

fn too_slow(limit: Duration) -> Fault {
    Reason::Away.because(format!("the server's answer takes more than {}", Millis::from(limit)))
}

fn ssh_without_key() -> Fault {
    Fault::new(ErrorCode::Usage, "a repository over SSH needs --identity, and takes no password")
        .with("hint", "make a deploy key with: ssh-keygen -t ed25519 -N '' -f deploy.key")
}

fn key_without_ssh() -> Fault {
    Fault::new(ErrorCode::Usage, "--identity and --host-key are only for a repository over SSH")
        .with("hint", "give its SSH address with --url, or use --user and --password-file")
}
