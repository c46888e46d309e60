//! The key of a release, and the signed list of its files. `minisign` does the cryptography.

use std::env;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_lab::site::output;
use jaco_release::SUMS;

use super::source::VERSION;
use crate::workspace::root;

/// The public key beside the signature, under the name that `minisign` reads by default.
const PUBLIC: &str = "minisign.pub";

/// A secret key of minisign.
#[derive(Debug)]
pub(crate) struct SigningKey {
    secret: PathBuf,
    /// The text of the public key's file.
    public: String,
}

impl SigningKey {
    /// Returns the key in the user's home directory.
    pub(super) fn of_user() -> Result<Self> {
        let home = env::home_dir().context("there is no home directory for a key; use --key")?;
        Self::in_directory(&home.join(".local/share/jaco-release"))
    }

    /// Returns the key in `directory`. The first call makes it, without a password.
    pub(crate) fn in_directory(directory: &Path) -> Result<Self> {
        let secret = directory.join("minisign.key");
        if !secret.try_exists()? {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            ensure_outside(directory)?;
            output(Command::new("minisign").current_dir(directory).arg("-GWfs").arg(&secret))
                .context("minisign cannot make a key")?;
            println!("made the key {}", secret.display());
        }
        Self::open(&secret)
    }

    /// Reads a secret key. `minisign` asks for its password, if it has one.
    pub(super) fn open(secret: &Path) -> Result<Self> {
        ensure_outside(secret)?;
        let (secret, directory) = (secret.canonicalize()?, tempfile::tempdir()?);
        let mut derive = Command::new("minisign");
        let status = derive.current_dir(&directory).arg("-Rs").arg(&secret).status()?;
        ensure!(status.success(), "minisign cannot read the secret key {}", secret.display());
        Ok(Self { secret, public: fs::read_to_string(directory.path().join(PUBLIC))? })
    }

    /// Returns the public key in base64.
    pub(super) fn public(&self) -> &str {
        self.public.lines().last().unwrap_or_default()
    }

    /// Lists and signs the files in `directory`, adds the public key, and verifies as a user would.
    pub(crate) fn sign(&self, directory: &Path) -> Result<()> {
        let command = |program| {
            let mut command = Command::new(program);
            command.current_dir(directory);
            command
        };
        let files = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name()));
        let mut files = files.collect::<Result<Vec<_>>>()?;
        files.sort();
        fs::write(directory.join(SUMS), output(command("sha256sum").args(files))?)?;
        fs::write(directory.join(PUBLIC), &self.public)?;
        // The default comment has the time.
        let args = ["-Sm", SUMS, "-t", &format!("jaco v{VERSION}"), "-s"];
        let status = command("minisign").args(args).arg(&self.secret).status()?;
        ensure!(status.success(), "minisign cannot sign with {}", self.secret.display());
        output(command("minisign").args(["-Vm", SUMS])).context("minisign -V")?;
        output(command("sha256sum").args(["--check", SUMS])).context("sha256sum").map(drop)
    }
}

fn ensure_outside(path: &Path) -> Result<()> {
    let real = path.canonicalize().with_context(|| path.display().to_string())?;
    let is_inside = real.starts_with(root()?.canonicalize()?);
    ensure!(!is_inside, "{} is in the repository; keep secret keys elsewhere", path.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_in_the_repository_is_refused_also_through_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("key");
        std::os::unix::fs::symlink(root().unwrap().join("NOTICE"), &link).unwrap();
        let error = SigningKey::open(&link).unwrap_err().to_string();
        assert!(error.contains("is in the repository"), "{error}");
    }
}
