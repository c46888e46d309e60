//! The rules of `cargo xtask tidy` that keep each test in exactly one suite.

use std::path::Path;

use anyhow::Result;
use jaco_it::list;
use jaco_lab::Release;
use serde_json::Value;

use super::areas::AREAS;
use super::changed;
use super::selection::{Filter, SLOW_LIST, Scope, Selection, slow_tests};
use super::suites::DEFAULT_LABS;
use super::targets::Target;
use crate::workspace::{metadata_of_members, root};

pub(crate) fn violations() -> Result<Vec<String>> {
    let targets = Target::all()?;
    let slow = slow_tests()?;
    let shared = || targets.iter().filter(|target| target.own_suite().is_none());
    let mut violations = crates_outside_cargo_test(&metadata_of_members()?, root()?)?;
    for name in &slow {
        violations.extend(unclear_name(SLOW_LIST, name, shared()));
    }
    for name in DEFAULT_LABS {
        violations.extend(unclear_name("DEFAULT_LABS", name, shared()));
    }
    for name in AREAS.iter().flat_map(|area| area.labs) {
        violations.extend(unclear_name("AREAS", name, &targets));
    }
    violations.extend(changed::unused_paths()?);
    violations.extend(misplaced_releases(&targets, &slow)?);
    Ok(violations)
}

/// CI must run the last release, and the README's command none.
fn misplaced_releases(targets: &[Target], slow: &[String]) -> Result<Vec<String>> {
    let releases_of = |scope| {
        Selection::new(targets, slow, scope, &Filter::default()).map(|tests| tests.releases())
    };
    let mut violations = Vec::new();
    for release in releases_of(Scope::Default)? {
        violations.push(format!("the default suite would build {}", release.version));
    }
    if !releases_of(Scope::Extended)?.contains(&Release::LAST) {
        violations.push(format!("the extended suite has no test of {}", Release::LAST.version));
    }
    Ok(violations)
}

/// Reports each crate of the product that is no default member.
fn crates_outside_cargo_test(metadata: &Value, root: &Path) -> Result<Vec<String>> {
    let default_members = list(&metadata["workspace_default_members"])?;
    let mut violations = Vec::new();
    for package in list(&metadata["packages"])? {
        let manifest = Path::new(package["manifest_path"].as_str().unwrap_or_default());
        let is_tool = ["tests", "xtask"].iter().any(|top| manifest.starts_with(root.join(top)));
        if !is_tool && !default_members.contains(&package["id"]) {
            violations.push(format!("Cargo.toml: add {} to default-members", package["name"]));
        }
    }
    Ok(violations)
}

/// A name in a list stands for each test whose name contains it.
fn unclear_name<'a>(
    list: &str,
    name: &str,
    targets: impl IntoIterator<Item = &'a Target>,
) -> Option<String> {
    let tests = targets.into_iter().flat_map(|target| &target.tests);
    let n_matches = tests.filter(|test| test.name.contains(name)).count();
    if n_matches == 1 {
        return None;
    }
    Some(format!("{list}: {name} matches {n_matches} tests instead of one"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::targets::Kind;

    #[test]
    fn a_slow_name_must_match_exactly_one_test() {
        let targets = [Target::sample("sim", Kind::Test, "sim", &["seeds", "more_seeds"])];
        assert_eq!(unclear_name(SLOW_LIST, "more_seeds", &targets), None);
        assert!(unclear_name(SLOW_LIST, "seeds", &targets).unwrap().contains("matches 2 tests"));
        assert!(unclear_name(SLOW_LIST, "helper", &targets).unwrap().contains("matches 0 tests"));
    }

    #[test]
    fn each_crate_of_the_product_is_a_default_member() {
        let packages = ["actors/old", "actors/new", "tests/lab"].map(|name| {
            let manifest = format!("/jaco/{name}/Cargo.toml");
            serde_json::json!({ "id": name, "name": name, "manifest_path": manifest })
        });
        let metadata = serde_json::json!({ "packages": packages, "workspace_default_members": ["actors/old"] });
        assert_eq!(
            crates_outside_cargo_test(&metadata, Path::new("/jaco")).unwrap(),
            [r#"Cargo.toml: add "actors/new" to default-members"#]
        );
    }
}
