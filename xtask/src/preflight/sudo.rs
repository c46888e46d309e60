//! The command line that runs the current task again as root.
//!
//! A plain `sudo cargo` fails with rustup: sudo resets PATH, and rustup then looks for a toolchain
//! in root's home. So the line names the toolchain's own directory, which needs no rustup.

use std::env;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use jaco_lab::{output, quoted};

/// Returns the task with its arguments, as the user has typed it.
pub(super) fn task_line() -> String {
    let words = Vec::from_iter(env::args_os().skip(1).map(|word| shell_word(&word)));
    format!("cargo xtask {}", words.join(" "))
}

pub(super) fn same_task() -> Result<String> {
    let sysroot = output(Command::new("rustc").args(["--print", "sysroot"]))?;
    let toolchain = shell_word(Path::new(sysroot.trim()).join("bin").as_os_str());
    // Root builds apart, because its files in `target/debug` would fail the user's next build.
    let target = shell_word(crate::workspace::target_dir()?.join("root").as_os_str());
    let task = task_line();
    Ok(format!(
        r#"sudo env PATH={toolchain}:"$PATH":/usr/sbin:/sbin CARGO_TARGET_DIR={target} {task}"#
    ))
}

/// Quotes a word only if it must, so that the line stays easy to read.
fn shell_word(word: &OsStr) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:=".contains(letter);
    match word.to_str() {
        Some(text) if !text.is_empty() && text.chars().all(is_plain) => text.to_owned(),
        _ => quoted(word),
    }
}
