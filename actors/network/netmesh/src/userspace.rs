//! Controls the userspace helper from the daemon: adopts a running helper or starts a new one.

use crate::helper::protocol::{Hello, Request, Response, VERSION, receive, send};
use crate::helper::{Arguments, Files};
use crate::keys::create_private_directory;
use crate::tunnel::{Tunnel, TunnelStatus};
use crate::{Config, Error, HelperCommand, links};
use jaco_netmesh_core::{PeerChange, PublicKey};
use rustix::fs::{Mode, OFlags};
use std::fs::File;
use std::io::Read;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// The helper responds from memory, so a longer delay means that it hangs.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum startup time of the helper, sized for slow hosts.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between checks while the helper starts or stops.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A larger log is truncated when a helper starts.
const LOG_LIMIT: u64 = 1 << 20;

/// A tunnel that runs in the helper process.
#[derive(Debug)]
pub(crate) struct Userspace {
    files: Files,
    interface: String,
    data_dir: PathBuf,
    command: HelperCommand,
    key: PublicKey,
    client: Mutex<Option<Client>>,
}

/// A connection to a helper.
#[derive(Debug)]
struct Client {
    stream: BufReader<UnixStream>,
    hello: Hello,
}

impl Client {
    async fn connect(files: &Files) -> Result<Client, Error> {
        let stream = UnixStream::connect(&files.socket).await;
        let stream = stream.map_err(Error::io("reach the mesh helper"))?;
        let other = rustix::net::sockopt::socket_peercred(&stream)
            .map_err(|error| Error::io("read the mesh helper's user id")(error.into()))?;
        if other.uid != rustix::process::geteuid() && !other.uid.is_root() {
            return Err(Error::Helper("its socket belongs to another user".to_owned()));
        }
        let mut stream = BufReader::new(stream);
        match call(&mut stream, &Request::Hello { version: VERSION }).await? {
            Response::Hello(hello) => Ok(Client { stream, hello }),
            other => Err(Error::Helper(format!("unexpected response {other:?}"))),
        }
    }
}

async fn call(stream: &mut BufReader<UnixStream>, request: &Request) -> Result<Response, Error> {
    let exchange = async {
        send(stream, request).await?;
        receive(stream).await?.ok_or_else(|| Error::Helper("connection closed".to_owned()))
    };
    let timed_out = || Error::Helper("request timed out".to_owned());
    match timeout(RESPONSE_TIMEOUT, exchange).await.map_err(|_| timed_out())?? {
        Response::Failed { reason } => Err(Error::Helper(reason)),
        response => Ok(response),
    }
}

impl Userspace {
    pub(crate) fn new(config: &Config, key: PublicKey) -> Userspace {
        Userspace {
            files: Files::below(&config.data_dir),
            interface: config.interface.clone(),
            data_dir: config.data_dir.clone(),
            command: config.helper.clone(),
            key,
            client: Mutex::new(None),
        }
    }

    /// Sends a request to the helper; `None` if no helper with this version and key is running.
    async fn call(&self, request: Request) -> Result<Option<Response>, Error> {
        let mut client = self.client.lock().await;
        if client.is_none() {
            *client = Client::connect(&self.files).await.ok();
        }
        let Some(Client { stream, hello }) = client.as_mut() else { return Ok(None) };
        if !self.is_compatible(hello) {
            return Ok(None);
        }
        match call(stream, &request).await {
            Ok(response) => Ok(Some(response)),
            Err(error) => {
                // Reconnect, so that a late response is not taken for that of the next request.
                *client = None;
                if matches!(error, Error::Io { .. }) { Ok(None) } else { Err(error) }
            }
        }
    }

    fn is_compatible(&self, hello: &Hello) -> bool {
        hello.version == VERSION
            && hello.public_key == self.key
            && hello.interface == self.interface
    }

