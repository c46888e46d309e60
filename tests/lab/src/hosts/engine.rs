//! Starts and stops a host's private containerd and dockerd.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use serde_json::json;

use crate::cpu_log::{Consumer, counted};
use crate::hosts::engine_api::Engine;
use crate::hosts::engine_release::{has_containerd_store, version_of};
use crate::hosts::host::enter;
use crate::hosts::service_user::SERVICE_USER;
use crate::hosts::system_disk;
use crate::layout::HostLayout;
use crate::process::{self, Namespace, Process};
use crate::run::run;
use crate::until_true;
use crate::wait::until;

/// dockerd starts in under a second, but takes much longer on a machine busy with builds.
const READY_TIMEOUT: Duration = Duration::from_mins(1);

/// Timeout for dockerd to stop its containers.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Bytes of a daemon's log that an error shows.
const LOG_TAIL_BYTES: usize = 2000;

/// Starts a private containerd. Otherwise dockerd would use the machine's.
pub(crate) fn start_containerd(host: &HostLayout) -> Result<()> {
    let config = host.run_dir.join("containerd.toml");
    let text = format!(
        "version = 2\n\
         root = {root:?}\n\
         state = {state:?}\n\
         disabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n\
         [grpc]\n\
         address = {socket:?}\n\
         [plugins.\"io.containerd.internal.v1.opt\"]\n\
         path = {opt:?}\n",
        root = host.containerd_dir(),
        state = host.run_dir.join("containerd"),
        socket = host.containerd_socket(),
        opt = host.data_dir.join("containerd-opt"),
    );
    fs::write(&config, text)?;
    start_daemon(host, "containerd", &["--config".into(), config.display().to_string()])
}

/// Starts the host's dockerd without waiting for it.
pub(crate) fn start(host: &HostLayout) -> Result<()> {
    // Otherwise dockerd would read the machine's /etc/docker/daemon.json.
    let config = host.run_dir.join("docker.json");
    fs::write(&config, configuration(host)?)?;
    remove_stale_pid_file(host)?;
    let path_flag = |flag: &str, path: &Path| format!("--{flag}={}", path.display());
    let flags = [
        path_flag("config-file", &config),
        path_flag("data-root", &host.docker_dir()),
        path_flag("exec-root", &host.run_dir.join("exec")),
        path_flag("pidfile", &host.docker_pid_file()),
        path_flag("containerd", &host.containerd_socket()),
        format!("--host=unix://{}", host.docker_socket().display()),
        format!("--group={SERVICE_USER}"),
        format!("--cgroup-parent=/{}", host.cgroup),
        // The systemd driver would put containers into units of the machine.
        "--exec-opt=native.cgroupdriver=cgroupfs".into(),
    ];
    start_daemon(host, "dockerd", &flags)
}

/// A killed dockerd leaves its PID file, which blocks the next start until the zombie is reaped.
fn remove_stale_pid_file(host: &HostLayout) -> Result<()> {
    match fs::remove_file(host.docker_pid_file()) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error).context("docker.pid"),
        _ => Ok(()),
    }
}

/// Returns the `daemon.json`, for settings that have no flag in some releases.
///
/// Up to 20.10 the engine ID derives from a key in /etc/docker, which all engines on a machine
/// would share. Later releases store the ID with their data and reject the key setting.
fn configuration(host: &HostLayout) -> Result<String> {
    let version = version_of(&mut enter(host, "dockerd"))?;
    let old = major(&version).is_some_and(|major| major <= 20);
    let key = host.data_dir.join("key.json");
    let mut settings =
        serde_json::from_slice(&fs::read(host.engine_settings()).unwrap_or_default())
            .unwrap_or(json!({}));
    if settings.get("storage-driver").is_none() {
        if has_containerd_store(host) {
            settings["features"]["containerd-snapshotter"] = json!(true);
            settings["storage-driver"] = json!("overlayfs");
        } else {
            settings["storage-driver"] = json!(storage_driver(host)?);
        }
    }
    if old {
        settings["deprecated-key-path"] = json!(key);
    }
    Ok(settings.to_string())
}

/// Parses the major number of a version such as `20.10.24+dfsg1`.
fn major(version: &str) -> Option<u32> {
    version.split('.').next()?.parse().ok()
}

