//! Provides the binaries of earlier releases for upgrade tests.

use std::env;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::binaries::artifacts::{WORKSPACE, build_in};
use crate::report::report;
use crate::run::run;

/// The variable that names a directory with a file `COMMIT/jaco.xz` for each release.
const PACKED_RELEASES: &str = "JACO_TEST_RELEASES";

/// A released version of JACO whose binary a test runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    pub commit: &'static str,
    pub version: &'static str,
    /// The highest feature level that it supports.
    pub level: u32,
    /// The word in the name of each test that needs its binary.
    pub test_word: &'static str,
}

impl Release {
    pub const V0_1: Self =
        Self { commit: "a6b64f8", version: "v0.1.0", level: 1, test_word: "release_0_1" };
    pub const V0_7: Self =
        Self { commit: "955787ee", version: "v0.7.0", level: 7, test_word: "release_0_7" };
    pub const V0_8: Self =
        Self { commit: "421d05ab", version: "v0.8.0", level: 8, test_word: "release_0_8" };
    /// The only release that runs beside this version. The older ones only write data for it.
    pub const LAST: Self =
        Self { commit: "033da446", version: "v0.9.0", level: 9, test_word: "release_0_9" };
    pub const ALL: [Self; 4] = [Self::V0_1, Self::V0_7, Self::V0_8, Self::LAST];

    /// Returns true if the binary needs no build.
    pub fn is_at_hand(self) -> Result<bool> {
        Ok(self.directory()?.join("jaco").try_exists()? || self.packed()?.is_some())
    }

    /// Returns false in a shallow clone, and without git or its files.
    #[must_use]
    pub fn is_in_history(self) -> bool {
        run(git().args(["cat-file", "-e", &format!("{}^{{commit}}", self.commit)])).is_ok()
    }

    /// Returns the release's binary, which the first call unpacks from an archive or builds from
    /// the git history.
    pub fn binary(self) -> Result<PathBuf> {
        let directory = self.directory()?;
        let binary = directory.join("jaco");
        if binary.try_exists()? {
            return Ok(binary);
        }
        fs::create_dir_all(&directory)?;
        let new = directory.join(format!("jaco.{}", std::process::id()));
        if let Some(packed) = self.packed()? {
            let mut unpack = Command::new("xz");
            unpack.args(["--decompress", "--stdout"]).arg(&packed).stdout(File::create(&new)?);
            ensure!(unpack.status().context("cannot start xz")?.success(), "xz cannot unpack it");
            fs::set_permissions(&new, fs::Permissions::from_mode(0o755))?;
        } else {
            let commit = self.commit;
            ensure!(
                self.is_in_history(),
                "this clone lacks {commit}; run `git fetch --unshallow`, or set {PACKED_RELEASES}"
            );
            report(&format!("building {} from the history, once", self.version));
            build(commit, &directory, &new)?;
        }
        fs::rename(&new, &binary)?;
        Ok(binary)
    }

    fn directory(self) -> Result<PathBuf> {
        Ok(Path::new(WORKSPACE).canonicalize()?.join("target/releases").join(self.commit))
    }

    fn packed(self) -> Result<Option<PathBuf>> {
        let Some(releases) = env::var_os(PACKED_RELEASES) else { return Ok(None) };
        let packed = Path::new(&releases).join(self.commit).join("jaco.xz");
        Ok(packed.try_exists()?.then_some(packed))
    }
}

fn git() -> Command {
    let mut git = Command::new("git");
    // Git would refuse root a clone that a user owns, but root already runs its code.
    git.current_dir(WORKSPACE).args(["-c", "safe.directory=*"]);
    git
}

/// Builds an export of the commit. A worktree would leave root's files in a user's `.git`.
fn build(commit: &str, directory: &Path, to: &Path) -> Result<()> {
    let source = tempfile::tempdir_in(directory)?;
    let archive = source.path().join("source.tar");
    run(git().args(["archive", "--output"]).arg(&archive).arg(commit))?;
    run(Command::new("tar").arg("-xf").arg(&archive).current_dir(&source))?;
    // The releases share the libraries that their locks have in common.
    let built = build_in(source.path(), &directory.with_file_name("build"))?;
    fs::copy(built, to).context("cannot copy the release").map(drop)
}
