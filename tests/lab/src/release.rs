//! Provides the binaries of earlier releases for upgrade tests.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::artifacts::{WORKSPACE, build_in};
use crate::run::run;

/// A released version of JACO.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    pub commit: &'static str,
    /// The highest feature level that it supports.
    pub level: u32,
}

impl Release {
    /// Version 0.1.0.
    pub const FIRST: Self = Self { commit: "a6b64f8", level: 1 };
    /// Version 0.5.0.
    pub const SECOND: Self = Self { commit: "1049ead8", level: 5 };
    pub const ALL: [Self; 2] = [Self::FIRST, Self::SECOND];

    /// Returns the release's binary, which the first call unpacks from an archive or builds from
    /// the git history. Returns `None` in a shallow clone.
    pub fn binary(self) -> Result<Option<PathBuf>> {
        let workspace = Path::new(WORKSPACE).canonicalize()?;
        let home = workspace.join("target/releases").join(self.commit);
        let binary = home.join("jaco");
        if binary.try_exists()? {
            return Ok(Some(binary));
        }
        fs::create_dir_all(&home)?;
        let new = home.join(format!("jaco.{}", std::process::id()));
        let packed = workspace.join("../shared/releases").join(self.commit).join("jaco.xz");
        if packed.try_exists()? {
            let mut unpack = Command::new("xz");
            unpack.args(["--decompress", "--stdout"]).arg(&packed).stdout(File::create(&new)?);
            ensure!(unpack.status().context("cannot start xz")?.success(), "xz cannot unpack it");
            fs::set_permissions(&new, fs::Permissions::from_mode(0o755))?;
        } else if is_in_history(&workspace, self.commit)? {
            build(&workspace, self.commit, &home.join("source"), &new)?;
        } else {
            return Ok(None);
        }
        fs::rename(&new, &binary)?;
        Ok(Some(binary))
    }
}

fn is_in_history(workspace: &Path, commit: &str) -> Result<bool> {
    let mut command = Command::new("git");
    command.current_dir(workspace).args(["cat-file", "-e"]).arg(format!("{commit}^{{commit}}"));
    Ok(command.stderr(Stdio::null()).status().context("cannot start git")?.success())
}

fn build(workspace: &Path, commit: &str, source: &Path, to: &Path) -> Result<()> {
    let git = |args: &[&str]| {
        let mut command = Command::new("git");
        run(command.current_dir(workspace).args(args).arg(source))
    };
    // An interrupted run may have left its worktree behind.
    let _ = git(&["worktree", "remove", "--force"]);
    run(Command::new("git").current_dir(workspace).args(["worktree", "prune"]))?;
    let mut add = Command::new("git");
    add.current_dir(workspace).args(["worktree", "add", "--detach", "--force"]);
    run(add.arg(source).arg(commit))?;
    // Sharing the target directory reuses most dependencies but overwrites the current binary, so
    // move that aside and restore it afterwards.
    let target = workspace.join("target");
    let (place, aside) = (target.join("debug/jaco"), source.with_file_name("jaco.today"));
    let is_taken = place.try_exists()?;
    if is_taken {
        fs::rename(&place, &aside)?;
    }
    let copied = build_in(source, &target)
        .and_then(|built| fs::copy(built, to).context("cannot copy the release"));
    if is_taken {
        fs::rename(&aside, &place)?;
    }
    copied?;
    git(&["worktree", "remove", "--force"]).map(drop)
}
