//! Downloads pinned packages from PyPI and caches them for later labs. Nothing is installed.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use sha2::{Digest, Sha256};

use crate::debian_suite::once;
use crate::layout::DATA_ROOT;
use crate::run::run;

/// Debian's pip, which belongs to the Python that test images are made of.
pub(crate) const PIP: &str = "/usr/bin/pip3";

/// All packages of the example with migrations, including the indirect ones.
const REQUIREMENTS: &str = include_str!("../../../docs/examples/notes/requirements.txt");

/// Returns a directory with Alembic and a driver for PostgreSQL, downloading them on first use.
pub fn alembic_packages() -> Result<PathBuf> {
    let digest = Sha256::digest(REQUIREMENTS);
    let key: String = digest.iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    let root = Path::new(DATA_ROOT).join(format!("packages/alembic-{key}"));
    let download = |staging: &Path| {
        let mut pip = Command::new(PIP);
        pip.args(["install", "--quiet", "--no-deps", "--no-compile", "--only-binary=:all:"]);
        run(pip.arg("--target").arg(staging).args(REQUIREMENTS.lines()))
    };
    once(&root, "Alembic from PyPI", || root.is_dir(), download)?;
    Ok(root)
}