/// Starts a detached daemon, which outlives this process and is reaped by init.
fn start_daemon(host: &HostLayout, program: &str, args: &[String]) -> Result<()> {
    let log = File::options().create(true).append(true).open(host.log(program))?;
    let inner = counted(host, Consumer::Engines, enter(host, program))?;
    let status = Command::new("setsid")
        .arg("--fork")
        .arg(inner.get_program())
        .args(inner.get_args())
        .args(args)
        .env_remove("NOTIFY_SOCKET")
        // Otherwise Swarm tries to pull before it starts a task, and a lab reaches no registry.
        .env("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "1")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .status()
        .with_context(|| format!("cannot start {program}"))?;
    if !status.success() {
        bail!("cannot start {program}: {status}");
    }
    Ok(())
}

/// Returns `overlay2` if a trial mount succeeds on this file system, and `vfs` otherwise.
fn storage_driver(host: &HostLayout) -> Result<&'static str> {
    if system_disk::exists(host)? {
        return Ok("overlay2");
    }
    let trial = host.data_dir.join("overlay-trial");
    for directory in ["lower", "upper", "work", "merged"] {
        fs::create_dir_all(trial.join(directory))?;
    }
    let options =
        format!("lowerdir={0}/lower,upperdir={0}/upper,workdir={0}/work", trial.display());
    let merged = trial.join("merged");
    let mounted =
        run(Command::new("mount").args(["-t", "overlay", "overlay", "-o", &options]).arg(&merged));
    if mounted.is_ok() {
        run(Command::new("umount").arg(&merged))?;
    }
    fs::remove_dir_all(&trial)?;
    Ok(if mounted.is_ok() { "overlay2" } else { "vfs" })
}

/// Waits until the engine responds. Fails early if its process exits.
pub(crate) fn wait_until_ready(host: &HostLayout) -> Result<()> {
    let engine = Engine::new(host.docker_socket());
    let mut seen = false;
    until("Docker Engine to answer", READY_TIMEOUT, || {
        if engine.ping().is_ok() {
            return Ok(Some(()));
        }
        let runs = find(host, "dockerd").is_some();
        if seen && !runs {
            bail!("dockerd has ended");
        }
        seen |= runs;
        Ok(None)
    })
    .with_context(|| format!("{}: {}", host.name, log_tail(&host.log("dockerd"))))
}

/// Process id of the host's dockerd.
pub(crate) fn pid(host: &HostLayout) -> Result<i32> {
    Ok(running(host, "dockerd")?.pid)
}

/// Sends SIGTERM to dockerd and waits for it to exit.
pub(crate) fn stop(host: &HostLayout) -> Result<()> {
    stop_program(host, "dockerd")
}

/// Stops the containerd of a dockerd that was stopped.
pub(crate) fn stop_containerd(host: &HostLayout) -> Result<()> {
    stop_program(host, "containerd")
}

fn stop_program(host: &HostLayout, program: &str) -> Result<()> {
    process::signal(&running(host, program)?, Signal::TERM);
    until_true(&format!("{program} to stop"), STOP_TIMEOUT, || Ok(find(host, program).is_none()))
}

/// Kills dockerd and waits for it to exit. Its containers keep running.
pub(crate) fn kill(host: &HostLayout) -> Result<()> {
    signal(host, Signal::KILL)?;
    until_true("dockerd to die", STOP_TIMEOUT, || Ok(find(host, "dockerd").is_none()))
}

/// Sends the host's dockerd a signal.
pub(crate) fn signal(host: &HostLayout, signal: Signal) -> Result<()> {
    process::signal(&running(host, "dockerd")?, signal);
    Ok(())
}

fn running(host: &HostLayout, program: &str) -> Result<Process> {
    find(host, program).with_context(|| format!("{}: {program} does not run", host.name))
}

fn find(host: &HostLayout, program: &str) -> Option<Process> {
    let namespace = Namespace::mounted_on(&host.net_namespace())?;
    namespace.processes().into_iter().find(|process| process.program == program)
}

fn log_tail(path: &Path) -> String {
    let log = fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&log[log.len().saturating_sub(LOG_TAIL_BYTES)..]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_major_version_is_parsed() {
        assert_eq!(major("20.10.24+dfsg1"), Some(20));
        assert_eq!(major("28.5.2"), Some(28));
        assert_eq!(major("something else"), None);
    }
}
