//! Provides the binary of the first release for upgrade tests.

use std::env;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::artifacts::{Artifact, build_in};
use crate::run::run;

const COMMIT: &str = "a6b64f8";

/// Returns the binary of the first release.
///
/// Uses `JACO_TEST_FIRST_RELEASE` (set by `cargo xtask test`) if present. Otherwise unpacks an
/// archived release, or builds it once from the git history. Returns `None` in a shallow clone.
pub fn first_release() -> Result<Option<PathBuf>> {
    if let Some(path) = env::var_os("JACO_TEST_FIRST_RELEASE") {
        return Ok(Some(path.into()));
    }
    let workspace = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let home = workspace.join("target/releases").join(COMMIT);
    let binary = home.join("jaco");
    if binary.try_exists()? {
        return Ok(Some(binary));
    }
    fs::create_dir_all(&home)?;
    let new = home.join(format!("jaco.{}", std::process::id()));
    let packed = workspace.join("../shared/releases").join(COMMIT).join("jaco.xz");
    if packed.try_exists()? {
        let mut unpack = Command::new("xz");
        unpack.args(["--decompress", "--stdout"]).arg(&packed).stdout(File::create(&new)?);
        ensure!(unpack.status().context("cannot start xz")?.success(), "xz cannot unpack it");
        fs::set_permissions(&new, fs::Permissions::from_mode(0o755))?;
    } else if is_in_history(workspace)? {
        build(workspace, &home.join("source"), &new)?;
    } else {
        return Ok(None);
    }
    fs::rename(&new, &binary)?;
    Ok(Some(binary))
}

fn is_in_history(workspace: &Path) -> Result<bool> {
    let mut command = Command::new("git");
    command.current_dir(workspace).args(["cat-file", "-e"]).arg(format!("{COMMIT}^{{commit}}"));
    Ok(command.stderr(Stdio::null()).status().context("cannot start git")?.success())
}

fn build(workspace: &Path, source: &Path, to: &Path) -> Result<()> {
    let git = |args: &[&str]| {
        let mut command = Command::new("git");
        run(command.current_dir(workspace).args(args).arg(source))
    };
    // An interrupted run may have left its worktree behind.
    let _ = git(&["worktree", "remove", "--force"]);
    run(Command::new("git").current_dir(workspace).args(["worktree", "prune"]))?;
    let mut add = Command::new("git");
    add.current_dir(workspace).args(["worktree", "add", "--detach", "--force"]);
    run(add.arg(source).arg(COMMIT))?;
    let artifact = Artifact { package: "jaco", is_static: false, is_release: false };
    // Sharing the target directory reuses most dependencies but overwrites the current binary, so
    // move that aside and restore it afterwards.
    let target = workspace.join("target");
    let (place, aside) = (target.join("debug/jaco"), source.with_file_name("jaco.today"));
    let is_taken = place.try_exists()?;
    if is_taken {
        fs::rename(&place, &aside)?;
    }
    let copied = build_in(source, Some(&target), artifact)
        .and_then(|built| fs::copy(built, to).context("cannot copy the first release"));
    if is_taken {
        fs::rename(&aside, &place)?;
    }
    copied?;
    git(&["worktree", "remove", "--force"]).map(drop)
}
