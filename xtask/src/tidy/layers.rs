//! Checks the allowed dependencies between crates on the resolved dependency graph.
//!
//! Pure crates must not link I/O libraries, because the simulator has to run them
//! deterministically.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

/// Crates for I/O or threads, which no pure crate may link.
const IMPURE: [&str; 8] =
    ["actix", "actix-rt", "actix-web", "bollard", "hyper", "mio", "rustix", "tokio"];

/// The layer of a workspace member, derived from its directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Layer<'a> {
    /// The protobuf generator, allowed only as a build dependency.
    Codegen,
    /// Shared test data, allowed only as a development dependency.
    Fixtures,
    Model,
    Wire,
    Endpoints,
    Manifest,
    Config,
    /// The messages between a daemon and its volume agent.
    AgentProtocol,
    /// The program in the agent's container, which alone links the restic format.
    Agent,
    /// The files of backup targets, for volumes and for the cluster's backup.
    Targets,
    /// The form of uploads, which the command line shares with the content store.
    Archive,
    /// The reader of new layers, which the command line shares with the node.
    Push,
    /// Certificates and the pinned CA, which the command line shares with the transport.
    Pki,
    /// Pings and channels of a session, which the command line shares with the node.
    Link,
    /// The page and the rules for browsers, which the command line shares with the API.
    Dashboard,
    /// The client for servers outside the cluster, which drivers share.
    Https,
    /// The exporter of spans, which the command line shares with the drivers and the API.
    Traces,
    KitCore,
    Kit,
    State,
    /// A pure actor: `actors/<name>/core`, or `actors/<name>` of an actor without a shell.
    Core(&'a str),
    Shell(&'a str),
    Api,
    Wiring,
    Simulator,
    /// Tests of the whole product, which link none of it.
    It,
    Lab,
    Probe,
    Xtask,
    Bench,
    /// The writer of docs/benchmarks.md.
    Report,
    /// The form of a release, which the command line verifies and `xtask` packs.
    Release,
    Version,
    Daemon,
    Cli,
    Root,
}

/// Pure actors that have no shell crate.
const ACTORS_WITHOUT_SHELL: [&str; 2] = ["scheduler", "why"];

impl<'a> Layer<'a> {
    fn of(directory: &'a str) -> Option<Self> {
        let parts: Vec<&str> = directory.split('/').filter(|part| !part.is_empty()).collect();
        Some(match parts.as_slice() {
            [] => Self::Root,
            ["src", "cli"] => Self::Cli,
            ["src", "daemon"] => Self::Daemon,
            ["src", "release"] => Self::Release,
            ["src", "version"] => Self::Version,
            ["actors", "pki"] => Self::Pki,
            ["actors", "dashboard"] => Self::Dashboard,
            ["actors", "https"] => Self::Https,
            ["actors", "traces"] => Self::Traces,
            ["proto", "agent"] => Self::AgentProtocol,
            ["proto", "codegen"] => Self::Codegen,
            ["proto", "config"] => Self::Config,
            ["proto", "model"] => Self::Model,
            ["proto", "wire"] => Self::Wire,
            ["proto", "endpoints"] => Self::Endpoints,
            ["proto", "manifest"] => Self::Manifest,
            ["actors", "kit", "core"] => Self::KitCore,
            ["actors", "content", "archive"] => Self::Archive,
            ["actors", "images", "push"] => Self::Push,
            ["actors", "sessions", "link"] => Self::Link,
            ["actors", "volumes", "agent"] => Self::Agent,
            ["actors", "volumes", "targets"] => Self::Targets,
            ["actors", "kit"] => Self::Kit,
            ["actors", "state"] => Self::State,
            ["actors", "wiring"] => Self::Wiring,
            ["actors", "api"] => Self::Api,
            ["actors", name, "core"] => Self::Core(name),
            ["actors", name] if ACTORS_WITHOUT_SHELL.contains(name) => Self::Core(name),
            ["actors", name] => Self::Shell(name),
            ["tests", "fixtures"] => Self::Fixtures,
            ["tests", "sim"] => Self::Simulator,
            ["tests", "it"] => Self::It,
            ["tests", "lab"] => Self::Lab,
            ["tests", "probe"] => Self::Probe,
            ["xtask"] => Self::Xtask,
            ["xtask", "bench"] => Self::Bench,
            ["xtask", "report"] => Self::Report,
            _ => return None,
        })
    }

    fn is_pure(self) -> bool {
        match self {
            Self::Model | Self::Wire | Self::Manifest | Self::KitCore | Self::State => true,
            Self::Endpoints | Self::Dashboard | Self::Core(_) | Self::Wiring => true,
            Self::AgentProtocol => true,
            Self::Https | Self::Traces | Self::Push | Self::Agent | Self::Targets => false,
            Self::Config | Self::Kit | Self::Shell(_) | Self::Api | Self::Pki => false,
            Self::Release | Self::Version | Self::Daemon | Self::Cli | Self::Root => false,
            Self::Archive | Self::Link | Self::Simulator | Self::It | Self::Lab | Self::Probe => {
                false
            }
            Self::Xtask | Self::Bench | Self::Report | Self::Codegen | Self::Fixtures => false,
        }
    }

    /// Returns true for the crates from which the daemon and the command line are built.
    fn is_product(self) -> bool {
        let is_shared =
            matches!(self, Self::Config | Self::Archive | Self::Link | Self::Pki | Self::Version);
        let is_library = matches!(self, Self::Kit | Self::Https | Self::Traces | Self::Push)
            || matches!(self, Self::Agent | Self::Targets);
        self.is_pure() || is_shared || is_library || matches!(self, Self::Shell(_) | Self::Api)
    }

    fn may_import(self, other: Self) -> bool {
        let shared = [Self::Model, Self::KitCore, Self::State];
        match self {
            Self::Model | Self::KitCore if other == Self::Model => self == Self::KitCore,
            Self::Model | Self::KitCore | Self::Lab | Self::Probe => false,
            Self::Codegen | Self::Report | Self::Release => false,
            Self::Fixtures => matches!(other, Self::Model | Self::State | Self::Manifest),
            Self::Wire | Self::Endpoints | Self::Manifest | Self::State => other == Self::Model,
            Self::Archive | Self::Version | Self::AgentProtocol => other == Self::Model,
            Self::Link | Self::Dashboard => matches!(other, Self::Model | Self::Endpoints),
            Self::Push => matches!(other, Self::Model | Self::Kit | Self::Archive),
            Self::Pki | Self::Https => matches!(other, Self::Model | Self::Kit),
            Self::Traces => matches!(other, Self::Model | Self::Kit | Self::Https),
            Self::Targets => {
                matches!(other, Self::Model | Self::Kit | Self::Https | Self::AgentProtocol)
            }
            Self::Agent => {
                matches!(other, Self::Model | Self::Kit | Self::Targets | Self::AgentProtocol)
            }
            Self::Config => matches!(other, Self::Model | Self::Manifest),
            Self::Kit => matches!(other, Self::Model | Self::KitCore),
            // An alert carries the sentence of `why`.
            Self::Core("notify") if other == Self::Core("why") => true,
            Self::Core(_) => shared.contains(&other),
            // It reads what the other drivers observe, and answers the API's questions with it.
            Self::Shell("inspect") => {
                other.is_pure() || matches!(other, Self::Shell(_) | Self::Kit)
            }
            // Membership creates a member's storage and transport, before there is a daemon around them.
            Self::Shell("membership") => {
                let is_used = matches!(
                    other,
                    Self::Shell("content" | "peers" | "raft") | Self::Kit | Self::Config
                );
                is_used || other.is_pure()
            }
            // A backup copies the content and the images, and a restore creates a member.
            Self::Shell("backup") => {
                let is_used =
                    matches!(other, Self::Shell("content" | "images" | "membership" | "raft"));
                is_used
                    || other.is_pure()
                    || matches!(other, Self::Kit | Self::Config | Self::Targets)
            }
            // A session joins a call of a peer to a container, whose image it may have to fetch.
            Self::Shell("sessions") => {
                let is_used = matches!(other, Self::Shell("images" | "peers" | "runtime"));
                is_used || matches!(other, Self::Model | Self::Endpoints | Self::Kit | Self::Link)
            }
            Self::Shell(name) => shared.contains(&other) || Self::driver_may_import(name, other),
            Self::Api => {
                let is_called =
                    matches!(other, Self::Shell("content" | "images" | "inspect" | "sessions"));
                // `plan` runs the scheduler on a copy of the state.
                let is_used = matches!(other, Self::Kit | Self::Manifest | Self::Core("scheduler"))
                    || matches!(other, Self::Archive | Self::Link);
                let is_shown = matches!(other, Self::Dashboard | Self::Core("why") | Self::Traces);
                let is_shared = shared.contains(&other) || other == Self::Endpoints;
                is_shared || is_called || is_used || is_shown
            }
            Self::Wiring | Self::Simulator => other.is_pure(),
            Self::It => other == Self::Lab,
            // Linking the product would delay every task by its build time.
            Self::Xtask => matches!(other, Self::It | Self::Lab | Self::Report | Self::Release),
            // These drivers are benchmarked without a daemon.
            Self::Bench => {
                let measured = ["firewall", "dns", "ingress"].map(Self::Shell);
                let common = matches!(other, Self::Kit | Self::Lab | Self::Report);
                other.is_pure() || common || measured.contains(&other)
            }
            Self::Daemon => other.is_product(),
            // `cargo xtask client` has the narrower rule for the client form.
            Self::Cli => other.is_product() || matches!(other, Self::Daemon | Self::Release),
            Self::Root => other == Self::Cli,
        }
    }

    fn driver_may_import(name: &str, other: Self) -> bool {
        match (name, other) {
            (_, Self::Core(core)) if core == name => true,
            (_, Self::Kit | Self::Wire | Self::Traces)
            // The transport has no core of its own and carries the messages of two others.
            | ("peers", Self::Core("raft" | "liveness") | Self::Pki)
            | ("content", Self::Shell("peers") | Self::Archive)
            // Images move between the engine and the content store.
            | ("images", Self::Shell("peers" | "content" | "runtime") | Self::Push)
            // An agent is a container, and the secrets of its target are content.
            | ("volumes", Self::Shell("peers" | "content" | "runtime"))
            | ("volumes", Self::AgentProtocol | Self::Targets)
            | ("acme" | "notify", Self::Https)
            // The channels are part of the configuration.
            | ("notify", Self::Config) => true,
            _ => false,
        }
    }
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

    pub(super) fn violations(&self) -> Vec<String> {
        self.members.iter().flat_map(|(id, directory)| self.check_member(id, directory)).collect()
    }

    fn check_member(&self, id: &str, directory: &str) -> Vec<String> {
        let Some(layer) = Layer::of(directory) else {
            return vec![format!("{directory}: no layer is defined for this directory")];
        };
        let mut violations = Vec::new();
        for linked in self.links.get(id).into_iter().flatten() {
            if let Some(other) = self.members.get(linked)
                && Layer::of(other).is_some_and(|other| !layer.may_import(other))
            {
                violations.push(format!("{directory}: must not depend on {other}"));
            }
        }
        if layer.is_pure() {
            let reached = self.reachable(id);
            let impure = reached.iter().filter(|name| IMPURE.contains(&name.as_str()));
            violations.extend(impure.map(|name| format!("{directory}: pure, but links {name}")));
        }
        violations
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
    kinds.is_none_or(|kinds| kinds.iter().any(|kind| kind.get("kind").is_none_or(Value::is_null)))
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
    fn cores_and_shells_keep_to_themselves() {
        let members = ["actors/raft", "actors/raft/core", "actors/dns", "actors/dns/core"];
        let good = [("actors/raft", "actors/raft/core", None)];
        assert!(workspace(&members, &good).is_empty());
        for bad in [
            ("actors/raft", "actors/dns"),
            ("actors/raft", "actors/dns/core"),
            ("actors/raft/core", "actors/dns/core"),
            ("actors/raft/core", "actors/raft"),
        ] {
            let expected = format!("{}: must not depend on {}", bad.0, bad.1);
            assert_eq!(workspace(&members, &[(bad.0, bad.1, None)]), [expected]);
        }
    }

    #[test]
    fn the_transport_carries_messages_of_the_raft_core_alone() {
        let members = ["actors/peers", "actors/raft", "actors/raft/core", "actors/dns/core"];
        assert!(workspace(&members, &[("actors/peers", "actors/raft/core", None)]).is_empty());
        for bad in ["actors/raft", "actors/dns/core"] {
            assert_eq!(workspace(&members, &[("actors/peers", bad, None)]).len(), 1, "{bad}");
        }
    }

    #[test]
    fn only_the_core_of_alerts_imports_another_and_none_imports_traces() {
        let members = ["actors/notify/core", "actors/dns/core", "actors/why", "actors/traces"];
        assert!(workspace(&members, &[("actors/notify/core", "actors/why", None)]).is_empty());
        for (from, to) in [
            ("actors/dns/core", "actors/why"),
            ("actors/notify/core", "actors/dns/core"),
            ("actors/notify/core", "actors/traces"),
        ] {
            assert_eq!(workspace(&members, &[(from, to, None)]).len(), 1, "{from} -> {to}");
        }
    }

    #[test]
    fn the_model_depends_on_nothing_of_ours() {
        let members = ["proto/model", "proto/wire", "actors/kit/core", "actors/state"];
        assert!(workspace(&members, &[("actors/state", "proto/model", None)]).is_empty());
        assert!(workspace(&members, &[("actors/kit/core", "proto/model", None)]).is_empty());
        assert_eq!(workspace(&members, &[("proto/model", "actors/kit/core", None)]).len(), 1);
        assert_eq!(workspace(&members, &[("actors/state", "proto/wire", None)]).len(), 1);
    }

    #[test]
    fn purity_is_checked_through_other_crates_but_not_through_test_helpers() {
        let members = ["actors/scheduler"];
        let through = [("actors/scheduler", "helper", None), ("helper", "tokio", None)];
        assert_eq!(workspace(&members, &through), ["actors/scheduler: pure, but links tokio"]);
        let in_tests = [("actors/scheduler", "tokio", Some("dev"))];
        assert!(workspace(&members, &in_tests).is_empty());
        let in_shell = [("actors/raft", "tokio", None)];
        assert!(workspace(&["actors/raft"], &in_shell).is_empty());
    }

    #[test]
    fn codegen_and_fixtures_are_never_linked() {
        let members = ["", "proto/wire", "proto/codegen", "tests/fixtures", "actors/state"];
        let allowed = [
            ("proto/wire", "proto/codegen", Some("build")),
            ("proto/wire", "raft-proto", None),
            ("raft-proto", "proto/codegen", Some("build")),
            ("proto/codegen", "rustix", None),
            ("actors/state", "tests/fixtures", Some("dev")),
            ("tests/fixtures", "actors/state", None),
        ];
        assert!(workspace(&members, &allowed).is_empty());
        for (from, to) in [
            ("proto/wire", "proto/codegen"),
            ("proto/codegen", "proto/wire"),
            ("tests/fixtures", "proto/wire"),
            ("", "tests/fixtures"),
        ] {
            assert_eq!(workspace(&members, &[(from, to, None)]).len(), 1, "{from} -> {to}");
        }
    }

    #[test]
    fn an_unknown_directory_is_a_violation() {
        assert_eq!(workspace(&["misc/tool"], &[]).len(), 1);
    }
}
