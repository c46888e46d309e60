//! Checks that pure crates link no I/O, because the simulator has to run them deterministically.
//! Also checks that `actors/lib` links no actor, and that few crates link the reports.
//!
//! A crate's path says whether it is pure. The other rule of layers, that the client form links no
//! daemon, is in `client.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

/// Crates for I/O or threads, which no pure crate may link.
const IMPURE: [&str; 8] =
    ["actix", "actix-rt", "actix-web", "bollard", "hyper", "mio", "rustix", "tokio"];

/// The crates that may link `jaco-reports`. An edit of a report rebuilds them and all above them.
const REPORT_READERS: [&str; 5] =
    ["jaco-api", "jaco-api-core", "jaco-daemon", "jaco-sim", "jaco-why"];

/// Returns true for each `core` and for the crates in `proto`, except the two that read files.
fn is_pure(directory: &str) -> bool {
    if matches!(directory, "proto/codegen" | "proto/config") {
        return false;
    }
    directory.starts_with("proto/") || directory.ends_with("/core")
}

fn is_library(directory: &str) -> bool {
    directory.starts_with("actors/lib/")
}

/// The members of the workspace and the graph of everything they link.
#[derive(Debug)]
pub(super) struct Workspace {
    /// Package id and directory relative to the root, for each member.
    members: BTreeMap<String, String>,
    /// Package id to package name.
    names: BTreeMap<String, String>,
    /// Package id to the ids it links, without build and development dependencies.
    links: BTreeMap<String, BTreeSet<String>>,
}

impl Workspace {
    pub(super) fn from_metadata(metadata: &Value, root: &Path) -> Result<Self> {
        let mut names = BTreeMap::new();
        let mut directories = BTreeMap::new();
        for package in list(metadata, "packages")? {
            let id = text(package, "id")?;
            names.insert(id.clone(), text(package, "name")?);
            let manifest = text(package, "manifest_path")?;
            if let Some(directory) = Path::new(&manifest).parent()
                && let Ok(relative) = directory.strip_prefix(root)
            {
                directories.insert(id, relative.display().to_string());
            }
        }
        let members: BTreeSet<&str> =
            list(metadata, "workspace_members")?.iter().filter_map(Value::as_str).collect();
        directories.retain(|id, _| members.contains(id.as_str()));
        let resolve = metadata.get("resolve").context("metadata has no resolve graph")?;
        let mut links = BTreeMap::new();
        for node in list(resolve, "nodes")? {
            let linked: Result<BTreeSet<String>> = list(node, "deps")?
                .iter()
                .filter(|dependency| is_linked(dependency))
                .map(|dependency| text(dependency, "pkg"))
                .collect();
            links.insert(text(node, "id")?, linked?);
        }
        Ok(Self { members: directories, names, links })
    }

    /// Directories of all members, relative to the root.
    pub(super) fn directories(&self) -> impl Iterator<Item = &str> {
        self.members.values().map(String::as_str)
    }

    /// Returns the name of the innermost member that has this file, relative to the root.
    pub(super) fn package_of(&self, file: &Path) -> Option<&str> {
        let around = self.members.iter().filter(|(_, directory)| file.starts_with(directory));
        let (id, _) = around.max_by_key(|(_, directory)| directory.len())?;
        self.names.get(id).map(String::as_str)
    }

    pub(super) fn violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for (id, directory) in &self.members {
            violations.extend(self.check_library(id, directory));
            violations.extend(self.check_purity(id, directory));
        }
        violations
    }

    /// Reports each member that links the reports and is not one of their readers.
    pub(super) fn misplaced_reports(&self) -> Vec<String> {
        let name_of = |id: &String| self.names.get(id).map_or("", String::as_str);
        let mut violations = Vec::new();
        for (id, directory) in &self.members {
            let mut linked = self.links.get(id).into_iter().flatten().map(name_of);
            if linked.any(|name| name == "jaco-reports") && !REPORT_READERS.contains(&name_of(id)) {
                violations.push(format!("{directory}: links jaco-reports; use jaco-queries"));
            }
        }
        violations
    }

    /// Of our crates, a library may link only other libraries and those in `proto`.
    fn check_library(&self, id: &str, directory: &str) -> Vec<String> {
        if !is_library(directory) {
            return Vec::new();
        }
        let reachable = self.reachable(id);
        let mut violations = Vec::new();
        for (other_id, other) in &self.members {
            let is_reached = self.names.get(other_id).is_some_and(|name| reachable.contains(name));
            let is_below = is_library(other) || other.starts_with("proto/");
            if is_reached && !is_below {
                violations.push(format!("{directory}: below the actors, but links {other}"));
            }
        }
        violations
    }

    fn check_purity(&self, id: &str, directory: &str) -> Vec<String> {
        if !is_pure(directory) {
            return Vec::new();
        }
        // Our other crates can do I/O with the standard library alone.
        let linked = self.links.get(id).into_iter().flatten();
        let ours = linked.filter_map(|linked| self.members.get(linked));
        let mut impure: Vec<String> = ours.filter(|other| !is_pure(other)).cloned().collect();

        let reachable = self.reachable(id).into_iter();
        impure.extend(reachable.filter(|name| IMPURE.contains(&name.as_str())));
        impure.iter().map(|name| format!("{directory}: pure, but links {name}")).collect()
    }

    /// Names of all packages that a package links, directly or not.
    fn reachable(&self, id: &str) -> BTreeSet<String> {
        let mut seen = BTreeSet::new();
        let mut waiting = vec![id];
        while let Some(id) = waiting.pop() {
            for linked in self.links.get(id).into_iter().flatten() {
                if seen.insert(linked) {
                    waiting.push(linked);
                }
            }
        }
        seen.into_iter().filter_map(|id| self.names.get(id).cloned()).collect()
    }
}

