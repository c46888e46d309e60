//! The compilers and C library for a processor, on an amd64 machine.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_lab::{Profile, build_static, ensure_programs, output, release_command};
use jaco_release::Processor;

use crate::workspace::{step, target_dir};

const ARM64_GCC: &str = "aarch64-linux-gnu-gcc";

/// The linker and C library for arm64, and the Debian packages that have them.
const ARM64_PROGRAMS: [(&str, &str); 2] = [
    (ARM64_GCC, "gcc-aarch64-linux-gnu"),
    ("/usr/aarch64-linux-gnu/lib/libc.a", "libc6-dev-arm64-cross"),
];

/// The means to build for one processor.
#[derive(Debug)]
pub(super) struct Toolchain {
    pub(super) processor: Processor,
}

impl Toolchain {
    /// Finds the toolchain, and installs the Debian packages that it lacks.
    pub(super) fn of(processor: Processor) -> Result<Self> {
        let toolchain = Self { processor };
        if processor == Processor::Arm64 {
            let target = toolchain.target();
            let libraries =
                ask_compiler("rustc", &["--print", "target-libdir", "--target", &target])?;
            ensure!(
                Path::new(&libraries).is_dir(),
                "Rust lacks its libraries for arm64; run `rustup target add {target}`, or pass \
                 --arch amd64"
            );
            ensure_programs(&ARM64_PROGRAMS)?;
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
        PathBuf::from(format!("/usr/share/doc/{package}{suffix}/copyright"))
    }
}

/// Returns the file with the notices of the standard library and of the crates in it.
pub(super) fn rust_copyright() -> Result<PathBuf> {
    let sysroot = ask_compiler("rustc", &["--print", "sysroot"])?;
    Ok(Path::new(&sysroot).join("share/doc/rust/COPYRIGHT-library.html"))
}

/// Runs a compiler and returns its trimmed output.
pub(super) fn ask_compiler(program: &str, args: &[&str]) -> Result<String> {
    let printed = output(Command::new(program).args(args)).context(program.to_owned())?;
    Ok(printed.trim().to_owned())
}
