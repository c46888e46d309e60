//! Starts, signals and stops a daemon on a lab host.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::cpu_log::{Consumer, counted};
use crate::hosts::fd_store::FdStore;
use crate::hosts::host::Host;
use crate::until_true;
use crate::wait::until;

/// Timeout for a daemon to open its socket, or to exit after SIGTERM.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A daemon process on a host. Dropping it stops the process but keeps its data directory. Its
/// proxy ends with the lab.
#[derive(Debug)]
pub struct Daemon {
    host: Host,
    binary: PathBuf,
    env: Vec<(String, String)>,
    store: Option<FdStore>,
    child: Option<Child>,
}

impl Daemon {
    /// Starts a daemon on `host` and waits for its socket. Output goes to [`Daemon::log`].
    pub fn start(host: &Host, binary: &Path) -> Result<Self> {
        Self::start_with(host, binary, &[])
    }

    /// Like [`Daemon::start`], with environment variables that also apply to later starts.
    pub fn start_with(host: &Host, binary: &Path, env: &[(String, String)]) -> Result<Self> {
        let (host, binary) = (host.clone(), binary.to_owned());
        let mut daemon = Self { host, binary, env: env.to_vec(), store: None, child: None };
        daemon.start_again()?;
        Ok(daemon)
    }

    /// Starts the daemon again after [`Daemon::kill`] or [`Daemon::stop`].
    pub fn start_again(&mut self) -> Result<()> {
        self.spawn()?;
        until_true("the daemon's socket", TIMEOUT, || {
            let running = self.child.as_mut().map(Child::try_wait).transpose()?;
            ensure!(
                matches!(running, Some(None)),
                "the daemon ended; see {}",
                self.log().display()
            );
            Ok(UnixStream::connect(self.socket()).is_ok())
        })
    }

    pub fn restart(&mut self) -> Result<()> {
        self.stop()?;
        self.start_again()
    }

    /// Restarts the daemon with more environment variables, which also apply to later starts.
    pub fn restart_with(&mut self, env: &[(&str, &str)]) -> Result<()> {
        env.iter().for_each(|(name, value)| self.set_env(name, value));
        self.restart()
    }

    /// Restarts the daemon from another binary, which later starts use too.
    pub fn restart_as(&mut self, binary: &Path) -> Result<()> {
        self.stop()?;
        self.set_binary(binary);
        self.start_again()
    }

    pub fn kill_and_restart(&mut self) -> Result<()> {
        self.kill()?;
        self.start_again()
    }

    /// Starts the process without waiting for its socket.
    pub fn spawn(&mut self) -> Result<()> {
        let log = File::options().create(true).append(true).open(self.log())?;
        let service = self.host.service_command(&self.binary)?;
        let service = counted(&self.host.layout, Consumer::Daemons, service)?;
        let (mut command, _passed) = match &self.store {
            Some(store) => store.activate(&service)?,
            None => (service, Vec::new()),
        };
        command
            .arg("daemon")
            .env("JACO_LOG_FORMAT", "text")
            .env("PATH", format!("{}:{}", self.host.data_dir().display(), std::env::var("PATH")?))
            // The daemon warns about unknown `JACO_` variables.
            .env_remove("JACO_TEST_BIN")
            .env_remove("JACO_TEST_PROBE")
            .env_remove("JACO_TEST_RELEASES")
            .envs(self.env.iter().map(|(key, value)| (key, value)))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        self.child = Some(command.spawn().context("cannot start the daemon")?);
        Ok(())
    }

