//! `cargo xtask dist`: builds the static release binary and checks that it runs without libraries.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_lab::{Artifact, build_binary, ensure_tools};
use xtask_report::{Figure, Goal, Section};

use crate::elf;
use crate::phases::now;
use crate::workspace::target_dir;

const METHOD: &str = "The binary is statically linked and stripped. The build time is the wall \
    time of cargo, which reuses any artifacts in the target directory.";

/// The two names under which the binary is called.
const NAMES: [&str; 2] = ["jaco", "jacod"];

/// Build the static release binary into target/dist and check that it runs in an empty chroot.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "dist")]
pub(crate) struct Dist {
    /// record the size and build time in docs/benchmarks.md
    #[argh(switch)]
    write: bool,
}

impl Dist {
    pub(crate) fn run(self) -> Result<ExitCode> {
        ensure_tools()?;
        println!("==> build the release binary");
        let built = Artifact { package: "jaco", is_static: true, is_release: true };
        let is_clean = !target_dir()?.join(jaco_lab::STATIC_TARGET).join("release").is_dir();
        let start = now();
        let built = build_binary(built)?;
        let minutes = start.elapsed().as_secs_f64() / 60.0;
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
        println!("built in {minutes:.1} minutes");
        if self.write {
            let mut section = Section::new("dist", std::env::args().skip(1), METHOD);
            section.add(
                &Figure::new("binary size", megabytes, "MB", Goal::AtMost(25.0)),
                Some("29.3 MB"),
            );
            // Only a clean build is comparable with the goal.
            if is_clean {
                section.add(
                    &Figure::new("clean build", minutes, "min", Goal::AtMost(8.0)),
                    Some("13 min"),
                );
            } else {
                section.add(
                    &Figure::new("build with cached artifacts", minutes, "min", Goal::None),
                    None,
                );
            }
            section.write()?;
        }
        Ok(ExitCode::SUCCESS)
    }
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
    let output = Command::new("chroot")
        .arg(root)
        .args([&format!("/{name}"), "--version"])
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .output()
        .context("cannot start chroot")?;
    let printed = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{name} in the chroot: {}: {errors}", output.status);
    let version = env!("CARGO_PKG_VERSION");
    ensure!(printed.contains(version), "{name} --version printed {printed:?}, not {version}");
    Ok(printed)
}
