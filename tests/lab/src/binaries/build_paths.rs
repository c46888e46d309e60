//! The directories of this machine that the compiler would write into a binary.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::binaries::artifacts::WORKSPACE;
use crate::run::output;

/// The directories with the sources of a build.
#[derive(Debug)]
pub struct BuildPaths {
    workspace: PathBuf,
    cargo_home: PathBuf,
    sysroot: PathBuf,
    /// It has generated sources.
    target: PathBuf,
}

impl BuildPaths {
    pub fn find() -> Result<Self> {
        let workspace = Path::new(WORKSPACE).canonicalize()?;
        let cargo_home = env::var_os("CARGO_HOME").map(PathBuf::from);
        let cargo_home = cargo_home.or(env::home_dir().map(|home| home.join(".cargo")));
        let sysroot =
            output(Command::new("rustc").args(["--print", "sysroot"])).context("rustc")?;
        Ok(Self {
            cargo_home: cargo_home.context("neither CARGO_HOME nor HOME is set")?,
            sysroot: sysroot.trim().into(),
            target: workspace.join(env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into())),
            workspace,
        })
    }

    /// Returns the directory with the sources of third-party crates.
    #[must_use]
    fn registry(&self) -> PathBuf {
        self.cargo_home.join("registry")
    }

    /// Returns the flags that give the directories fixed names. Cargo names the workspace's files
    /// by relative paths.
    pub(crate) fn flags(&self) -> [String; 3] {
        [(&self.cargo_home, "/cargo"), (&self.sysroot, "/rust"), (&self.target, "/target")]
            .map(|(path, name)| format!("--remap-path-prefix={}={name}", path.display()))
    }

    /// Returns the first of the directories that occurs in a binary.
    #[must_use]
    pub fn first_in(&self, binary: &[u8]) -> Option<String> {
        // A workspace such as /jaco is also the end of other paths, so look for its directories.
        let sources = ["actors", "proto", "src"].map(|name| self.workspace.join(name));
        let others = [self.registry(), self.sysroot.join("lib/rustlib"), self.target.clone()];
        let paths = sources.into_iter().chain(others).map(|path| format!("{}/", path.display()));
        let is_fixed = |path: &String| ["/cargo/registry/", "/target/"].contains(&path.as_str());
        let text = String::from_utf8_lossy(binary);
        paths.filter(|path| !is_fixed(path)).find(|path| text.contains(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_machines_paths_are_found() {
        let paths = BuildPaths {
            workspace: "/jaco".into(),
            cargo_home: "/home/u/.cargo".into(),
            sysroot: "/usr".into(),
            target: "/target".into(),
        };
        assert_eq!(paths.first_in(b"/var/lib/jaco/\xff/usr/bin /cargo/registry/a /target/b"), None);
        for path in ["/home/u/.cargo/registry/", "/jaco/proto/", "/usr/lib/rustlib/"] {
            let binary = [b"\0\xff", path.as_bytes(), b"lib.rs"].concat();
            assert_eq!(paths.first_in(&binary).as_deref(), Some(path));
        }
    }
}
