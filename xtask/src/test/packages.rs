//! The release that the suite `install` serves.

use std::path::PathBuf;
use std::{env, path};

use anyhow::Result;
use jaco_it::install::release::{LAB_URL, PACKAGES_VARIABLE};
use jaco_lab::DevBuild;

use crate::dist::{Binary, Contents, Format, SigningKey, install_script};
use crate::workspace::{empty_directory, target_dir};

/// Returns the directory of the given release, or makes one of the binary under test.
pub(super) fn directory(build: DevBuild) -> Result<PathBuf> {
    if let Some(given) = env::var_os(PACKAGES_VARIABLE) {
        return Ok(path::absolute(given)?);
    }
    println!("==> make a release of the binary under test");
    let packages = target_dir()?.join("test-packages");
    empty_directory(&packages)?;
    let scratch = tempfile::tempdir()?;
    let contents = Contents::assemble(&Binary::open(&build.jaco()?)?, scratch.path())?;
    contents.pack(Format::Archive, &packages)?;
    install_script::write(&packages, Some(LAB_URL))?;
    SigningKey::in_directory(scratch.path())?.sign(&packages)?;
    Ok(packages)
}
