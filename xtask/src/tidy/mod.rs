//! `cargo xtask tidy`: checks the project's rules that no compiler lint covers.

mod doc_comments;
mod layers;
mod logs;
mod manifests;
mod sources;
mod spawns;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use argh::FromArgs;

use crate::workspace::{metadata, root};

/// Check layering, manifests, source files, doc comments, log messages and spawns.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "tidy")]
pub(crate) struct Tidy {}

impl Tidy {
    pub(crate) fn run(self) -> Result<ExitCode> {
        check()?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Prints all violations and returns an error if there are any.
pub(crate) fn check() -> Result<()> {
    let root = root()?;
    let workspace = layers::Workspace::from_metadata(&metadata()?, root)?;
    let mut violations = workspace.violations();
    violations.extend(crate::client::violations()?);
    violations.extend(check_manifests(root, &workspace)?);
    for path in rust_files(root)? {
        let text = read(&path)?;
        let shown = path.strip_prefix(root).unwrap_or(&path).display().to_string();
        let checks = [sources::violations, doc_comments::violations, logs::violations];
        let mut found: Vec<_> = checks.into_iter().flat_map(|check| check(&text)).collect();
        if spawns::applies_to(&shown) {
            found.extend(spawns::violations(&text));
        }
        violations.extend(found.iter().map(|violation| format!("{shown}{violation}")));
    }
    for violation in &violations {
        println!("{violation}");
    }
    match violations.len() {
        0 => Ok(()),
        count => bail!("tidy: {count} violations"),
    }
}

fn check_manifests(root: &Path, workspace: &layers::Workspace) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    for directory in workspace.directories() {
        let path = root.join(directory).join("Cargo.toml");
        let found = manifests::member_violations(&read(&path)?);
        let shown = Path::new(directory).join("Cargo.toml");
        violations.extend(found.into_iter().map(|what| format!("{}: {what}", shown.display())));
    }
    let list = root.join("docs/dependencies.md");
    let reasons = read(&list).unwrap_or_default();
    violations.extend(manifests::unexplained(&read(&root.join("Cargo.toml"))?, &reasons));
    Ok(violations)
}

/// Lists all Rust files outside hidden and target directories.
fn rust_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| format!("{}", directory.display()))? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if entry.file_type()?.is_dir() {
            if name != "target" && !name.starts_with('.') {
                found.extend(rust_files(&entry.path())?);
            }
        } else if name.ends_with(".rs") {
            found.push(entry.path());
        }
    }
    found.sort();
    Ok(found)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("{}", path.display()))
}
