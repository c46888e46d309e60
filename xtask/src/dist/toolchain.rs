//! The compilers and C library for a processor, on an amd64 machine.
//!
//! For arm64 they are the machine's if rustup has that target. Otherwise they are Debian's, which
//! are unpacked once and run in their own root directory.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use jaco_lab::{
    BuildPaths, Profile, build_static, ensure_programs, output, release_command,
    unpack_packages_into,
};
use jaco_release::Processor;

use super::namespace;
use crate::workspace::{cargo, root, step, target_dir};

const ARM64_GCC: &str = "aarch64-linux-gnu-gcc";

/// The linker and C library for arm64, and the Debian packages that have them.
const ARM64_PROGRAMS: [(&str, &str); 2] = [
    (ARM64_GCC, "gcc-aarch64-linux-gnu"),
    ("/usr/aarch64-linux-gnu/lib/libc.a", "libc6-dev-arm64-cross"),
];

/// A Debian suite whose Rust is new enough.
const SUITE: &str = "forky";

/// The means to build for one processor.
#[derive(Debug)]
pub(super) struct Toolchain {
    pub(super) processor: Processor,
    /// The unpacked Debian, unless the machine's programs are used.
    debian: Option<PathBuf>,
}

impl Toolchain {
    /// Finds the toolchain, and downloads what it lacks.
    pub(super) fn of(processor: Processor) -> Result<Self> {
        let mut toolchain = Self { processor, debian: None };
        if processor == Processor::Arm64 {
            let args = ["--print", "target-libdir", "--target", &toolchain.target()];
            if Path::new(&toolchain.output("rustc", &args)?).is_dir() {
                ensure_programs(&ARM64_PROGRAMS)?;
            } else {
                toolchain.debian = Some(unpack_debian()?);
            }
        }
        Ok(toolchain)
    }

    /// Returns Rust's name of the target.
    pub(super) fn target(&self) -> String {
        format!("{}-unknown-linux-gnu", self.processor.machine())
    }

    /// Builds the static release of `jaco`, with variables for the compiler, and returns its path.
    pub(super) fn build(&self, env: &[(&str, &str)]) -> Result<PathBuf> {
        if self.processor == Processor::Amd64 {
            return build_static("jaco", Profile::Dist, env);
        }
        // With its own directory, this build does not wait for the lock of the other one.
        let (target, directory) = (self.target(), target_dir()?.join("cross"));
        let mut build = release_command(&target)?;
        if self.debian.is_some() {
            output(&mut cargo(["fetch", "--locked", "--target", &target])?)
                .context("cargo fetch")?;
            let mut inside = self.command("cargo")?;
            // No path of the machine is visible there, so none needs to be replaced.
            inside.args(build.get_args()).arg("--offline");
            inside.env("RUSTFLAGS", "-C target-feature=+crt-static");
            build = inside;
        }
        build.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", ARM64_GCC);
        step(
            "build for arm64",
            build.env("CARGO_TARGET_DIR", &directory).envs(env.iter().copied()),
        )?;
        Ok(directory.join(target).join("dist/jaco"))
    }

    pub(super) fn gcc(&self) -> &'static str {
        match self.processor {
            Processor::Amd64 => "gcc",
            Processor::Arm64 => ARM64_GCC,
        }
    }

    /// Returns the copyright file of the Debian package of a C library, such as `libc6-dev`.
    pub(super) fn copyright(&self, package: &str) -> PathBuf {
        let suffix = if self.processor == Processor::Arm64 { "-arm64-cross" } else { "" };
        let root = self.debian.as_deref().unwrap_or(Path::new("/"));
        root.join(format!("usr/share/doc/{package}{suffix}/copyright"))
    }

    /// Returns the file with the notices of the standard library and of the crates in it.
    pub(super) fn rust_copyright(&self) -> Result<PathBuf> {
        Ok(match &self.debian {
            Some(root) => root.join("usr/share/doc/libstd-rust-dev/copyright"),
            None => Path::new(&self.output("rustc", &["--print", "sysroot"])?)
                .join("share/doc/rust/COPYRIGHT-library.html"),
        })
    }

    /// Runs one of the toolchain's programs and returns its trimmed output.
    pub(super) fn output(&self, program: &str, args: &[&str]) -> Result<String> {
        let printed = output(self.command(program)?.args(args)).context(program.to_owned())?;
        Ok(printed.trim().to_owned())
    }

    fn command(&self, program: &str) -> Result<Command> {
        let Some(debian) = &self.debian else { return Ok(Command::new(program)) };
        let mut command = namespace::unshare()?;
        command.args(["--mount", "sh", "-c", include_str!("cross.sh"), "cross.sh"]);
        command.arg(debian).arg(root()?).arg(BuildPaths::find()?.registry());
        command.arg(target_dir()?.join("cross")).arg(program);
        Ok(command)
    }
}

/// Returns a root directory with Debian's compilers for arm64, unpacking it on first use.
fn unpack_debian() -> Result<PathBuf> {
    namespace::check_support()
        .context("run `rustup target add aarch64-unknown-linux-gnu`, or pass --arch amd64")?;
    let [(_, gcc), (_, libc)] = ARM64_PROGRAMS;
    let directory = target_dir()?.join("debian/rust-arm64");
    unpack_packages_into(&directory, SUITE, &["cargo", "libstd-rust-dev:arm64", gcc, libc])?;
    Ok(directory)
}
