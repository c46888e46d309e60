//! Installs and removes the binary, the systemd units and the configuration.
//!
//! All files are embedded in the binary, so installation works offline. It is idempotent. Users and
//! services are managed through the system's own tools. A running daemon is replaced only if the new
//! one passes the `gate`; otherwise `undo` restores the files.

mod containers;
mod files;
mod gate;
mod health;
mod network;
mod old_release;
mod preflight;
mod process;
mod proxies;
mod remove;
mod replace;
mod settings;
mod undo;
mod user_and_service;

pub(crate) use gate::Gate;
pub(crate) use preflight::{data_dir, has_systemd, refuse_package};
pub(crate) use process::version_of;
#[cfg(test)]
pub(crate) use remove::Removed;
pub(crate) use remove::{Purge, is_member, remove};
pub(crate) use settings::configure;
pub(crate) use user_and_service::{enable, require_root};

use files::{FileInstaller, InstalledPath, Owner};
use jaco_cli::host::PREFIX;
use jaco_cli::{Failure, Globals, notice};
use jaco_model::Fault;
use serde::Serialize;
use std::io;
use std::path::{Path, PathBuf};

/// The files embedded from `dist/`.
mod dist {
    pub(super) const SERVICE: &str = include_str!("../../../dist/systemd/jaco.service");
    pub(super) const SOCKET: &str = include_str!("../../../dist/systemd/jaco.socket");
    pub(super) const SYSUSERS: &str = include_str!("../../../dist/sysusers.d/jaco.conf");
    pub(super) const CONFIG: &str = include_str!("../../../dist/jacod.yaml");
}

/// A link to the binary for hosts whose sudo does not search its directory.
const SUDO_LINK: &str = "/usr/bin/jaco";

const UNITS: [&str; 2] = ["/etc/systemd/system/jaco.service", "/etc/systemd/system/jaco.socket"];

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

    /// Returns the running system as it is installed: with the unit's prefix, or without systemd.
    pub(crate) fn installed() -> Target {
        let unit = std::fs::read_to_string(UNITS[0]).unwrap_or_default();
        let prefix =
            unit.lines().find_map(|line| line.strip_prefix("ExecStart=")?.strip_suffix("/jacod"));
        let systemd = prefix.is_some() && has_systemd();
        Target { prefix: prefix.unwrap_or(PREFIX).into(), systemd, ..Target::system() }
    }

    /// Returns the path of the installed binary.
    pub(crate) fn binary(&self) -> PathBuf {
        self.at(self.prefix.join("jaco"))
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
    /// True if a running daemon was replaced.
    pub(crate) restarted: bool,
    /// Says how long the older version can come back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) way_back: Option<String>,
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
    /// An error that has its code already.
    #[error("{0:?}")]
    Coded(Failure),
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Error {
        Error::Coded(fault.into())
    }
}

impl Error {
    fn file(path: &Path, source: io::Error) -> Error {
        Error::File { path: path.display().to_string(), source }
    }
}

/// Installs, updates or repairs JACO by copying `binary`, and writes `settings` into its
/// configuration.
///
/// # Errors
/// Fails if the host is unsuitable, the caller is not root, or a step fails. An earlier
/// installation is then restored, and a first one is resumed by running it again.
pub(crate) fn install(
    globals: &Globals,
    target: &Target,
    binary: &Path,
    settings: &[String],
    start: bool,
) -> Result<Installed, Error> {
    let mut done = Installed::default();
    // A package's own binary may still edit the configuration.
    let is_packaged = preflight::package_manager(target).is_some();
    if is_packaged
        && (settings.is_empty() || files::read(binary)? != files::read(&target.binary())?)
    {
        refuse_package(target)?;
    }
    preflight::data(target)?;
    if target.is_live() {
        require_root()?;
    }
    // Without settings an invalid file is no obstacle: another version may have written it.
    let configured = if settings.is_empty() { None } else { Some(configure(target, settings)?) };
    let config = configured.as_ref().map(|(text, _)| text.as_str());
    let contents = Contents { target, binary, config, is_packaged };
    if !target.is_live() {
        done.installed = contents.place(Some(globals))?;
        return Ok(done);
    }
    notice(globals, "Checking the host");
    done.warnings.extend(preflight::run(target)?);
    replace::replace(globals, &contents, start, &mut done)?;
    Ok(done)
}

/// Checks that this binary could take over the data of this host. It changes nothing.
pub(crate) fn check_data(globals: &Globals, target: &Target) -> Result<(), Error> {
    preflight::data(target)?;
    if !target.is_live() {
        return Ok(());
    }
    let gate = Gate::observe(globals, target).map_err(Error::Coded)?;
    preflight::feature_level(gate.cluster_before())
}

/// The files of an installation.
struct Contents<'a> {
    target: &'a Target,
    binary: &'a Path,
    /// The text of the configuration, if `--set` has changed it.
    config: Option<&'a str>,
    /// A package owns all but the configuration.
    is_packaged: bool,
}

impl Contents<'_> {
    /// Writes the files and announces each step. Without `globals`, only says what would change.
    fn place(&self, globals: Option<&Globals>) -> Result<Vec<InstalledPath>, Error> {
        let target = self.target;
        let step = |text| globals.into_iter().for_each(|globals| notice(globals, text));
        let mut installer = FileInstaller::new(target, globals.is_none());
        if !self.is_packaged {
            step("Copying the binary");
            installer.copy(self.binary, &target.binary())?;
            installer.link("jaco", &target.binary().with_file_name("jacod"))?;
            if preflight::is_hidden_from_sudo(target) && !target.at(SUDO_LINK).is_file() {
                let binary = target.prefix.join("jaco");
                installer.link(&binary.to_string_lossy(), &target.at(SUDO_LINK))?;
            }
        }
        step("Writing the configuration");
        installer.write_default(CONFIG_FILE, dist::CONFIG, self.config, 0o640, Owner::RootJaco)?;
        if target.systemd && !self.is_packaged {
            step("Writing the units");
            installer.write(UNITS[0], &service(target), 0o644)?;
            installer.write(UNITS[1], dist::SOCKET, 0o644)?;
        }
        Ok(installer.done())
    }
}

/// Returns the service unit with the target's prefix substituted.
fn service(target: &Target) -> String {
    dist::SERVICE.replace(PREFIX, &target.prefix.display().to_string())
}

#[cfg(test)]
mod tests;
