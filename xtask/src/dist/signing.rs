//! The keys of a release. `dist/sign.sh` signs its files, here as in the workflow.

use std::env;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_lab::output;
use jaco_release::Key;

use super::source::VERSION;
use crate::workspace::root;

/// The public key beside the signature, under the name that `minisign` reads by default.
const PUBLIC: &str = "minisign.pub";

/// The key that the binaries of a release trust.
#[derive(Debug)]
pub(super) enum ReleaseKey {
    /// The release is signed at once.
    Secret(SigningKey),
    /// The public key in base64. The release is signed later, on a machine that builds nothing.
    Public(String),
}

impl ReleaseKey {
    /// Checks `--public-key`. An error does not repeat it, as it may be the secret key by mistake.
    pub(super) fn parse_public(text: &str) -> Result<Self> {
        let is_key = !text.contains(char::is_whitespace) && Key::parse(text).is_some();
        ensure!(is_key, "--public-key: expected the last line of minisign's public key file");
        Ok(Self::Public(text.to_owned()))
    }

    /// Returns the public key in base64.
    pub(super) fn public(&self) -> &str {
        match self {
            Self::Secret(key) => key.public.lines().last().unwrap_or_default(),
            Self::Public(key) => key,
        }
    }

    /// Adds the public key to the release in `directory`. A secret key also signs the release.
    pub(super) fn add_to(&self, directory: &Path) -> Result<()> {
        match self {
            Self::Secret(key) => key.sign(directory),
            Self::Public(key) => {
                let text = format!("untrusted comment: minisign public key\n{key}\n");
                fs::write(directory.join(PUBLIC), text).context(PUBLIC)
            }
        }
    }
}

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

    /// Adds the public key to the release in `directory`, and signs the list of its files.
    pub(crate) fn sign(&self, directory: &Path) -> Result<()> {
        fs::write(directory.join(PUBLIC), &self.public)?;
        let status = self.script(directory)?.status().context("dist/sign.sh")?;
        ensure!(status.success(), "cannot sign with {}", self.secret.display());
        Ok(())
    }

    fn script(&self, directory: &Path) -> Result<Command> {
        let mut script = Command::new(root()?.join("dist/sign.sh"));
        script.arg(&self.secret).arg(format!("v{VERSION}")).arg(directory);
        Ok(script)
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
    use jaco_it::Run;
    use jaco_release::{SIGNATURE, SUMS, Sums, digest};

    use super::*;

    const ARCHIVE: &str = concat!("jaco-v", env!("CARGO_PKG_VERSION"), "-linux-amd64.tar.gz");

    /// Returns a new key, and a release that was made with only its public half.
    fn unsigned_release(parent: &Path) -> Result<(SigningKey, PathBuf)> {
        jaco_lab::ensure_programs(&[("minisign", "minisign")])?;
        let key = SigningKey::in_directory(parent)?;
        let release = parent.join("a release");
        fs::create_dir(&release)?;
        fs::write(release.join(ARCHIVE), "archive")?;
        fs::write(release.join("install.sh"), "script")?;
        let public = key.public.lines().last().context("no public key")?;
        ReleaseKey::parse_public(public)?.add_to(&release)?;
        Ok((key, release))
    }

    #[test]
    fn a_node_accepts_a_release_that_is_signed_after_its_build() -> Result<()> {
        let scratch = tempfile::tempdir()?;
        let (key, release) = unsigned_release(scratch.path())?;
        let expected =
            format!("{}  install.sh\n{}  {ARCHIVE}\n", digest(b"script"), digest(b"archive"));
        let trusted = [Key::parse(&key.public).context("no public key")?];
        // The second run must not list the results of the first.
        for _ in 0..2 {
            output(&mut key.script(&release)?)?;
            assert_eq!(fs::read_to_string(release.join(SUMS))?, expected);
            Sums::verified(expected.as_bytes(), &fs::read(release.join(SIGNATURE))?, &trusted)?;
        }
        Ok(())
    }

    #[test]
    fn a_wrong_key_or_version_leaves_no_signature() -> Result<()> {
        let scratch = tempfile::tempdir()?;
        let (key, release) = unsigned_release(scratch.path())?;
        let refuses = |key: &SigningKey, reason: &str| {
            let run = Run::of(&mut key.script(&release)?)?.exits(1)?;
            ensure!(run.stderr.contains(reason), "{}", run.stderr);
            ensure!(!release.join(SIGNATURE).try_exists()?);
            Ok(())
        };
        refuses(&SigningKey::in_directory(&scratch.path().join("other"))?, "another key")?;
        fs::rename(release.join(ARCHIVE), release.join("jaco-v0.1.0-linux-amd64.tar.gz"))?;
        refuses(&key, "has no archive of")?;
        refuses(&SigningKey::in_directory(&release)?, "would be published")
    }

    #[test]
    fn only_a_public_key_is_built_into_the_binaries() -> Result<()> {
        let scratch = tempfile::tempdir()?;
        let (key, _) = unsigned_release(scratch.path())?;
        let secret = fs::read_to_string(&key.secret)?;
        let both = format!("{secret}{}", key.public);
        for text in ["", "jaco.pub", secret.lines().last().context("no secret key")?, &both] {
            assert!(ReleaseKey::parse_public(text).is_err(), "{text}");
        }
        Ok(())
    }

    #[test]
    fn a_key_in_the_repository_is_refused_also_through_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("key");
        std::os::unix::fs::symlink(root().unwrap().join("NOTICE"), &link).unwrap();
        let error = SigningKey::open(&link).unwrap_err().to_string();
        assert!(error.contains("is in the repository"), "{error}");
    }
}
