//! A work tree, changed with the real `git` and without the machine's settings for it.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::run::output;

/// A work tree on the branch `main`.
#[derive(Debug)]
pub struct GitRepository {
    path: PathBuf,
}

impl GitRepository {
    /// Creates a repository without commits. The caller removes its directory.
    pub fn init(path: &Path) -> Result<GitRepository> {
        fs::create_dir_all(path)?;
        let repository = GitRepository { path: path.to_owned() };
        repository.git(&["init", "--initial-branch=main"])?;
        for (key, value) in [
            ("user.name", "Ann"),
            ("user.email", "ann@example.com"),
            ("gc.auto", "0"),
            ("maintenance.auto", "false"),
        ] {
            repository.git(&["config", key, value])?;
        }
        Ok(repository)
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes a file, and creates its directories.
    pub fn write(&self, name: impl AsRef<Path>, content: impl AsRef<[u8]>) -> Result<()> {
        Ok(fs::write(self.make_room(name.as_ref())?, content)?)
    }

    pub fn link(&self, name: impl AsRef<Path>, target: impl AsRef<Path>) -> Result<()> {
        Ok(symlink(target, self.make_room(name.as_ref())?)?)
    }

    /// Commits all changes, and returns the id.
    pub fn commit(&self, subject: &str) -> Result<String> {
        self.git(&["add", "--all"])?;
        self.git(&["commit", "--quiet", "--allow-empty", "--message", subject])?;
        self.git(&["rev-parse", "HEAD"])
    }

    /// Pushes the current branch with force.
    pub fn push(&self) -> Result<()> {
        self.git(&["push", "--force", "--set-upstream", "origin", "HEAD"]).map(drop)
    }

    /// Commits and pushes all changes, and returns the id.
    pub fn publish(&self, subject: &str) -> Result<String> {
        let id = self.commit(subject)?;
        self.push()?;
        Ok(id)
    }

    /// Runs `git`, which must succeed, and returns its trimmed output.
    pub fn git(&self, args: &[&str]) -> Result<String> {
        Ok(output(self.command().args(args))?.trim().to_owned())
    }

    #[must_use]
    pub fn command(&self) -> Command {
        let mut git = Command::new("git");
        git.current_dir(&self.path).env_clear();
        git.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        git.env("GIT_CONFIG_NOSYSTEM", "1").env("GIT_TERMINAL_PROMPT", "0");
        git
    }

    /// Removes a link of that name, which a write would follow.
    fn make_room(&self, name: &Path) -> Result<PathBuf> {
        let path = self.path.join(name);
        fs::create_dir_all(path.parent().context("the file has no name")?)?;
        if path.is_symlink() {
            fs::remove_file(&path)?;
        }
        Ok(path)
    }
}
