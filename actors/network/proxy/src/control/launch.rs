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

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::process::ExitStatusExt;
    use tokio::io::AsyncReadExt;

    const HOOKS: &str = include_str!("../../../../../dist/packages/hooks.sh");

    #[tokio::test]
    async fn the_removal_of_a_package_recognises_the_command_line() {
        for (name, argument, is_stopped) in [
            ("jacod", "/var/run/jaco/proxy", true),
            ("jacod", "/run/jaco/proxy", true),
            ("other", "/run/jaco/proxy", false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            // The shell takes the verb for a script, which runs until its input is closed.
            fs::write(directory.path().join(VERB), "echo; read line").unwrap();
            let mut command = Command::new("sh");
            command.arg0(name).args([VERB, argument]).current_dir(directory.path());
            let mut proxy = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
            proxy.stdout.as_mut().unwrap().read_u8().await.unwrap();
            let proxies = Proxies(directory.path().to_owned());
            fs::write(proxies.socket_path(Pid(proxy.id().unwrap())), "").unwrap();

            let (before, after) = HOOKS.split_once("/run/jaco/proxy/*.sock").unwrap();
            let script = format!("{before}./*.sock{after}stop_proxies");
            let mut hook = Command::new("sh");
            hook.arg("-c").arg(script).current_dir(directory.path());
            assert!(hook.status().await.unwrap().success());
            let signal = proxy.wait().await.unwrap().signal();
            assert_eq!(signal.is_some(), is_stopped, "{name} {argument}");
        }
    }
}
