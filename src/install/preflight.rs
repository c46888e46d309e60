//! Preflight checks that run before the installation changes anything.

use super::{Error, Target};
use std::path::Path;

/// Checks the host. Fails if JACO cannot run, and otherwise returns warnings.
pub(super) fn run(target: &Target) -> Result<Vec<String>, Error> {
    let mut warnings = Vec::new();
    if target.systemd && !is_dir("/run/systemd/system") {
        return Err(Error::UnsupportedHost(
            "systemd does not run here; use --no-systemd".to_owned(),
        ));
    }
    let search = std::env::var_os("PATH").unwrap_or_default();
    if !std::env::split_paths(&search).any(|directory| directory.join("usermod").is_file()) {
        return Err(Error::UnsupportedHost(
            "usermod is not in PATH; install the package shadow".to_owned(),
        ));
    }
    if !target.systemd {
        warnings.push("nothing starts jacod at boot; add it to this host's init system".to_owned());
    }
    if !exists("/var/run/docker.sock") {
        warnings.push(
            "Docker Engine does not run here; jacod starts without it and waits for it".to_owned(),
        );
    }
    if !exists("/sys/fs/cgroup/cgroup.controllers") {
        warnings.push("this kernel has no cgroup v2; container limits are less reliable".into());
    }
    Ok(warnings)
}

/// Checks that this binary can read the format of existing data. Corruption is ignored here,
/// because the daemon reports it and offers recovery.
pub(super) fn data(directory: &Path) -> Result<(), Error> {
    match jaco_raft::check_formats(&jaco_raft::HostDisk, directory) {
        Err(error @ jaco_raft::Error::NeedsNewer { .. }) => Err(Error::Data(error.to_string())),
        _ => Ok(()),
    }
}

/// Returns true if sudo's `secure_path` lacks the binary's directory, as on RHEL.
pub(super) fn is_hidden_from_sudo(target: &Target) -> bool {
    let sudoers = std::fs::read_to_string(target.at("/etc/sudoers")).unwrap_or_default();
    let line =
        sudoers.lines().rfind(|line| line.starts_with("Defaults") && line.contains("secure_path"));
    line.is_some_and(|line| {
        !line.split([':', '=', '"', ' ']).any(|it| Path::new(it) == target.prefix)
    })
}

fn exists(path: &str) -> bool {
    Path::new(path).try_exists().unwrap_or(false)
}

fn is_dir(path: &str) -> bool {
    std::fs::metadata(path).is_ok_and(|meta| meta.is_dir())
}
