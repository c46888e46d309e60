//! The `install.sh` of a release: `dist/install-client.sh` with the digests of the archives.
//!
//! A bare machine has no `minisign`, so the script carries all that it needs to verify a download.

#[cfg(test)]
mod tests;

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use jaco_lab::output;

use super::source::VERSION;

const TEMPLATE: &str = include_str!("../../../dist/install-client.sh");

/// Writes the script for the archives in `directory`. Without a `url`, its user must name one.
pub(crate) fn write(directory: &Path, url: Option<&str>) -> Result<()> {
    let mut list = Command::new("sh");
    list.current_dir(directory).env("LC_ALL", "C").args(["-c", "sha256sum jaco-*.tar.gz"]);
    let digests = output(&mut list).context("the digests of the archives")?;
    let script = TEMPLATE
        .replace("@VERSION@", &format!("v{VERSION}"))
        .replace("@DIGESTS@", digests.trim_end())
        .replace("@ADDRESS@", &url.unwrap_or_default().replace('\'', r"'\''"));
    let path = directory.join("install.sh");
    fs::write(&path, script).with_context(|| path.display().to_string())
}
