//! The run in which the deb and signed archives are installed under systemd. The steps are in
//! `deb.sh`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::debian::{Base, Debian};
use super::packages::System;
use crate::dist::{Binary, Contents, Format, SigningKey};

/// The filter that selects this run.
pub(super) const RUN: &str = "deb";

/// A line of the unit that the binary installs, and one of equal length with which the daemon
/// overflows its stack.
const CRASH: [&[u8; 19]; 2] = [b"LimitNOFILE=1048576", b"LimitSTACK=00016384"];

/// Boots the guest twice and returns true if all steps passed.
pub(super) fn test(cache: &Path, system: &System) -> Result<bool> {
    jaco_lab::ensure_programs(&[("minisign", "minisign")])?;
    let guest = Debian::stage(cache, system, &Base::PLAIN, include_str!("deb.sh"))?;
    make_releases(&guest.root.join("opt"))?;
    guest.boot(&["deb", "deb-reboot"])
}

/// Packs `jaco-new` into `good`, and a copy whose daemon crashes into `crashing`.
fn make_releases(opt: &Path) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let key = SigningKey::in_directory(scratch.path())?;
    let contents = Contents::assemble(&Binary::open(&opt.join("jaco-new"))?, scratch.path())?;
    let release = |name: &str, formats: &[Format]| {
        let directory = opt.join(name);
        fs::create_dir(&directory)?;
        formats.iter().try_for_each(|format| contents.pack(*format, &directory))?;
        key.sign(&directory)
    };
    release("good", &[Format::Archive, Format::Deb])?;

    let (path, [line, crashing]) = (contents.directory.join("jaco"), CRASH);
    let mut binary = fs::read(&path)?;
    let at =
        binary.windows(line.len()).position(|window| window == line).context("no unit to patch")?;
    binary[at..at + line.len()].copy_from_slice(crashing);
    fs::write(&path, binary)?;
    release("crashing", &[Format::Archive])
}
