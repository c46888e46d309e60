//! `cargo xtask advisories`: looks the locked crates up in the RustSec database, with cargo-audit.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use argh::FromArgs;

use crate::workspace::{cargo, root, step, target_dir};

/// The page whose table gives the reason for each accepted advisory.
const PAGE: &str = "docs/dependencies.md";

/// Check the dependencies for vulnerabilities that docs/dependencies.md does not accept.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "advisories")]
pub(crate) struct Advisories {
    /// use this copy of the RustSec database instead of downloading it
    #[argh(option)]
    database: Option<PathBuf>,
}

impl Advisories {
    pub(crate) fn run(self) -> Result<ExitCode> {
        let page = fs::read_to_string(root()?.join(PAGE)).context(PAGE)?;
        let mut audit = cargo_audit()?;
        for advisory in accepted(&page) {
            audit.args(["--ignore", advisory]);
        }
        if let Some(database) = &self.database {
            // Any other directory would count as a database without advisories.
            fs::read_dir(database.join("crates"))
                .with_context(|| format!("{} is no RustSec database", database.display()))?;
            audit.args(["--no-fetch", "--db"]).arg(database.canonicalize()?);
        }
        step("check the advisories", &mut audit)?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns `cargo audit`. A missing one is first built into the target directory.
fn cargo_audit() -> Result<Command> {
    if cargo(["audit", "--version"])?.output()?.status.success() {
        return cargo(["audit"]);
    }
    // The version is not pinned, because an old one cannot read newer advisories.
    let tools = target_dir()?.join("tools");
    let mut install = cargo(["install", "--locked", "cargo-audit", "--root"])?;
    step("build cargo-audit", install.arg(&tools))?;
    let mut audit = Command::new(tools.join("bin/cargo-audit"));
    audit.arg("audit").current_dir(root()?);
    Ok(audit)
}

/// Returns the advisories with which the rows of a table begin.
fn accepted(page: &str) -> Vec<&str> {
    let first_cells = page.lines().filter_map(|line| line.strip_prefix("| ")?.split(' ').next());
    first_cells.filter(|cell| cell.starts_with("RUSTSEC-")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_advisory_that_is_only_mentioned_is_not_accepted() {
        let page =
            "RUSTSEC-1 is mended.\n| `h2` | has RUSTSEC-2 |\n| RUSTSEC-3 | unlike RUSTSEC-4 |\n";
        assert_eq!(accepted(page), ["RUSTSEC-3"]);
    }
}
