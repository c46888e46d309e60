//! Workspace paths and cargo commands.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Directory of the workspace.
pub(crate) fn root() -> Result<&'static Path> {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("xtask is not inside the workspace")
}

/// Returns the directory of one of the manual's examples, as an argument for `jaco`.
pub(crate) fn example(name: &str) -> Result<String> {
    let directory = root()?.join("docs/examples").join(name);
    ensure!(directory.is_dir(), "{} is not there", directory.display());
    Ok(directory.to_str().context("the path of the examples is not UTF-8")?.to_owned())
}

/// A cargo command in the workspace, with the toolchain that runs this task.
pub(crate) fn cargo<'a>(args: impl IntoIterator<Item = &'a str>) -> Result<Command> {
    let mut command = jaco_lab::cargo();
    command.current_dir(root()?).args(args);
    Ok(command)
}

/// Returns true in continuous integration, where a check that cannot run is a failure.
pub(crate) fn is_ci() -> bool {
    std::env::var_os("CI").is_some()
}

/// Prints the name of a step and runs its command, which must succeed.
pub(crate) fn step(name: &str, command: &mut Command) -> Result<()> {
    println!("==> {name}");
    let status = command.status().with_context(|| format!("cannot start {name}"))?;
    ensure!(status.success(), "{name} failed: {status}");
    Ok(())
}

/// The output of build tools and generators, and the manual with its examples.
const SKIPPED_DIRECTORIES: [&str; 4] = ["target", "node_modules", "generated", "docs"];

/// Lists the source files with these extensions, outside hidden directories.
pub(crate) fn source_files(directory: &Path, extensions: &[&str]) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| format!("{}", directory.display()))? {
        let entry = entry?;
        let (name, path) = (entry.file_name(), entry.path());
        let name = name.to_string_lossy();
        if entry.file_type()?.is_dir() {
            if !SKIPPED_DIRECTORIES.contains(&&*name) && !name.starts_with('.') {
                found.extend(source_files(&path, extensions)?);
            }
        } else if path.extension().is_some_and(|own| extensions.iter().any(|wanted| own == *wanted))
        {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Creates a directory, or empties an existing one.
pub(crate) fn empty_directory(directory: &Path) -> Result<()> {
    let emptied = if directory.is_dir() { fs::remove_dir_all(directory) } else { Ok(()) };
    emptied.and_then(|()| fs::create_dir_all(directory)).context(directory.display().to_string())
}

/// Converts a child's exit status to an exit code. A signal counts as failure.
pub(crate) fn exit_code(status: ExitStatus) -> ExitCode {
    match status.code().and_then(|code| u8::try_from(code).ok()) {
        Some(code) => ExitCode::from(code),
        None => ExitCode::FAILURE,
    }
}

/// Returns the output of `cargo metadata`, with resolved dependencies.
pub(crate) fn metadata() -> Result<Value> {
    // Some libraries link others only on platforms that JACO does not have, such as WebAssembly.
    metadata_with(&[
        "--filter-platform=x86_64-unknown-linux-gnu",
        "--filter-platform=aarch64-unknown-linux-gnu",
        "--filter-platform=x86_64-apple-darwin",
        "--filter-platform=aarch64-apple-darwin",
    ])
}

/// Like [`metadata`], without resolving or downloading any dependency.
pub(crate) fn metadata_of_members() -> Result<Value> {
    metadata_with(&["--no-deps"])
}

fn metadata_with(flags: &[&str]) -> Result<Value> {
    let output = cargo(["metadata", "--format-version=1"])?
        .args(flags)
        .stderr(std::process::Stdio::inherit())
        .output()
        .context("cannot start cargo metadata")?;
    ensure!(output.status.success(), "cargo metadata: {}", output.status);
    serde_json::from_slice(&output.stdout).context("output of cargo metadata")
}

pub(crate) fn target_dir() -> Result<PathBuf> {
    directory_in_metadata("target_directory")
}

/// Returns the directory of the compiled libraries and tests, by default the [`target_dir`].
pub(crate) fn build_dir() -> Result<PathBuf> {
    directory_in_metadata("build_directory")
}

fn directory_in_metadata(key: &str) -> Result<PathBuf> {
    let metadata = metadata_of_members()?;
    Ok(metadata[key].as_str().with_context(|| format!("cargo metadata has no {key}"))?.into())
}
