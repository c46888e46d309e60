//! Resolves `include`, which imports the resources of other compose files.

use super::compose::{LoadBase, load_compose};
use super::files::resolve;
use super::merge::merge;
use super::paths::take;
use super::session::Session;
use super::variables::{default_env_file, read_env_files};
use crate::node::{Entry, Node, Position, Value};
use crate::problem::{Problem, Reason};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The sections that are imported. All other keys of an included file are dropped.
const SECTIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];
/// Maximum nesting depth of `include`.
const MAX_CHAIN: usize = 16;

/// Merges the files that `root` includes into it. `chain` holds the files being read, for cycle
/// detection.
pub(crate) fn include(
    session: &mut Session<'_>,
    root: &mut Node,
    load_base: &LoadBase<'_>,
    chain: &mut Vec<PathBuf>,
) {
    let Some(entry) = take(root, "include") else {
        return;
    };
    let items = match entry.value.value {
        Value::List(items) => items,
        Value::Null => return,
        Value::Scalar { .. } | Value::Map(_) => {
            let message = "expected a list of compose files";
            session.error(Problem::invalid(entry.value.at, "include", Reason::Type, message));
            return;
        }
    };
    for (index, item) in items.iter().enumerate() {
        let field = format!("include[{index}]");
        if let Some(included) = load_included(session, item, &field, load_base, chain) {
            import(session, root, included);
        }
    }
}

fn load_included(
    session: &mut Session<'_>,
    item: &Node,
    field: &str,
    load_base: &LoadBase<'_>,
    chain: &mut Vec<PathBuf>,
) -> Option<Node> {
    if !session.check_keys(item, field, &["path", "project_directory", "env_file"]) {
        return None;
    }
    let paths = files(session, item.get("path").unwrap_or(item), field)?;
    let (first, _) = paths.first()?;
    let directory = match item.get("project_directory") {
        Some(node) => {
            files(session, node, &format!("{field}.project_directory"))?.into_iter().next()
        }
        None => None,
    };
    let directory = match directory {
        Some((directory, _)) => directory,
        None => first.parent()?.to_owned(),
    };
    let env_field = format!("{field}.env_file");
    let env_files = match item.get("env_file") {
        Some(node) => files(session, node, &env_field)?,
        None => default_env_file(session, &directory),
    };
    let variables = read_env_files(session, &env_files, &env_field, load_base.variables)?;
    for (path, at) in &paths {
        if chain.contains(path) {
            let shown = session.display(path);
            session.reject(*at, field, format!("{shown} includes itself"));
            return None;
        }
    }
    if chain.len() + paths.len() > MAX_CHAIN {
        let message = format!("includes are nested more than {MAX_CHAIN} levels deep");
        session.error(Problem::invalid(item.at, field, Reason::Range, message));
        return None;
    }
    let load_base =
        LoadBase { directory: &directory, target: load_base.target, variables: &variables };
    let depth = chain.len();
    chain.extend(paths.iter().map(|(path, _)| path.clone()));
    let result = load_compose(session, &paths, field, &load_base, chain);
    chain.truncate(depth);
    result
}

/// Decodes one or more paths and resolves them relative to the file that contains them.
pub(crate) fn files(
    session: &mut Session<'_>,
    node: &Node,
    field: &str,
) -> Option<Vec<(PathBuf, Position)>> {
    let items = match &node.value {
        Value::List(items) => items.as_slice(),
        Value::Null | Value::Scalar { .. } | Value::Map(_) => std::slice::from_ref(node),
    };
    let mut paths = Vec::new();
    for item in items {
        let Value::Scalar { text, .. } = &item.value else {
            let message = format!("expected a path, found {}", item.kind());
            session.error(Problem::invalid(item.at, field, Reason::Type, message));
            return None;
        };
        session.check_resolvable(text, item.at, field)?;
        let directory = session.directory_of(item.at.file);
        paths.push((resolve(&directory, Path::new(text)), item.at));
    }
    Some(paths)
}

/// Adds the resources of an included document. Values of the including file take precedence.
fn import(session: &mut Session<'_>, root: &mut Node, mut included: Node) {
    if let Some(extension) = included.entry("x-jaco") {
        let message = "x-jaco of an included file has no effect";
        let at = extension.key_at;
        session.warn(Problem::invalid(at, "x-jaco", Reason::Unsupported, message));
    }
    for section in SECTIONS {
        let Some(Entry { key_at, value, .. }) = take(&mut included, section) else {
            continue;
        };
        let Value::Map(entries) = value.value else {
            continue;
        };
        let Value::Map(sections) = &mut root.value else {
            continue;
        };
        let slot = match sections.iter().position(|entry| entry.key == section) {
            Some(slot) => slot,
            None => {
                let value = Node { value: Value::Map(Vec::new()), at: value.at };
                sections.push(Entry { key: section.to_owned(), key_at, value });
                sections.len() - 1
            }
        };
        if let Some(slot) = sections.get_mut(slot) {
            if slot.value.is_null() {
                slot.value.value = Value::Map(Vec::new());
            }
            if let Value::Map(own) = &mut slot.value.value {
                add(session, own, entries, section);
            }
        }
    }
}

fn add(session: &mut Session<'_>, own: &mut Vec<Entry>, entries: Vec<Entry>, section: &str) {
    let index: BTreeMap<String, usize> =
        own.iter().enumerate().map(|(at, entry)| (entry.key.clone(), at)).collect();
    for entry in entries {
        match index.get(&entry.key).and_then(|at| own.get_mut(*at)) {
            None => own.push(entry),
            Some(earlier) if earlier.value.same(&entry.value) => {}
            Some(earlier) => {
                let mut path = vec![section.to_owned(), entry.key];
                earlier.value =
                    merge(entry.value, earlier.value.clone(), &mut path, &session.merge_tags);
            }
        }
    }
}
