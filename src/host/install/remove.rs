//! Uninstalls JACO from a host.
//!
//! The binary is removed last, and the configuration after the data that it points to, so that an
//! interrupted run can be repeated.

use super::files::remove as remove_file;
use super::proxies::stop_proxies;
use super::undo::Undo;
use super::{Error, SUDO_LINK, Target, UNITS, containers, network, preflight, user_and_service};
use serde::Serialize;
use std::fs;
use std::io;
use std::path::Path;

/// The result of an uninstallation.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Removed {
    /// Always true; a partial removal is an error.
    pub(crate) uninstalled: bool,
    /// Paths in the order in which they were removed.
    pub(crate) removed: Vec<String>,
    /// True if configuration, data and user were removed too.
    pub(crate) purged: bool,
    pub(crate) warnings: Vec<String>,
}

/// Options for purging this host. Other hosts are not affected.
#[derive(Debug)]
pub(crate) struct Purge {
    /// The engine, `unix:///path`.
    pub(crate) docker_host: String,
    /// Also delete the cluster's volumes on this host, with their data.
    pub(crate) volumes: bool,
}

/// Returns true if the data directory belongs to a member, or cannot be read.
pub(crate) fn is_member(data_dir: &Path) -> bool {
    data_dir.join("node/id").try_exists().unwrap_or(true)
}

/// Stops the service and its proxies, and removes the installed files. With `purge`, also removes the cluster's
/// containers and networks on this host, the configuration, the data directory and the user.
/// The files of a package stay.
///
/// # Errors
/// Fails if the caller is not root or a step fails. Running it again resumes the removal.
pub(crate) fn remove(
    target: &Target,
    data_dir: &Path,
    run_dir: &Path,
    purge: Option<&Purge>,
    step: &mut dyn FnMut(&str),
) -> Result<Removed, Error> {
    let mut done = Removed { uninstalled: true, purged: purge.is_some(), ..Removed::default() };
    let manager = preflight::package_manager(target);
    let has_units =
        manager.is_some() || UNITS.iter().any(|unit| target.at(unit).try_exists().unwrap_or(false));
    if target.is_live() {
        user_and_service::require_root()?;
        if target.systemd && has_units {
            step("Stopping the service");
            user_and_service::systemctl(&["disable", "--now", "jaco.service", "jaco.socket"])?;
        }
        done.warnings.extend(stop_proxies(run_dir).err());
    }
    if let Some(purge) = purge {
        remove_data(target, data_dir, purge, &mut done, step)?;
    }
    if let Some(manager) = manager {
        done.warnings
            .push(format!("the package jaco is still installed; remove it with {manager}"));
        return Ok(done);
    }
    let prefix = target.prefix.display();
    let binaries = ["jacod", "jaco.prev", "jaco"].map(|name| format!("{prefix}/{name}"));
    let is_ours = |link: &&str| {
        fs::read_link(target.at(link)).is_ok_and(|to| to == target.prefix.join("jaco"))
    };
    let link = Some(SUDO_LINK).filter(is_ours);
    let paths = Vec::from_iter(UNITS.into_iter().chain(link).map(str::to_owned).chain(binaries));
    if paths.iter().any(|path| fs::symlink_metadata(target.at(path)).is_ok()) {
        step("Removing the units and the binary");
    }
    Undo::of(target).discard()?;
    for path in paths {
        if remove_file(&target.at(&path))? {
            done.removed.push(path);
        }
    }
    if target.is_live() && target.systemd && has_units {
        user_and_service::systemctl(&["daemon-reload"])?;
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
        step("Removing the cluster's Docker objects from this host");
        done.warnings.extend(containers::purge(data_dir, purge));
        step("Removing the mesh and the firewall");
        done.warnings.extend(network::purge(data_dir));
    }
    step("Removing configuration and data");
    for dir in [data_dir, Path::new("/run/jaco"), Path::new("/etc/jaco")] {
        if remove_tree(&target.at(dir))? {
            done.removed.push(dir.display().to_string());
        }
    }
    if target.is_live() {
        step("Removing user and group jaco");
        user_and_service::remove_user()?;
    }
    Ok(())
}

fn remove_tree(dir: &Path) -> Result<bool, Error> {
    // Without systemd the daemon may still run, and add a file during the first pass.
    let removed = fs::remove_dir_all(dir).or_else(|error| match error.kind() {
        io::ErrorKind::DirectoryNotEmpty => fs::remove_dir_all(dir),
        _ => Err(error),
    });
    match removed {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        // A mount point can only be emptied.
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy && is_empty(dir) => Ok(true),
        Err(error) => Err(Error::file(dir, error)),
    }
}

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none())
}
