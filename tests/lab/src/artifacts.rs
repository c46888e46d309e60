//! The binaries that a lab runs: where they are, and how they are built.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// The target of static binaries. It is named even on such a machine: without an explicit target
/// the static flag would also hit procedural macros, which cannot be static.
pub const STATIC_TARGET: &str = "x86_64-unknown-linux-gnu";

/// What is to be built.
#[derive(Debug, Clone, Copy)]
pub struct Artifact<'a> {
    /// The package, whose binary has the same name.
    pub package: &'a str,
    /// Whether it is linked statically.
    pub is_static: bool,
    /// Whether it is optimised.
    pub is_release: bool,
}

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// A cargo command with the toolchain that runs this program.
///
/// `cargo run` names the running package in the environment, and build scripts of dependencies (that
/// of `ring`) run again wherever it is named differently, with all that depends on them.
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

/// The probe: from `JACO_TEST_PROBE`, which `cargo xtask test` sets, or built now.
///
/// # Errors
/// When it cannot be built.
pub fn probe_binary() -> Result<PathBuf> {
    if let Some(path) = env::var_os("JACO_TEST_PROBE") {
        return Ok(path.into());
    }
    build_binary(Artifact { package: "jaco-probe", is_static: true, is_release: false })
}

/// Builds a binary of this workspace with cargo and returns its path.
///
/// # Errors
/// When cargo fails; its messages have gone to stderr.
pub fn build_binary(artifact: Artifact<'_>) -> Result<PathBuf> {
    build_in(Path::new(WORKSPACE), None, artifact)
}

/// Builds `jaco` together with the tests of the workspace and returns its path. Built alone, it would have
/// other features in some dependencies, and all that uses those would be compiled twice.
///
/// # Errors
/// As [`build_binary`].
pub fn build_jaco_and_tests() -> Result<PathBuf> {
    run_build(build_command(Path::new(WORKSPACE)).args(["--workspace", "--tests"]), "jaco")
}

fn build_command(workspace: &Path) -> Command {
    let mut command = cargo();
    command.current_dir(workspace).stderr(Stdio::inherit());
    command.args(["build", "--quiet", "--message-format=json-render-diagnostics"]);
    command
}

fn run_build(command: &mut Command, binary: &str) -> Result<PathBuf> {
    let output = command.args(["--bin", binary]).output().context("cannot start cargo")?;
    ensure!(output.status.success(), "cargo build of {binary}: {}", output.status);
    executable(&String::from_utf8_lossy(&output.stdout), binary)
        .with_context(|| format!("cargo named no binary of {binary}"))
}

/// Builds a binary in another checkout, with another place for what is built.
pub(crate) fn build_in(
    workspace: &Path,
    target: Option<&Path>,
    artifact: Artifact<'_>,
) -> Result<PathBuf> {
    let mut command = build_command(workspace);
    command.args(["--package", artifact.package]);
    if let Some(target) = target {
        command.env("CARGO_TARGET_DIR", target);
        // Link-time optimisation as in this workspace: else not one package could be shared.
        command.env("CARGO_PROFILE_DEV_LTO", "off").env("CARGO_PROFILE_DEV_DEBUG", "0");
    }
    if artifact.is_release {
        command.arg("--release");
    }
    if artifact.is_static {
        command.args(["--target", STATIC_TARGET]);
        command.env_remove("CARGO_ENCODED_RUSTFLAGS").env("RUSTFLAGS", static_flags());
    }
    run_build(&mut command, artifact.package)
}

/// Compiler flags of a static binary, after those that the caller's environment asks for.
#[must_use]
pub fn static_flags() -> String {
    let given = env::var("RUSTFLAGS").unwrap_or_default();
    format!("{given} -C target-feature=+crt-static").trim_start().to_owned()
}

/// The last executable in cargo's messages: dependencies come first.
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
    fn the_executable_is_found_in_cargos_messages() {
        let messages = "{\"reason\":\"compiler-artifact\",\"executable\":null}\n\
                        {\"reason\":\"compiler-artifact\",\"executable\":\"/t/probe\"}\n\
                        {\"reason\":\"build-finished\",\"success\":true}\n";
        assert_eq!(executable(messages, "probe"), Some("/t/probe".into()));
        assert_eq!(executable(messages, "jaco"), None);
    }
}
