//! Unpacks the programs of another Debian suite and caches them for later labs.
//!
//! apt resolves, downloads and verifies the packages with private state. Nothing is installed and
//! no maintainer script runs.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};

use crate::hosts::engine_release::{self, EngineRelease};
use crate::layout::DATA_ROOT;
use crate::packages::apt::Apt;
use crate::report::report;
use crate::run::run;

/// Further packages would bring libraries that the machine's programs cannot use: its `ssh` refuses
/// a newer OpenSSL.
const PACKAGES: [&str; 3] = ["docker.io", "docker-cli", "iptables"];

/// Increment to invalidate the cache.
const CACHE_VERSION: u32 = 2;

/// Symlinks that the iptables package's maintainer script would create.
const IPTABLES: [&str; 6] = [
    "iptables",
    "iptables-save",
    "iptables-restore",
    "ip6tables",
    "ip6tables-save",
    "ip6tables-restore",
];

/// Returns the release's `/usr`, unpacking it on first use; `None` for the installed release.
pub(crate) fn usr(release: EngineRelease) -> Result<Option<PathBuf>> {
    let Some((suite, version)) = release.suite() else { return Ok(None) };
    let parent = Path::new(DATA_ROOT).join("engines");
    let root = parent.join(format!("{version}-r{CACHE_VERSION}"));
    let usr = root.join("usr");
    if engine_release::is_usr(&usr) {
        return Ok(Some(usr));
    }
    let what = format!("Docker Engine {version} of Debian {suite}");
    once(&root, &what, || engine_release::is_usr(&usr), |staging| make(staging, suite, version))?;
    Ok(Some(usr))
}

/// Returns a root directory with `packages` of a suite and their dependencies, unpacking it on
/// first use.
pub fn unpack_packages(name: &str, suite: &str, packages: &[&str]) -> Result<PathBuf> {
    let root = Path::new(DATA_ROOT).join(format!("packages/{name}-{suite}"));
    let what = format!("{} of Debian {suite}", packages.join(", "));
    once(&root, &what, || root.is_dir(), |staging| unpack(staging, suite, packages))?;
    Ok(root)
}

/// Returns a short digest, to name a cache after the list of its contents.
pub(crate) fn cache_key(contents: &str) -> String {
    Sha256::digest(contents).iter().take(4).map(|byte| format!("{byte:02x}")).collect()
}

/// Creates `root` atomically unless `is_made`. Concurrent processes wait for the first one.
pub(crate) fn once(
    root: &Path,
    what: &str,
    is_made: impl Fn() -> bool,
    make: impl Fn(&Path) -> Result<()>,
) -> Result<()> {
    if is_made() {
        return Ok(());
    }
    let parent = root.parent().context("no place for what is unpacked")?;
    fs::create_dir_all(parent).with_context(|| parent.display().to_string())?;
    let lock = File::options().create(true).append(true).open(parent.join("lock"))?;
    lock.lock().with_context(|| format!("lock of {}", parent.display()))?;
    // Another process may have finished while this one waited for the lock.
    if is_made() {
        return Ok(());
    }
    report(&format!("unpacking {what}"));
    let staging = staging_of(root);
    remove(&staging)?;
    make(&staging).with_context(|| what.to_owned())?;
    remove(root)?;
    fs::rename(&staging, root).with_context(|| root.display().to_string())
}

/// Returns the directory in which [`once`] makes `root`.
pub(crate) fn staging_of(root: &Path) -> PathBuf {
    root.with_extension("new")
}

fn remove(directory: &Path) -> Result<()> {
    if directory.try_exists()? {
        fs::remove_dir_all(directory).with_context(|| directory.display().to_string())?;
    }
    Ok(())
}

fn unpack(root: &Path, suite: &str, packages: &[&str]) -> Result<()> {
    let apt = Apt::new(root, suite)?;
    apt.run(&["update"])?;
    apt.run(&[&["install", "--yes", "--download-only"][..], packages].concat())?;
    for name in ["bin", "sbin", "lib", "lib64"] {
        fs::create_dir_all(root.join("usr").join(name))?;
        std::os::unix::fs::symlink(format!("usr/{name}"), root.join(name))?;
    }
    for package in apt.downloaded()? {
        run(Command::new("dpkg-deb").arg("--extract").args([&package, &root.to_path_buf()]))?;
    }
    remove(&root.join("apt"))
}

fn make(root: &Path, suite: &str, version: &str) -> Result<()> {
    unpack(root, suite, &PACKAGES)?;
    for name in IPTABLES {
        let link = root.join("usr/sbin").join(name);
        std::os::unix::fs::symlink("xtables-nft-multi", link).with_context(|| name.to_owned())?;
    }
    for needless in ["usr/share/doc", "usr/share/man", "usr/share/locale"] {
        remove(&root.join(needless))?;
    }
    let found =
        engine_release::version_of(Command::new("chroot").arg(root).arg("/usr/sbin/dockerd"))?;
    ensure!(found.starts_with(version), "the mirror has {found} instead");
    Ok(())
}
