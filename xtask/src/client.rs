//! `cargo xtask client`: the client form, which is `jaco` without the daemon (ADR 0047).

use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_lab::DevBuild;

use crate::workspace::{cargo, step, target_dir};

const MACOS: &str = "aarch64-apple-darwin";

/// The crates that the client form must not link. Every other crate of the daemon links one of them.
const HOST_CRATES: [&str; 10] = [
    "actix-web",
    "bollard",
    "gotatun",
    "jaco-state",
    "netlink-sys",
    "nix",
    "raft",
    "redb",
    "rtnetlink",
    "wireguard-control",
];

/// Build and test the form of jaco that has no daemon.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "client")]
pub(crate) struct Client {
    /// only type-check it for macOS; needs clang and Rust's library for aarch64-apple-darwin
    #[argh(switch)]
    macos: bool,
}

impl Client {
    pub(crate) fn run(self) -> Result<ExitCode> {
        if self.macos { check_for_macos() } else { test(DevBuild::Plain) }
            .map(|()| ExitCode::SUCCESS)
    }
}

/// Builds the client form and runs `tests/client`. Selecting the whole workspace
/// keeps the features of all dependencies, so only `main.rs` is compiled again.
pub(crate) fn test(build: DevBuild) -> Result<()> {
    let mut command =
        build.cargo(&["test", "--workspace", "--no-default-features", "--test", "client"])?;
    step("test the client form", &mut command)?;
    // Puts the full form back in the place that both share.
    build.program("jaco").map(drop)
}

/// Nothing is linked, so Apple's SDK is not needed, and `ring` compiles its C without system headers.
fn check_for_macos() -> Result<()> {
    // The only header that it still includes. Clang defines its macros itself.
    let headers = target_dir()?.join("macos-headers");
    std::fs::create_dir_all(&headers)?;
    std::fs::write(headers.join("TargetConditionals.h"), "")?;
    let mut command = cargo(["check", "--locked", "--package", "jaco", "--target", MACOS])?;
    command.env("CC_aarch64_apple_darwin", "clang").env("AR_aarch64_apple_darwin", "ar");
    command.env("CFLAGS_aarch64_apple_darwin", "-ffreestanding -DRING_CORE_NOSTDLIBINC");
    step("check the client form for macOS", command.env("C_INCLUDE_PATH", headers))
}

/// Returns a line for each crate of the daemon that the client form links, here or on macOS.
pub(crate) fn violations() -> Result<Vec<String>> {
    let mut violations = Vec::new();
    for selection in [&["--no-default-features"][..], &["--target", MACOS]] {
        let mut command = cargo(["tree", "--package=jaco", "--edges=normal", "--prefix=none"])?;
        let output = command.args(selection).output().context("cannot start cargo tree")?;
        ensure!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));
        let found = host_crates(&String::from_utf8_lossy(&output.stdout));
        let form = selection.join(" ");
        violations.extend(found.iter().map(|name| format!("jaco {form}: must not link {name}")));
    }
    Ok(violations)
}

fn host_crates(tree: &str) -> Vec<&'static str> {
    // With `resolver.feature-unification`, the trees of the other members follow after empty lines.
    let own = || tree.lines().take_while(|line| !line.is_empty());
    let is_linked = |name: &&str| own().any(|line| line.split(' ').next() == Some(name));
    HOST_CRATES.into_iter().filter(is_linked).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_crates_are_found_by_their_whole_name() {
        let tree = "jaco v0.6.0 (/w)\nactix v0.13.5\nraft v0.7.0\nraft v0.7.0 (*)\nnixie v1.0.0\n\nnix v1\n";
        assert_eq!(host_crates(tree), ["raft"]);
    }
}
