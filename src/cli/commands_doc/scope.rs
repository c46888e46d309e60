//! Derives the scopes of a command from the access rules of the endpoints that it calls.

use super::notes::{self, Notes};
use crate::connect::access::Command;
use jaco_endpoints::{Access, Endpoint, Visit, visit_all};
use jaco_model::access::TokenScope;
use jaco_model::prose;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const THIS_HOST: &str =
    "No token: the command acts on this host, and refuses the global flags for servers and tokens.";

/// The class and the subject of each endpoint, by its name.
#[derive(Default)]
pub(super) struct Rules(BTreeMap<&'static str, (Access, &'static str)>);

impl<E: Endpoint> Visit<E> for Rules {
    fn visit(&mut self) {
        let name = std::any::type_name::<E>().rsplit("::").next().unwrap();
        self.0.insert(name, (E::ROUTE.access, E::SUBJECT));
    }
}

impl Rules {
    pub(super) fn new() -> Rules {
        let mut rules = Rules::default();
        visit_all(&mut rules);
        rules
    }

    /// Returns the sentences of a page on the rights that its command needs.
    pub(super) fn describe(&self, notes: &Notes) -> Vec<String> {
        let name = &notes.command;
        let calls = notes.calls.as_ref().unwrap_or_else(|| panic!("{name} lacks `calls:`"));
        let first = match calls.as_slice() {
            _ if Command(name.clone()).is_on_this_host() => THIS_HOST.to_owned(),
            [] => "None.".to_owned(),
            calls => format!("{}.", self.scopes(calls)),
        };
        let further = notes.further_calls.iter();
        let further = further.map(|(case, calls)| format!("For {case}: {}.", self.scopes(calls)));
        [first].into_iter().chain(further).chain(notes.needs.iter().cloned()).collect()
    }

    /// Lists the scopes that may make all of these calls.
    fn scopes(&self, calls: &[String]) -> String {
        use TokenScope::{Admin, Deploy, DeployOne, Read};
        let rule = |name: &String| self.0.get(name.as_str()).unwrap_or_else(|| panic!("{name}?"));
        let rules: Vec<_> = calls.iter().map(rule).collect();
        let is_on = |wanted: &str| rules.iter().any(|(_, subject)| *subject == wanted);
        let admitted = [Read, DeployOne("NAME".into()), Deploy, Admin]
            .into_iter()
            .filter(|scope| rules.iter().all(|(access, _)| access.admits(scope)));
        let names: Vec<String> = admitted.map(|scope| format!("`{scope}`")).collect();
        if names.is_empty() {
            return "No token: the command works only over SSH, or on a node".to_owned();
        }
        let listed = prose::alternatives(names);
        if is_on("Object") {
            format!("`admin`; with `--deployment`, {listed}")
        } else if is_on("Token") {
            format!("`admin`; for the token in use, {listed}")
        } else {
            listed
        }
    }
}

#[test]
fn scopes_follow_the_class_and_the_subject() {
    let scopes =
        |calls: &str| Rules::new().scopes(&Vec::from_iter(calls.split(' ').map(Into::into)));
    assert_eq!(scopes("GetStatus"), "`read`, `deploy:NAME`, `deploy` or `admin`");
    assert_eq!(scopes("Wait Apply"), "`deploy:NAME`, `deploy` or `admin`");
    assert_eq!(scopes("AddChunk PushImage"), "`deploy` or `admin`");
    assert_eq!(scopes("ListNodes DrainNode"), "`admin`");
    assert_eq!(
        scopes("RemoveSecret"),
        "`admin`; with `--deployment`, `deploy:NAME`, `deploy` or `admin`"
    );
}

/// Keeps the notes in step with the code: a verb cannot gain or lose a guarded call unnoticed.
#[test]
fn the_notes_list_the_guarded_calls_of_the_code() {
    let mut code = String::new();
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    read_sources(package, &mut code);
    read_sources(&package.join("../host"), &mut code);
    let all = notes::all();
    let listed: BTreeSet<&str> =
        all.iter().flat_map(Notes::endpoints).map(|name| &**name).collect();
    for (name, (access, subject)) in Rules::new().0 {
        let is_called = code.contains(&format!("{name} {{"));
        // Every upload is followed by a call that needs at least the same scope.
        let is_guarded = !access.admits(&TokenScope::Read) && subject != "Upload";
        if listed.contains(name) {
            assert!(is_called, "the notes list {name}, which no command calls");
        } else {
            assert!(!(is_called && is_guarded), "add {name} to a `calls:` of the notes");
        }
    }
}

fn read_sources(directory: &Path, code: &mut String) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            read_sources(&path, code);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            code.push_str(&std::fs::read_to_string(path).unwrap());
        }
    }
}
