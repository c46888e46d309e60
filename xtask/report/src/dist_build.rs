//! The build of `jaco` whose figures are recorded.

use std::fmt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// A binary that `cargo xtask dist` has built from a commit. No other one may be recorded.
#[derive(Debug, Clone)]
pub struct DistBuild {
    commit: String,
}

impl DistBuild {
    /// Asks a binary how it was built.
    pub fn of(jaco: &Path) -> Result<DistBuild> {
        let output = Command::new(std::path::absolute(jaco)?).args(["version", "--full"]).output();
        let output = output.with_context(|| format!("cannot start {}", jaco.display()))?;
        DistBuild::of_version(&String::from_utf8_lossy(&output.stdout))
            .with_context(|| format!("cannot record the figures of {}", jaco.display()))
    }

    /// Reads the output of `jaco version --full`, which names a commit only in such a binary.
    pub fn of_version(version: &str) -> Result<DistBuild> {
        let commit = version.lines().find_map(|line| line.strip_prefix("commit: "));
        let commit = commit.context("`version --full` names no commit")?;
        ensure!(
            commit != "unknown",
            "it is a development build; run `cargo xtask dist` and measure target/dist/jaco"
        );
        ensure!(
            !commit.ends_with("-dirty"),
            "it has changes that are in no commit; commit them and run `cargo xtask dist` again"
        );
        Ok(DistBuild { commit: commit.to_owned() })
    }
}

impl fmt::Display for DistBuild {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Commit {}, profile `dist`.", self.commit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_dist_build_of_a_commit_is_recorded() {
        let build =
            |commit| DistBuild::of_version(&format!("v0.8.0\ncommit: {commit}\nserver: -\n"));
        assert_eq!(build("955787ee").unwrap().to_string(), "Commit 955787ee, profile `dist`.");
        assert!(build("unknown").unwrap_err().to_string().contains("development build"));
        assert!(build("955787ee-dirty").unwrap_err().to_string().contains("in no commit"));
    }
}