    /// Stops the helper that holds the lock: first with a request, then with SIGKILL.
    pub(crate) async fn stop_helper(&self) -> Result<(), Error> {
        *self.client.lock().await = None;
        let stop_accepted = match Client::connect(&self.files).await {
            Ok(mut client) => {
                tracing::info!(pid = client.hello.pid, "stopping the mesh helper");
                call(&mut client.stream, &Request::Stop).await.is_ok()
            }
            Err(_) => false,
        };
        for by_force in [false, true] {
            // A helper that did not accept the request will not exit, so skip the wait.
            if !by_force && !stop_accepted && self.is_locked()? {
                continue;
            }
            if by_force && let Some(pid) = self.lock_holder() {
                tracing::warn!(pid = pid.as_raw_nonzero().get(), "killing the hung mesh helper");
                let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
            }
            let freed = async {
                while self.is_locked()? {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Ok(())
            };
            if let Ok(freed) = timeout(RESPONSE_TIMEOUT, freed).await {
                return freed;
            }
        }
        Err(Error::Helper("the process did not exit".to_owned()))
    }

    /// Returns true if a helper holds the lock.
    fn is_locked(&self) -> Result<bool, Error> {
        let opened =
            rustix::fs::open(&self.files.lock, OFlags::RDWR | OFlags::CLOEXEC, Mode::empty());
        let file = match opened {
            Ok(file) => File::from(file),
            Err(rustix::io::Errno::NOENT) => return Ok(false),
            Err(error) => return Err(Error::io("open the helper's lock")(error.into())),
        };
        Ok(file.try_lock().is_err())
    }

    /// Returns the process id from the lock file. Ids are reused, so the process must have this
    /// data directory on its command line.
    fn lock_holder(&self) -> Option<rustix::process::Pid> {
        let text = std::fs::read_to_string(&self.files.lock).ok()?;
        let pid = text.trim().parse().ok().and_then(rustix::process::Pid::from_raw)?;
        let mut cmdline = Vec::new();
        let path = format!("/proc/{}/cmdline", pid.as_raw_nonzero());
        File::open(path).and_then(|file| file.take(65_536).read_to_end(&mut cmdline)).ok()?;
        let ours = self.data_dir.as_os_str().as_encoded_bytes();
        cmdline.split(|byte| *byte == 0).any(|arg| arg == ours).then_some(pid)
    }

    /// Starts a helper and waits until it responds.
    async fn start(&self, port: u16) -> Result<(), Error> {
        create_private_directory(&self.files.directory)?;
        let is_full = self.files.log.metadata().is_ok_and(|log| log.len() > LOG_LIMIT);
        let mut options = File::options();
        options.create(true).append(!is_full).write(true).truncate(is_full);
        let log = options.open(&self.files.log).map_err(Error::io("open the helper's log"))?;
        let arguments =
            Arguments { data_dir: self.data_dir.clone(), interface: self.interface.clone(), port };
        let mut command = std::process::Command::new(&self.command.program);
        if let Some(name) = &self.command.name {
            command.arg0(name);
        }
        command.args(&self.command.args).args(arguments.to_args()).current_dir("/");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let mut command = tokio::process::Command::from(command);
        // The helper must outlive the daemon.
        let mut child =
            command.kill_on_drop(false).spawn().map_err(Error::io("start the mesh helper"))?;
        let ready = async {
            loop {
                if let Ok(client) = Client::connect(&self.files).await
                    && self.is_compatible(&client.hello)
                {
                    return Ok(client);
                }
                if let Ok(Some(status)) = child.try_wait() {
                    return Err(Error::NoTunnel(format!(
                        "it exited during startup, {status}: {}",
                        self.last_log_line()
                    )));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let late = || Error::NoTunnel("it did not start in time".to_owned());
        let client = timeout(START_TIMEOUT, ready).await.map_err(|_| late())??;
        tracing::info!(pid = client.hello.pid, "mesh helper started");
        *self.client.lock().await = Some(client);
        Ok(())
    }

    fn last_log_line(&self) -> String {
        let text = std::fs::read(&self.files.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        text.lines().last().unwrap_or_default().chars().take(300).collect()
    }
}

impl Tunnel for Userspace {
    async fn status(&self) -> Result<Option<TunnelStatus>, Error> {
        match self.call(Request::Peers).await? {
            Some(Response::Peers { port, peers }) => Ok(Some(TunnelStatus { port, peers })),
            Some(other) => Err(Error::Helper(format!("unexpected response {other:?}"))),
            None => Ok(None),
        }
    }

    async fn ensure(&self, port: u16) -> Result<(), Error> {
        let has_link = links::index(&self.interface).await?.is_some();
        // A helper without its interface is about to exit and cannot be adopted.
        if has_link && let Some(status) = self.status().await? {
            if status.port != port {
                self.call(Request::Listen { port }).await?;
            }
            return Ok(());
        }
        self.stop_helper().await?;
        links::delete(&self.interface).await?;
        self.start(port).await
    }

    async fn change(&self, changes: Vec<PeerChange>) -> Result<(), Error> {
        match self.call(Request::Change { changes }).await? {
            Some(_) => Ok(()),
            None => Err(Error::Helper("not running".to_owned())),
        }
    }

    async fn remove(&self) -> Result<(), Error> {
        self.stop_helper().await?;
        links::delete(&self.interface).await
    }
}
