//! Builds the static binaries, and those of other checkouts. `dev_build` has the others.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::binaries::build_paths::BuildPaths;

/// Target of static binaries. It is passed even when it equals the host, because otherwise
/// `crt-static` would also apply to procedural macros, which cannot be static.
pub const STATIC_TARGET: &str = "x86_64-unknown-linux-gnu";

/// An optimised profile of the root manifest.
#[derive(Debug, Clone, Copy)]
pub enum Profile {
    /// Quick to build.
    Release,
    /// For packages and published figures.
    Dist,
}

impl Profile {
    fn flag(self) -> &'static str {
        match self {
            Profile::Release => "--profile=release",
            Profile::Dist => "--profile=dist",
        }
    }
}

pub(crate) const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Returns a cargo command for the current toolchain.
///
/// Removes the package variables that `cargo run` sets. The build script of `ring` reruns whenever
/// they change, which would rebuild all its dependents.
#[must_use]
pub fn cargo() -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in env::vars_os() {
        let is_of = |prefix| name.as_encoded_bytes().starts_with(prefix);
        if is_of(b"CARGO_PKG_") || is_of(b"CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    command
}

/// Returns the probe binary: `JACO_TEST_PROBE` (set by `cargo xtask test`), or a fresh build.
pub fn probe_binary() -> Result<PathBuf> {
    // A second run of cargo would count in the time of a benchmark.
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    if let Some(path) = BUILT.get() {
        return Ok(path.clone());
    }
    if let Some(path) = env::var_os("JACO_TEST_PROBE") {
        return Ok(path.into());
    }
    let mut command = build_command(Path::new(WORKSPACE), "jaco-probe");
    command.args(["--target", STATIC_TARGET]);
    command.env_remove("CARGO_ENCODED_RUSTFLAGS").env("RUSTFLAGS", static_flags());
    let path = run_build(&mut command, "jaco-probe")?;
    Ok(BUILT.get_or_init(|| path).clone())
}

/// Builds the static binary of a package, with variables for the compiler, and returns its path.
pub fn build_static(package: &str, profile: Profile, env: &[(&str, &str)]) -> Result<PathBuf> {
    let mut command = build_command(Path::new(WORKSPACE), package);
    command.args([profile.flag(), "--target", STATIC_TARGET]).envs(env.iter().copied());
    command.env("CARGO_ENCODED_RUSTFLAGS", release_flags(&size_flags(glibc_version()))?);
    run_build(&mut command, package)
}

/// Returns the command that builds the static release of `jaco` for another processor.
pub fn release_command(target: &str) -> Result<Command> {
    let mut command = build_command(Path::new(WORKSPACE), "jaco");
    command.args([Profile::Dist.flag(), "--target", target]);
    command.env("CARGO_ENCODED_RUSTFLAGS", release_flags("")?);
    Ok(command)
}

/// Builds `jaco` of another checkout into the given target directory.
pub(crate) fn build_in(workspace: &Path, target: &Path) -> Result<PathBuf> {
    let mut command = build_command(workspace, "jaco");
    command.env("CARGO_TARGET_DIR", target).env("CARGO_INCREMENTAL", "0");
    // The early releases have profiles that take longer to build.
    command.env("CARGO_PROFILE_DEV_LTO", "false").env("CARGO_PROFILE_DEV_DEBUG", "0");
    command.env("CARGO_PROFILE_DEV_CODEGEN_UNITS", "1");
    run_build(&mut command, "jaco")
}

fn build_command(workspace: &Path, package: &str) -> Command {
    let mut command = cargo();
    command.current_dir(workspace).args(["build", "--package", package, "--bin", package]);
    command
}

/// Runs a build and returns the path of `binary`. Progress and diagnostics go to stderr.
pub(crate) fn run_build(command: &mut Command, binary: &str) -> Result<PathBuf> {
    command.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
    let output = command.output().context("cannot start cargo")?;
    ensure!(output.status.success(), "cargo build of {binary}: {}", output.status);
    executable(&String::from_utf8_lossy(&output.stdout), binary)
        .with_context(|| format!("cargo named no binary of {binary}"))
}

/// Returns the flags of a static release in cargo's encoded form, which allows spaces in paths.
fn release_flags(extra: &str) -> Result<String> {
    let words = static_flags() + extra;
    let flags = words.split_whitespace().map(str::to_owned).chain(BuildPaths::find()?.flags());
    Ok(flags.collect::<Vec<_>>().join("\x1f"))
}

/// Returns the caller's `RUSTFLAGS` plus the flags for static linking.
fn static_flags() -> String {
    let given = env::var("RUSTFLAGS").unwrap_or_default();
    format!("{given} -C target-feature=+crt-static").trim_start().to_owned()
}

/// Returns the compiler flags that make a static release smaller.
fn size_flags(glibc: Option<(u32, u32)>) -> String {
    // The linker merges generic functions that several crates have compiled to the same code.
    let mut flags = " -C link-arg=-Wl,--icf=all".to_owned();
    // Only functions that a panic can pass through need a table for unwinding.
    flags += " -C force-unwind-tables=no";
    // With full RELRO, rustc calls other crates through a table, which a static binary does not
    // need. The linker still makes all relocated data read-only.
    flags += " -C relro-level=partial -C link-arg=-Wl,-z,now";
    // A static binary relocates itself, and older versions of glibc ignore packed relocations.
    if glibc >= Some((2, 36)) {
        flags += " -C link-arg=-Wl,-z,pack-relative-relocs";
    }
    flags
}

fn glibc_version() -> Option<(u32, u32)> {
    let output = Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let mut numbers = text.trim().strip_prefix("glibc ")?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Finds the executable called `name` in cargo's JSON messages.
fn executable(messages: &str, name: &str) -> Option<PathBuf> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut paths =
        messages.filter_map(|message| Some(PathBuf::from(message.get("executable")?.as_str()?)));
    paths.find(|path| path.ends_with(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relocations_are_packed_only_if_glibc_reads_them() {
        let packs = |glibc| size_flags(glibc).contains("pack-relative-relocs");
        assert_eq!([None, Some((2, 35)), Some((2, 36))].map(packs), [false, false, true]);
        assert!(glibc_version() >= Some((2, 17)));
    }

    #[test]
    fn the_executable_is_found_in_cargos_messages() {
        let messages = "{\"reason\":\"compiler-artifact\",\"executable\":null}\n\
                        {\"reason\":\"compiler-artifact\",\"executable\":\"/t/probe\"}\n\
                        {\"reason\":\"build-finished\",\"success\":true}\n";
        assert_eq!(executable(messages, "probe"), Some("/t/probe".into()));
        assert_eq!(executable(messages, "jaco"), None);
    }
}
