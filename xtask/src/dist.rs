//! `cargo xtask dist`: builds the static release binary and checks that it runs without libraries.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_lab::site::output;
use jaco_lab::{build_release, ensure_tools};
use xtask_report::{Figure, Goal, Section};

use crate::elf;
use crate::workspace::{root, target_dir};

const METHOD: &str = "The binary is statically linked, optimised at link time and stripped.";

const MEGABYTES_MAX: f64 = 36.0;

/// The two names under which the binary is called.
const NAMES: [&str; 2] = ["jaco", "jacod"];

/// Build the static release binary into target/dist and check that it runs in an empty chroot.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "dist")]
pub(crate) struct Dist {
    /// record the size in docs/benchmarks.md
    #[argh(switch)]
    write: bool,
}

impl Dist {
    pub(crate) fn run(self) -> Result<ExitCode> {
        ensure_tools()?;
        println!("==> build the release binary");
        let commit = commit()?;
        let built = build_release(&[("JACO_COMMIT", &commit), ("JACO_BUILT", &today()?)])?;
        let directory = target_dir()?.join("dist");
        fs::create_dir_all(&directory)?;
        let binary = directory.join("jaco");
        fs::copy(&built, &binary).with_context(|| format!("{}", binary.display()))?;

        let content = fs::read(&binary)?;
        ensure!(!elf::has_interpreter(&content)?, "{} is not static", binary.display());
        ensure!(!elf::has_symbols(&content)?, "{} is not stripped", binary.display());
        println!("==> run it in an empty chroot");
        check_in_chroot(&binary, &directory.join("chroot"))?;
        let megabytes = content.len() as f64 / 1e6;
        println!("{}: {} bytes ({megabytes:.1} MB), static", binary.display(), content.len());
        ensure!(megabytes <= MEGABYTES_MAX, "the binary is larger than {MEGABYTES_MAX} MB");
        let version =
            output(Command::new(&binary).args(["version", "--full"])).context("version --full")?;
        ensure!(version.contains(&commit), "`version --full` lacks commit {commit}: {version}");
        if self.write {
            let mut section = Section::new("dist", std::env::args().skip(1), METHOD);
            let goal = Goal::AtMost(MEGABYTES_MAX);
            section.add(&Figure::new("binary size", megabytes, "MB", goal), Some("29.3 MB"));
            section.write()?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns the commit of the sources, with `-dirty` if they differ from it.
fn commit() -> Result<String> {
    let mut git = Command::new("git");
    git.current_dir(root()?).args(["describe", "--always", "--dirty", "--abbrev=8", "--exclude=*"]);
    // An archive of the sources has no history.
    Ok(output(&mut git).as_deref().map_or("unknown", str::trim).to_owned())
}

fn today() -> Result<String> {
    Ok(output(Command::new("date").args(["--utc", "+%F"])).context("date")?.trim().to_owned())
}

/// Runs the binary under both names in a directory that holds nothing else.
fn check_in_chroot(binary: &Path, root: &Path) -> Result<()> {
    if root.is_dir() {
        fs::remove_dir_all(root)?;
    }
    fs::create_dir_all(root)?;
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
    let mut chroot = Command::new("chroot");
    chroot.arg(root).args([&format!("/{name}"), "--version"]);
    chroot.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    let printed = output(&mut chroot).with_context(|| format!("{name} in the chroot"))?;
    let printed = printed.trim().to_owned();
    let version = env!("CARGO_PKG_VERSION");
    ensure!(printed.contains(version), "{name} --version printed {printed:?}, not {version}");
    Ok(printed)
}
