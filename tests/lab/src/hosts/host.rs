//! One host of a lab.

use std::ffi::OsStr;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use rustix::process::Signal;

use crate::hosts::engine;
use crate::hosts::engine_api::Engine;
use crate::hosts::engine_release::{self, EngineRelease};
use crate::images::tar;
use crate::layout::HostLayout;
use crate::run::output;
use crate::wait::until;

/// Timeout for the pause of a container to end.
const PAUSE_TIMEOUT: Duration = Duration::from_mins(2);

/// Network, mount and UTS namespaces with a Docker Engine in them.
#[derive(Debug, Clone)]
pub struct Host {
    pub(crate) layout: HostLayout,
}

impl Host {
    /// The host name: `node-1` and so on.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.layout.name
    }

    /// The address on the lab's bridge, reachable from the machine and from all hosts.
    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        self.layout.address
    }

    /// The unix socket of the host's Docker Engine.
    #[must_use]
    pub fn docker_socket(&self) -> PathBuf {
        self.layout.docker_socket()
    }

    /// Returns a directory for the files of a test, which outlasts power cuts but not the lab.
    #[must_use]
    pub fn data_dir(&self) -> &Path {
        &self.layout.data_dir
    }

    /// Returns the data directory of the host's [`Daemon`](crate::Daemon).
    #[must_use]
    pub fn daemon_data_dir(&self) -> PathBuf {
        self.layout.disk_dir().join("jaco")
    }

    /// Returns the data directory of the host's Docker Engine.
    #[must_use]
    pub fn docker_dir(&self) -> PathBuf {
        self.layout.docker_dir()
    }

    /// Returns the directory in which the engine has one for each volume.
    #[must_use]
    pub fn volumes_dir(&self) -> PathBuf {
        self.docker_dir().join("volumes")
    }

    /// Returns the directory with the files of a volume. The engine need not run.
    #[must_use]
    pub fn volume_files(&self, volume: &str) -> PathBuf {
        self.volumes_dir().join(volume).join("_data")
    }

    /// Returns the data directory of the host's containerd.
    #[must_use]
    pub fn containerd_dir(&self) -> PathBuf {
        self.layout.containerd_dir()
    }

    /// Returns the API socket of the host's [`Daemon`](crate::Daemon).
    #[must_use]
    pub fn daemon_socket(&self) -> PathBuf {
        self.layout.run_dir.join("jaco.sock")
    }

    /// Returns a directory with a path short enough for sockets, which is removed with the lab.
    #[must_use]
    pub fn run_dir(&self) -> &Path {
        &self.layout.run_dir
    }

    /// Returns the name of the machine's end of the host's veth pair.
    #[must_use]
    pub fn veth(&self) -> &str {
        &self.layout.veth
    }

    /// A command that will run inside the host; its process id is that of `program`.
    #[must_use]
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = enter(&self.layout, program);
        command.env("DOCKER_HOST", self.docker_host());
        command
    }

    /// Runs a script as root inside the host, and returns its output. Fails if one of its commands does.
    pub fn run_script(&self, script: &str) -> Result<String> {
        output(self.command("sh").args(["-ec", script]))
    }

    /// Builds a `docker` command for this host's engine. The client must be installed.
    #[must_use]
    pub fn docker<A: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = A>) -> Command {
        let mut command = self.command("docker");
        command.args(args);
        command
    }

    /// The API of the host's engine.
    #[must_use]
    pub fn engine(&self) -> Engine {
        Engine::new(self.docker_socket())
    }

    /// Imports the static binary at `path` as image `tag` (`name:tag`), with entrypoint `/probe`.
    pub fn import_probe(&self, path: &Path, tag: &str) -> Result<()> {
        let archive = tar::single_file("probe", &std::fs::read(path)?)?;
        self.engine().import(tag, r#"ENTRYPOINT ["/probe"]"#, &archive)?;
        self.sync_disk()
    }

    /// Returns the PID of dockerd. Fails if it is not running.
    pub fn engine_pid(&self) -> Result<i32> {
        engine::pid(&self.layout)
    }

    /// Stops dockerd like `systemctl stop docker`, and waits for it to exit.
    pub fn stop_engine(&self) -> Result<()> {
        engine::stop(&self.layout)
    }

    pub fn restart_engine(&self) -> Result<()> {
        self.stop_engine()?;
        self.start_engine()
    }

    /// Kills dockerd with SIGKILL and waits for it to exit. Its containers keep running.
    pub fn kill_engine(&self) -> Result<()> {
        engine::kill(&self.layout)
    }

    /// Freezes dockerd with SIGSTOP until [`Host::resume_engine`].
    pub fn pause_engine(&self) -> Result<()> {
        engine::signal(&self.layout, Signal::STOP)
    }

    pub fn resume_engine(&self) -> Result<()> {
        engine::signal(&self.layout, Signal::CONT)
    }

    /// Enables `live-restore` from the engine's next start.
    pub fn keep_containers(&self) -> Result<()> {
        Ok(std::fs::write(self.layout.engine_settings(), r#"{"live-restore": true}"#)?)
    }

    /// Restarts the engine with these settings in its `daemon.json`.
    pub fn configure_engine(&self, settings: &serde_json::Value) -> Result<()> {
        std::fs::write(self.layout.engine_settings(), settings.to_string())?;
        self.restart_engine()
    }

    /// Restarts the engine with `userns-remap` as its only setting.
    pub fn remap_users(&self) -> Result<()> {
        let ranges = self.run_dir().join("subid");
        std::fs::write(&ranges, "daemon:200000:65536\n")?;
        for file in ["/etc/subuid", "/etc/subgid"] {
            // The mount is visible only on this host.
            output(self.command("mount").arg("--bind").arg(&ranges).arg(file))?;
        }
        self.configure_engine(&serde_json::json!({ "userns-remap": "daemon" }))
    }

    /// The engine's address, for `DOCKER_HOST`.
    #[must_use]
    pub fn docker_host(&self) -> String {
        format!("unix://{}", self.docker_socket().display())
    }

    /// Runs `docker`, which must succeed.
    pub fn run_docker(&self, args: &[&str]) -> Result<()> {
        crate::run::run(&mut self.docker(args))
    }

    /// Like [`Host::run_docker`], and returns the output.
    pub fn docker_output(&self, args: &[&str]) -> Result<String> {
        output(&mut self.docker(args))
    }

    /// Returns the output of a command in a container. Docker starts none while the container is
    /// paused for a standby, so this waits for the end of the pause.
    pub fn exec_between_pauses(&self, container: &str, command: &[&str]) -> Result<String> {
        until("the end of a pause", PAUSE_TIMEOUT, || {
            match output(self.docker(["exec", container]).args(command)) {
                Err(error) if error.to_string().contains("paused") => Ok(None),
                result => result.map(Some),
            }
        })
    }

    /// Builds an image that is `base` with one more layer, which has the file `name`.
    pub fn build_image(&self, tag: &str, base: &str, name: &str, content: &[u8]) -> Result<()> {
        let context = self.data_dir().join("build");
        std::fs::create_dir_all(&context)?;
        std::fs::write(context.join(name), content)?;
        std::fs::write(
            context.join("Dockerfile"),
            format!("FROM {base}\nCOPY {name} /\nLABEL file={name}\n"),
        )?;
        self.run_docker(&["build", "--tag", tag, &context.display().to_string()])?;
        Ok(std::fs::remove_dir_all(context)?)
    }

    /// Stops dockerd and containerd and starts another release on the same data, like a package
    /// upgrade.
    pub fn replace_engine(&self, release: EngineRelease) -> Result<()> {
        engine_release::prepare(&[release])?;
        engine::stop(&self.layout)?;
        engine::stop_containerd(&self.layout)?;
        engine_release::install(&self.layout, release)?;
        engine::start_containerd(&self.layout)?;
        self.start_engine()
    }

    /// Starts dockerd and waits until it responds. The error includes the tail of its log.
    pub fn start_engine(&self) -> Result<()> {
        engine::start(&self.layout)?;
        engine::wait_until_ready(&self.layout)
    }
}

/// A command that enters the host's namespaces and becomes `program`.
///
/// `ip netns exec` would also mount a new /sys, which hides the control groups from dockerd.
pub(crate) fn enter(host: &HostLayout, program: impl AsRef<OsStr>) -> Command {
    // Entering a mount namespace resets the working directory, which the caller may still set.
    const ENTER: &str = r#"net=$1 uts=$2 mount=$3 user=$4; shift 4
        test -f "$user" || user=
        exec nsenter ${user:+--user="$user"} --net="$net" --uts="$uts" --mount="$mount" -- \
            env --chdir="$PWD" "$@""#;
    let mut command = Command::new("sh");
    command.args(["-c", ENTER, "sh"]);
    command.args([host.net_namespace(), host.uts_namespace(), host.mount_namespace()]);
    command.arg(host.user_namespace()).arg(program);
    command
}
