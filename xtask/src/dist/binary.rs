//! A `jaco` binary for one processor, and the checks of a release build.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use jaco_lab::{BuildPaths, output};
use jaco_release::Processor;

use super::namespace;
use super::source::{Source, VERSION};
use super::toolchain::Toolchain;
use crate::elf;
use crate::workspace::{empty_directory, target_dir};

/// The size is no goal. This limit catches accidents, such as an embedded file or debug information.
pub(super) const MEGABYTES_MAX: f64 = 80.0;

/// The two names under which the binary is called.
const NAMES: [&str; 2] = ["jaco", "jacod"];

/// An executable file of `jaco`.
#[derive(Debug)]
pub(crate) struct Binary {
    pub(super) path: PathBuf,
    pub(super) processor: Processor,
    pub(super) content: Vec<u8>,
}

impl Binary {
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let content = fs::read(path).with_context(|| path.display().to_string())?;
        let processor = Processor::of_binary(&content)
            .with_context(|| format!("{} is no Linux binary for amd64 or arm64", path.display()))?;
        Ok(Self { path: path.canonicalize()?, processor, content })
    }

    /// Builds and checks the release binary, with further variables for the compiler.
    pub(super) fn build(
        toolchain: &Toolchain,
        source: &Source,
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        let mut env = vec![("JACO_COMMIT", source.commit.as_str()), ("JACO_BUILT", source.date())];
        env.extend_from_slice(variables);
        let built = toolchain.build(&env)?;
        let directory = target_dir()?.join(match toolchain.processor {
            Processor::Amd64 => "dist",
            Processor::Arm64 => "dist/arm64",
        });
        fs::create_dir_all(&directory)?;
        let path = directory.join("jaco");
        fs::copy(&built, &path).with_context(|| path.display().to_string())?;
        let binary = Self::open(&path)?;
        binary.check(&source.commit)?;
        Ok(binary)
    }

    fn check(&self, commit: &str) -> Result<()> {
        let (path, content) = (self.path.display(), &self.content);
        ensure!(!elf::has_interpreter(content)?, "{path} is not static");
        ensure!(!elf::has_symbols(content)?, "{path} is not stripped");
        if let Some(found) = BuildPaths::find()?.first_in(content) {
            bail!("{path} holds a path of this machine: {found}");
        }
        if self.processor == Processor::Amd64 {
            println!("==> run it in an empty chroot");
            check_in_chroot(&self.path, &self.path.with_file_name("chroot"))?;
        }
        let megabytes = self.megabytes();
        println!("{path}: {} bytes ({megabytes:.1} MB), static", content.len());
        ensure!(megabytes <= MEGABYTES_MAX, "the binary is larger than {MEGABYTES_MAX} MB");
        let version = self.output(&["version", "--full"])?;
        ensure!(version.contains(commit), "`version --full` lacks commit {commit}: {version}");
        Ok(())
    }

    pub(super) fn megabytes(&self) -> f64 {
        self.content.len() as f64 / 1e6
    }

    /// Runs the binary, under qemu if it is for arm64, and returns its output.
    pub(super) fn output(&self, args: &[&str]) -> Result<String> {
        let mut command = Command::new("env");
        command.args((self.processor == Processor::Arm64).then_some("qemu-aarch64"));
        output(command.arg(&self.path).args(args))
            .with_context(|| format!("{} {}", self.path.display(), args.join(" ")))
    }
}

/// Runs the binary under both names in a directory that holds nothing else.
fn check_in_chroot(binary: &Path, root: &Path) -> Result<()> {
    if let Err(error) = namespace::check_support() {
        println!("not checked: {error:#}");
        return Ok(());
    }
    empty_directory(root)?;
    fs::copy(binary, root.join(NAMES[0]))?;
    symlink(NAMES[0], root.join(NAMES[1]))?;
    for name in NAMES {
        let version = version_inside(root, name)?;
        println!("/{name} --version: {version}");
    }
    fs::remove_dir_all(root).context("cannot remove the chroot")
}

/// Returns the version that the binary prints, after checking it against the workspace's.
fn version_inside(root: &Path, name: &str) -> Result<String> {
    let mut chroot = namespace::unshare()?;
    chroot.arg("chroot").arg(root).args([&format!("/{name}"), "--version"]);
    let printed = output(&mut chroot).with_context(|| format!("{name} in the chroot"))?;
    let printed = printed.trim().to_owned();
    ensure!(printed.contains(VERSION), "{name} --version printed {printed:?}, not {VERSION}");
    Ok(printed)
}
