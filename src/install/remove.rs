//! Taking JACO off a host again.
//!
//! The program goes last, and of the data the configuration, which says where the rest is: whoever
//! is interrupted runs the same command again.

use super::place::remove as remove_file;
use super::{Error, SUDO_LINK, Target, containers, host, network};
use serde::Serialize;
use std::fs;
use std::io;
use std::path::Path;

/// What was taken away.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Removed {
    /// Always true; there is no half of it.
    pub(crate) uninstalled: bool,
    /// Paths, in the order of work.
    pub(crate) removed: Vec<String>,
    /// Whether configuration, data and user went too.
    pub(crate) purged: bool,
    /// What the user should know.
    pub(crate) warnings: Vec<String>,
}

/// How this host is purged. Other hosts are not touched.
#[derive(Debug)]
pub(crate) struct Purge {
    /// The engine, `unix:///path`.
    pub(crate) docker_host: String,
    /// Whether the cluster's volumes on this host go as well, with their data.
    pub(crate) volumes: bool,
}

/// Whether a cluster's state is in a data directory.
pub(crate) fn is_member(data_dir: &Path) -> bool {
    data_dir.join("node/id").try_exists().unwrap_or(true)
}

/// Stops the service and removes what `install` wrote; with `purge` also what the cluster runs on
/// this host, the configuration, the data directory and the user.
///
/// # Errors
/// When the caller is not root or a step fails; running it again goes on from there.
pub(crate) fn remove(
    target: &Target,
    data_dir: &Path,
    purge: Option<&Purge>,
    step: &mut dyn FnMut(&str),
) -> Result<Removed, Error> {
    let mut done = Removed { uninstalled: true, purged: purge.is_some(), ..Removed::default() };
    let units = ["/etc/systemd/system/jaco.service", "/etc/systemd/system/jaco.socket"];
    let has_units = units.iter().any(|unit| target.at(unit).try_exists().unwrap_or(false));
    if target.is_live() {
        host::require_root()?;
        if target.systemd && has_units {
            step("Stopping the service");
            host::systemctl(&["disable", "--now", "jaco.service", "jaco.socket"])?;
        }
    }
    if let Some(purge) = purge {
        remove_data(target, data_dir, purge, &mut done, step)?;
    }
    step("Removing the units and the binary");
    let prefix = target.prefix.display();
    let binaries = ["jacod", "jaco.prev", "jaco"].map(|name| format!("{prefix}/{name}"));
    let is_ours = |link: &&str| {
        fs::read_link(target.at(link)).is_ok_and(|to| to == target.prefix.join("jaco"))
    };
    let link = Some(SUDO_LINK).filter(is_ours);
    for path in units.into_iter().chain(link).map(str::to_owned).chain(binaries) {
        if remove_file(&target.at(&path))? {
            done.removed.push(path);
        }
    }
    if target.is_live() && target.systemd && has_units {
        host::systemctl(&["daemon-reload"])?;
    }
    Ok(done)
}

fn remove_data(
    target: &Target,
    data_dir: &Path,
    purge: &Purge,
    done: &mut Removed,
    step: &mut dyn FnMut(&str),
) -> Result<(), Error> {
    if target.is_live() {
        step("Removing what the cluster has in Docker on this host");
        done.warnings.extend(containers::take_down(data_dir, purge));
        step("Removing the mesh and the packet filter");
        done.warnings.extend(network::take_down(data_dir));
    }
    step("Removing configuration and data");
    for dir in [data_dir, Path::new("/run/jaco"), Path::new("/etc/jaco")] {
        if remove_tree(&target.at(dir))? {
            done.removed.push(dir.display().to_string());
        }
    }
    if target.is_live() {
        step("Removing user and group jaco");
        host::remove_user()?;
    }
    Ok(())
}

fn remove_tree(dir: &Path) -> Result<bool, Error> {
    match fs::remove_dir_all(dir) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(Error::file(dir, error)),
    }
}
