//! Starts a proxy process.

use crate::VERB;
use crate::client::Proxies;
use crate::error::Error;
use crate::settings::{Settings, Startup};
use jaco_kit::task;
use jaco_proxy_core::Pid;
use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

/// Sized for slow hosts.
const START_MAX: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The inputs for starting a proxy.
#[derive(Debug)]
pub struct Launch {
    /// The daemon's own binary.
    pub program: PathBuf,
    pub proxies: Proxies,
    pub settings: Settings,
}

impl Launch {
    /// Returns once the new proxy takes calls. It shares the daemon's standard error.
    pub(super) async fn start(&self, startup: &Startup) -> Result<Pid, Error> {
        let mut command = Command::new(&self.program);
        command.arg0("jacod").arg(VERB).arg(&self.proxies.0);
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        let mut starting = Starting(Some(command.spawn().map_err(Error::io("start the proxy"))?));
        let child = starting.0.as_mut().ok_or(Error::Gone)?;
        let ready = tokio::time::timeout(START_MAX, self.until_ready(child, startup)).await;
        let pid = ready.map_err(|_| Error::Hung)??;
        if let Some(child) = starting.0.take() {
            tokio::spawn(task::isolated("proxy-exit", log_exit(child, pid)));
        }
        tracing::info!(pid = pid.0, "proxy has started");
        Ok(pid)
    }

    async fn until_ready(&self, child: &mut Child, startup: &Startup) -> Result<Pid, Error> {
        let pid = Pid(child.id().ok_or(Error::Gone)?);
        let socket = self.proxies.socket_path(pid);
        let input = serde_json::to_vec(startup).map_err(io::Error::from);
        let input = input.map_err(Error::io("encode the proxy's settings"))?;
        if let Some(mut stdin) = child.stdin.take() {
            // This fails if the process has ended, and its status says more.
            let _ = stdin.write_all(&input).await;
        }
        while !socket.try_exists().map_err(Error::io("look for the proxy's socket"))? {
            if let Ok(Some(status)) = child.try_wait() {
                return Err(Error::Ended(status));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(pid)
    }
}

/// Kills a proxy whose start is given up, which a stop would not find without its socket.
struct Starting(Option<Child>);

impl Drop for Starting {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            // It may have ended by itself.
            let _ = child.start_kill();
        }
    }
}

async fn log_exit(mut child: Child, pid: Pid) {
    if let Ok(status) = child.wait().await
        && !status.success()
    {
        tracing::error!(pid = pid.0, %status, "a proxy has failed");
    }
}