/// Returns false for build and development dependencies.
fn is_linked(dependency: &Value) -> bool {
    let kinds = dependency.get("dep_kinds").and_then(Value::as_array);
    kinds.is_none_or(|kinds| kinds.iter().any(|kind| kind["kind"].is_null()))
}

fn list<'v>(value: &'v Value, name: &str) -> Result<&'v Vec<Value>> {
    value.get(name).and_then(Value::as_array).with_context(|| format!("metadata without {name}"))
}

fn text(value: &Value, name: &str) -> Result<String> {
    let found = value.get(name).and_then(Value::as_str);
    Ok(found.with_context(|| format!("metadata without {name}"))?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns the violations of a workspace with these members and `(from, to, kind)`
    /// dependencies.
    fn workspace(members: &[&str], edges: &[(&str, &str, Option<&str>)]) -> Vec<String> {
        let ids: BTreeSet<&str> =
            members.iter().copied().chain(edges.iter().flat_map(|(a, b, _)| [*a, *b])).collect();
        let packages: Vec<Value> = ids
            .iter()
            .map(|id| {
                let root = if members.contains(id) { "/w" } else { "/elsewhere" };
                json!({ "id": id, "name": id, "manifest_path": format!("{root}/{id}/Cargo.toml") })
            })
            .collect();
        let nodes: Vec<Value> = ids
            .iter()
            .map(|id| {
                let own = edges.iter().filter(|(from, ..)| from == id);
                let deps =
                    own.map(|(_, to, kind)| json!({ "pkg": to, "dep_kinds": [{ "kind": kind }] }));
                json!({ "id": id, "deps": deps.collect::<Vec<_>>() })
            })
            .collect();
        let metadata = json!({
            "packages": packages,
            "workspace_members": members,
            "resolve": { "nodes": nodes },
        });
        Workspace::from_metadata(&metadata, Path::new("/w")).unwrap().violations()
    }

    #[test]
    fn a_pure_crate_links_only_pure_crates_of_ours() {
        let core = "actors/network/dns/core";
        let driver = "actors/network/dns";
        let members = [core, driver, "proto/model", "proto/config"];
        let allowed = [(driver, core, None), (core, "proto/model", None)];
        assert!(workspace(&members, &allowed).is_empty());
        for (from, to) in [(core, driver), (core, "proto/config"), ("proto/model", driver)] {
            let expected = format!("{from}: pure, but links {to}");
            assert_eq!(workspace(&members, &[(from, to, None)]), [expected]);
        }
    }

    #[test]
    fn a_library_links_no_actor() {
        let library = "actors/lib/git";
        let actor = "actors/control/follow";
        let members = [library, actor, "actors/lib/kit", "proto/config"];
        let allowed = [
            (actor, library, None),
            (library, "actors/lib/kit", None),
            (library, "proto/config", None),
            (library, actor, Some("dev")),
        ];
        assert!(workspace(&members, &allowed).is_empty());

        let expected = [format!("{library}: below the actors, but links {actor}")];
        assert_eq!(workspace(&members, &[(library, actor, None)]), expected);
        let indirect = [(library, "proto/config", None), ("proto/config", actor, None)];
        assert_eq!(workspace(&members, &indirect), expected);
    }

    #[test]
    fn purity_is_checked_through_other_crates() {
        let core = "actors/control/scheduler/core";
        let edges = [(core, "helper", None), ("helper", "tokio", None)];
        assert_eq!(workspace(&[core], &edges), [format!("{core}: pure, but links tokio")]);
    }

    #[test]
    fn drivers_tests_and_build_scripts_may_do_io() {
        let members = ["actors/control/raft", "proto/wire", "proto/codegen"];
        let edges = [
            ("actors/control/raft", "tokio", None),
            ("proto/wire", "tokio", Some("dev")),
            ("proto/wire", "proto/codegen", Some("build")),
            ("proto/codegen", "rustix", None),
        ];
        assert!(workspace(&members, &edges).is_empty());
    }
}
