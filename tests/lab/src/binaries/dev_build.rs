//! The development build, which the demo, the tests and the other tasks share (ADR 0033).

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::binaries::artifacts::{WORKSPACE, cargo, run_build};
use crate::run::run;

/// Cargo flags for the packages that together enable every feature that the workspace uses. None
/// has a library, so selecting them builds nothing more.
pub const FEATURE_PACKAGES: [&str; 5] = [
    "--package=jaco",
    "--package=jaco-bench",
    "--package=jaco-features",
    "--package=jaco-probe",
    "--package=xtask",
];

/// The way in which our own crates are compiled. Both ways share the other libraries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DevBuild {
    Plain,
    /// With clippy and rustdoc, whose warnings fail the build.
    Linted,
}

impl DevBuild {
    /// Returns a cargo command for this build. The caller selects the targets.
    pub fn cargo(self, subcommand: &[&str]) -> Result<Command> {
        let workspace = Path::new(WORKSPACE).canonicalize()?;
        let wrapper = match self {
            DevBuild::Plain => "xtask/compile.sh",
            DevBuild::Linted => "xtask/lint-and-compile.sh",
        };
        let mut command = cargo();
        command.current_dir(&workspace).args(subcommand).args(FEATURE_PACKAGES);
        // The wrapper decides which crates are compiled incrementally.
        command.env("RUSTC_WORKSPACE_WRAPPER", workspace.join(wrapper));
        command.env("CARGO_INCREMENTAL", "0");
        Ok(command)
    }

    /// Builds a program of [`FEATURE_PACKAGES`] and returns its path.
    pub fn program(self, name: &str) -> Result<PathBuf> {
        run_build(&mut self.cargo(&["build", "--bin", name])?, name)
    }

    /// Returns the binary under test: `JACO_TEST_BIN`, or a fresh build.
    ///
    /// That build is stripped, because labs copy, hash and import it many times, and symbols are
    /// half of it.
    pub fn jaco(self) -> Result<PathBuf> {
        if let Some(given) = std::env::var_os("JACO_TEST_BIN") {
            return Ok(std::path::absolute(given)?);
        }
        let built = self.program("jaco")?;
        let stripped = built.with_file_name("stripped").join("jaco");
        if !has_same_time(&stripped, &built)? {
            strip(&built, &stripped)?;
        }
        Ok(stripped)
    }
}

/// Returns the file with the symbols of a binary from [`DevBuild::jaco`].
#[must_use]
pub fn symbols_of(jaco: &Path) -> PathBuf {
    let kept = jaco.with_extension("symbols");
    if kept.is_file() { kept } else { jaco.to_owned() }
}

fn has_same_time(stripped: &Path, built: &Path) -> Result<bool> {
    match fs::metadata(stripped) {
        Ok(metadata) => Ok(metadata.modified()? == fs::metadata(built)?.modified()?),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).context(stripped.display().to_string()),
    }
}

/// Replaces the file instead of writing to it, because a lab may be running the old one.
fn strip(built: &Path, stripped: &Path) -> Result<()> {
    const STRIP: &str = r#"built=$1 stripped=$2
        mkdir -p "${stripped%/*}"
        strip -o "$stripped.$$" "$built"
        touch --reference "$built" "$stripped.$$"
        ln --force "$built" "$stripped.symbols"
        mv "$stripped.$$" "$stripped""#;
    run(Command::new("sh").args(["-ec", STRIP, "sh"]).args([built, stripped]))
}
