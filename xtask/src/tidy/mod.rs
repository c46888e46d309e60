//! `cargo xtask tidy`: checks the project's rules that no compiler lint covers.

mod assertions;
mod details;
mod doc_comments;
mod folders;
mod layers;
mod links;
mod logs;
mod lookups;
mod manifests;
mod pauses;
mod plain;
mod postgres;
mod readers;
mod sources;
mod spawns;

use std::fs;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use argh::FromArgs;

use crate::workspace::{metadata, root, source_files};

/// Check layering, manifests, folders, files, plain code, doc comments, log messages, spawns and links.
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
    let manifest = read(&root.join("Cargo.toml"))?;
    let mut violations = workspace.violations();
    violations.extend(crate::client::violations()?);
    violations.extend(crate::test::violations()?);
    violations.extend(check_manifests(root, &manifest, &workspace)?);
    violations.extend(workspace.misplaced_reports());
    violations.extend(lookups::violations(root)?);
    violations.extend(check_links(root)?);
    violations.extend(folders::violations(root, &source_files(root, &folders::EXTENSIONS)?));
    for path in source_files(root, &["rs", "js", "css", "py"])? {
        let text = read(&path)?;
        let shown = path.strip_prefix(root).unwrap_or(&path).display().to_string();
        let is_rust = path.extension().is_some_and(|extension| extension == "rs");
        let mut found = if is_rust { check_rust(&shown, &text) } else { sources::in_script(&text) };
        if let Some(package) = workspace.package_of(Path::new(&shown)) {
            found.extend(assertions::violation(package, &text, &manifest));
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

fn check_rust(path: &str, text: &str) -> Vec<String> {
    let checks = [sources::violations, doc_comments::violations, logs::violations];
    let mut found: Vec<_> = checks.into_iter().flat_map(|check| check(text)).collect();
    found.extend(pauses::violation(path, text));
    if details::applies_to(path) {
        found.extend(details::violations(text));
    }
    if plain::applies_to(path) {
        found.extend(plain::violations(text));
    }
    if postgres::applies_to(path) {
        found.extend(postgres::violations(text));
    }
    if readers::applies_to(path) {
        found.extend(readers::violations(text));
    }
    if spawns::applies_to(path) {
        found.extend(spawns::violations(text));
    }
    found
}

fn check_manifests(
    root: &Path,
    manifest: &str,
    workspace: &layers::Workspace,
) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    for directory in workspace.directories() {
        let path = root.join(directory).join("Cargo.toml");
        let found = manifests::member_violations(&read(&path)?);
        let shown = Path::new(directory).join("Cargo.toml");
        violations.extend(found.into_iter().map(|what| format!("{}: {what}", shown.display())));
    }
    let list = root.join("docs/dependencies.md");
    let reasons = read(&list).unwrap_or_default();
    violations.extend(manifests::unexplained(manifest, &reasons));
    violations.extend(manifests::optimised_wildcards(manifest));
    Ok(violations)
}

fn check_links(root: &Path) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    let mut pages = source_files(root, &["md"])?;
    pages.extend(source_files(&root.join("docs"), &["md"])?);
    for path in pages {
        let shown = path.strip_prefix(root).unwrap_or(&path).display();
        let found = links::violations(&path, &read(&path)?);
        violations.extend(found.iter().map(|violation| format!("{shown}{violation}")));
    }
    Ok(violations)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("{}", path.display()))
}
