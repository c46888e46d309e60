//! Installs and removes the binary, the systemd units and the configuration.
//!
//! All files are embedded in the binary, so installation works offline. It is idempotent. Users and
//! services are managed through the system's own tools.

mod containers;
mod files;
mod network;
mod preflight;
mod remove;
mod settings;
mod user_and_service;

#[cfg(test)]
pub(crate) use remove::Removed;
pub(crate) use remove::{Purge, is_member, remove};
pub(crate) use settings::configure;
pub(crate) use user_and_service::{enable, require_root};

use files::{Action, FileInstaller, InstalledPath, Owner};
use serde::Serialize;
use std::io;
use std::path::{Path, PathBuf};

/// The files embedded from `dist/`.
mod dist {
    pub(super) const SERVICE: &str = include_str!("../../../../dist/systemd/jaco.service");
    pub(super) const SOCKET: &str = include_str!("../../../../dist/systemd/jaco.socket");
    pub(super) const SYSUSERS: &str = include_str!("../../../../dist/sysusers.d/jaco.conf");
    pub(super) const CONFIG: &str = include_str!("../../../../dist/jacod.yaml");
}

/// The default directory of the binary, as written in the units.
pub(crate) const PREFIX: &str = "/usr/local/bin";

/// A link to the binary for hosts whose sudo does not search its directory.
const SUDO_LINK: &str = "/usr/bin/jaco";

const CONFIG_FILE: &str = "/etc/jaco/jacod.yaml";

/// The data directory that the unit gives the daemon.
const STATE_DIR: &str = "/var/lib/jaco";

/// The destination of an installation.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// `/`, or a staging directory for packaging.
    pub(crate) root: PathBuf,
    /// Directory of the binary, below the root.
    pub(crate) prefix: PathBuf,
    /// Write systemd units and manage the service.
    pub(crate) systemd: bool,
}

impl Target {
    /// Returns the running system, with the default directories.
    pub(crate) fn system() -> Target {
        Target { root: "/".into(), prefix: PREFIX.into(), systemd: true }
    }

    /// Returns true for the running system, where users and services are changed too.
    pub(crate) fn is_live(&self) -> bool {
        self.root == Path::new("/")
    }

    /// Resolves an absolute path below the root.
    pub(crate) fn at(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = path.as_ref();
        self.root.join(path.strip_prefix("/").unwrap_or(path))
    }
}

/// The result of an installation.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Installed {
    /// Files and links, in the order in which they were installed.
    pub(crate) installed: Vec<InstalledPath>,
    /// True if the service was started.
    pub(crate) started: bool,
    pub(crate) warnings: Vec<String>,
}

/// An error during installation or removal.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("only root may change the system")]
    NotRoot,
    /// A preflight check failed.
    #[error("this host cannot run JACO: {0}")]
    UnsupportedHost(String),
    /// The configuration would be invalid.
    #[error("{0}")]
    Config(String),
    /// A file operation failed.
    #[error("{path}: {source}")]
    File { path: String, source: io::Error },
    /// A tool of the operating system failed.
    #[error("{command}: {reason}")]
    Tool {
        /// The command line.
        command: String,
        /// The tool's error output or exit status.
        reason: String,
    },
    /// The existing data needs a newer version.
    #[error("this version cannot read this node's data: {0}; nothing was changed")]
    Data(String),
    /// The node is in a cluster.
    #[error("this node is in a cluster; its state is in {0}")]
    Member(String),
}

impl Error {
    fn file(path: &Path, source: io::Error) -> Error {
        Error::File { path: path.display().to_string(), source }
    }
}

/// Installs, updates or repairs JACO by copying `binary`, and writes `settings` into its
/// configuration. `step` is called with a description before each step.
///
/// # Errors
/// Fails if the host is unsuitable, the caller is not root, or a step fails. Completed steps are
/// not undone, and running it again resumes the installation.
pub(crate) fn install(
    target: &Target,
    binary: &Path,
    settings: &[String],
    start: bool,
    step: &mut dyn FnMut(&str),
) -> Result<Installed, Error> {
    let mut done = Installed::default();
    preflight::data(target)?;
    if target.is_live() {
        require_root()?;
    }
    // Without settings an invalid file is no obstacle: another version may have written it.
    let configured = (!settings.is_empty()).then(|| configure(target, settings)).transpose()?;
    if target.is_live() {
        step("Checking the host");
        done.warnings.extend(preflight::run(target)?);
        step("Creating user and group jaco");
        done.warnings.extend(user_and_service::create_user(dist::SYSUSERS)?);
    }
    let mut installer = FileInstaller::new(target);
    step("Copying the binary");
    let prefix = target.at(&target.prefix);
    installer.copy(binary, &prefix.join("jaco"))?;
    installer.link("jaco", &prefix.join("jacod"))?;
    if preflight::is_hidden_from_sudo(target) && !target.at(SUDO_LINK).is_file() {
        installer.link(&target.prefix.join("jaco").to_string_lossy(), &target.at(SUDO_LINK))?;
    }
    step("Writing the configuration");
    let edited = configured.as_ref().map(|(text, _)| text.as_str());
    installer.write_default(CONFIG_FILE, dist::CONFIG, edited, 0o640, Owner::RootJaco)?;
    if target.is_live() {
        user_and_service::create_state_dir(Path::new(STATE_DIR))?;
    }
    if target.systemd {
        step("Writing the units");
        installer.write("/etc/systemd/system/jaco.service", &service(target), 0o644)?;
        installer.write("/etc/systemd/system/jaco.socket", dist::SOCKET, 0o644)?;
    }
    done.installed = installer.done();
    if target.systemd && target.is_live() {
        user_and_service::systemctl(&["daemon-reload"])?;
        if start {
            step("Starting the service");
            let changed = done.installed.iter().any(|placed| placed.action != Action::Kept);
            user_and_service::start(changed)?;
            done.started = true;
        }
    }
    Ok(done)
}

/// Returns the service unit with the target's prefix substituted.
fn service(target: &Target) -> String {
    dist::SERVICE.replace(PREFIX, &target.prefix.display().to_string())
}

#[cfg(test)]
mod tests;