    /// Sets an environment variable for all later starts.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.env.push((name.to_owned(), value.to_owned()));
    }

    /// Sets the binary for all later starts.
    pub fn set_binary(&mut self, binary: &Path) {
        self.binary = binary.to_owned();
    }

    /// Makes all later starts notify `store` and inherit its sockets, as under systemd.
    pub fn set_store(&mut self, store: &FdStore) {
        self.store = Some(store.clone());
    }

    /// Returns the path of the API socket.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.host.daemon_socket()
    }

    #[must_use]
    pub fn data_dir(&self) -> PathBuf {
        self.host.daemon_data_dir()
    }

    /// Returns the path of the log file.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.host.data_dir().join("jacod.log")
    }

    /// Returns the process ID, or `None` if the daemon is stopped.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Builds a `jaco` command that runs on the host against this daemon.
    pub fn jaco<A: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = A>) -> Command {
        let mut command = self.host.command(&self.binary);
        command.args(args).env("JACO_SOCKET", self.socket()).env_remove("JACO_OUTPUT");
        command
    }

    /// Sends SIGKILL and reaps the process. The proxy goes on serving.
    pub fn kill(&mut self) -> Result<()> {
        let Some(mut child) = self.child.take() else { return Ok(()) };
        child.kill().context("cannot kill the daemon")?;
        child.wait().context("cannot wait for the daemon")?;
        Ok(())
    }

    /// Cuts the host's link and then its power, so that it sends nothing more. Returns the time at
    /// which the link was gone.
    #[expect(clippy::disallowed_methods, reason = "a loss happens in real time")]
    pub fn pull_plug(&mut self) -> Result<SystemTime> {
        self.host.link_down()?;
        let lost_at = SystemTime::now();
        self.cut_power()?;
        Ok(lost_at)
    }

    /// Cuts the power of the host, whose link stays up.
    pub fn cut_power(&mut self) -> Result<()> {
        self.begin_power_cut()?;
        self.kill()?;
        self.host.power_off()
    }

    /// Freezes the daemon, so that it tells no peer of the errors that follow, and cuts the disk.
    /// This takes milliseconds, so several hosts can lose their power at nearly one instant.
    pub fn begin_power_cut(&mut self) -> Result<()> {
        if self.pid().is_some() {
            self.pause()?;
        }
        self.host.cut_disk()
    }

    /// Boots the host after [`Daemon::pull_plug`].
    pub fn plug_in(&mut self) -> Result<()> {
        self.host.link_up()?;
        self.host.power_on()?;
        self.start_again()
    }

    /// Returns the exit code (-1 after a signal), or `None` while the daemon runs. Fails if it was
    /// not started.
    pub fn exit_code(&mut self) -> Result<Option<i32>> {
        let child = self.child.as_mut().context("the daemon was not started")?;
        let status = child.try_wait().context("cannot wait for the daemon")?;
        if status.is_some() {
            self.child = None;
        }
        Ok(status.map(|status| status.code().unwrap_or(-1)))
    }

    /// Freezes the process with SIGSTOP.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// Sends SIGCONT.
    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// Sends SIGHUP without waiting.
    pub fn reload(&self) -> Result<()> {
        self.signal(Signal::HUP)
    }

    /// Sends SIGINT without waiting.
    pub fn interrupt(&self) -> Result<()> {
        self.signal(Signal::INT)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        // The PID cannot have been reused, because `child` is cleared whenever it is reaped.
        let pid = self.pid().and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
        kill_process(pid.context("the daemon does not run")?, signal).context("signal")
    }

    /// Like [`Daemon::stop`], with a fake `systemctl` that reports a host shutdown.
    pub fn stop_for_shutdown(&mut self) -> Result<()> {
        let systemctl = self.host.data_dir().join("systemctl");
        fs::write(&systemctl, "#!/bin/sh\necho stopping\n")?;
        fs::set_permissions(&systemctl, fs::Permissions::from_mode(0o755))?;
        self.stop()?;
        Ok(fs::remove_file(systemctl)?)
    }

    /// Sends SIGTERM and waits. The daemon takes that for a restart, and leaves its proxy running.
    pub fn stop(&mut self) -> Result<()> {
        self.stop_with(Signal::TERM)
    }

    /// Sends SIGINT and waits. The daemon ends its proxies, as it does for `systemctl stop`.
    pub fn stop_for_good(&mut self) -> Result<()> {
        self.stop_with(Signal::INT)
    }

    /// On timeout, kills the process and returns an error.
    fn stop_with(&mut self, signal: Signal) -> Result<()> {
        // SIGCONT lets a paused daemon handle the signal. Signals fail only if it has already exited.
        let _ = self.signal(signal).and_then(|()| self.signal(Signal::CONT));
        let Some(child) = self.child.as_mut() else { return Ok(()) };
        let ended = until("the daemon's end", TIMEOUT, || Ok(child.try_wait()?));
        if ended.is_err() {
            self.kill()?;
        }
        self.child = None;
        ended.map(drop)
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // `drop` cannot report errors, and the lab's teardown removes any leftovers.
        let _ = self.stop();
    }
}
