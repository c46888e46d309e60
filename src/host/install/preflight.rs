//! Preflight checks that run before the installation changes anything.

use super::{CONFIG_FILE, Error, STATE_DIR, Target};
use jaco_cli::exports::release::{PACKAGE_MARKER, packaged_fault};
use jaco_endpoints::view::ClusterView;
use jaco_model::level;
use std::path::{Path, PathBuf};

/// Checks the host. Fails if JACO cannot run, and otherwise returns warnings.
pub(super) fn run(target: &Target) -> Result<Vec<String>, Error> {
    let mut warnings = Vec::new();
    if target.systemd && !has_systemd() {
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

/// Returns true if systemd runs: sd_booted(3).
pub(crate) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Returns the package manager that has installed JACO, if any.
pub(super) fn package_manager(target: &Target) -> Option<String> {
    Some(std::fs::read_to_string(target.at(PACKAGE_MARKER)).ok()?.trim().to_owned())
}

/// Fails if a package owns the binary and the units.
pub(crate) fn refuse_package(target: &Target) -> Result<(), Error> {
    package_manager(target)
        .map_or(Ok(()), |manager| Err(packaged_fault("this host", &manager).into()))
}

/// Checks that this binary can read the format of existing data. Corruption is ignored here,
/// because the daemon reports it and offers recovery.
pub(super) fn data(target: &Target) -> Result<(), Error> {
    match jaco_raft::check_formats(&jaco_raft::HostDisk, &data_dir(target)) {
        Err(error @ jaco_raft::Error::NeedsNewer { .. }) => Err(Error::Data(error.to_string())),
        _ => Ok(()),
    }
}

/// Checks that this binary supports the feature level of the daemon that runs. [`data`] cannot see
/// that level, because the daemon has its log locked.
pub(super) fn feature_level(view: Option<&ClusterView>) -> Result<(), Error> {
    let Some(features) = view.and_then(|view| view.features.as_ref()) else { return Ok(()) };
    if features.level <= level::NEWEST {
        return Ok(());
    }
    Err(Error::Data(format!(
        "the cluster is at feature level {}, and this version supports at most {}",
        features.level,
        level::NEWEST
    )))
}

pub(crate) fn data_dir(target: &Target) -> PathBuf {
    target.at(configured_data_dir(target).as_deref().unwrap_or(STATE_DIR))
}

/// Reads `data_dir` without validating the rest of the file, because the configuration of a newer
/// version may have keys that this version rejects.
fn configured_data_dir(target: &Target) -> Option<String> {
    let file = std::fs::File::open(target.at(CONFIG_FILE)).ok()?;
    let text = jaco_text::read(file, jaco_text::Form::Document).ok()?;
    let root = jaco_manifest::parse_document(&text, CONFIG_FILE).ok()?;
    root.get("data_dir")?.text().map(str::to_owned)
}

/// Returns true if sudo's `secure_path` lacks the binary's directory, as on RHEL.
pub(super) fn is_hidden_from_sudo(target: &Target) -> bool {
    let sudoers = std::fs::read_to_string(target.at("/etc/sudoers")).unwrap_or_default();
    let line =
        sudoers.lines().rfind(|line| line.starts_with("Defaults") && line.contains("secure_path"));
    line.is_some_and(|line| {
        !line.split([':', '=', '"', ' ']).any(|directory| Path::new(directory) == target.prefix)
    })
}

fn exists(path: &str) -> bool {
    Path::new(path).try_exists().unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::FeatureView;
    use std::assert_matches;

    #[test]
    fn a_binary_does_not_replace_a_daemon_whose_level_it_lacks() {
        let check = |level| {
            let features = Some(FeatureView { level, ..FeatureView::default() });
            feature_level(Some(&ClusterView { features, ..ClusterView::default() }))
        };
        assert_matches!(check(level::NEWEST), Ok(()));
        assert_matches!(check(level::NEWEST + 1), Err(Error::Data(_)));
        assert_matches!(feature_level(None), Ok(()));
    }
}
