//! Combines one or more compose files into one tree: interpolation, `include`, `extends`, merging.

use super::extends::extend;
use super::include::include;
use super::interpolate::Variables;
use super::merge::{drop_resets, merge};
use super::paths::{for_each_entry, rewrite};
use super::session::Session;
use crate::node::{Entry, Node, Position, Value};
use crate::problem::{Problem, Reason};
use std::path::{Path, PathBuf};

/// The base directories and variables for loading a group of files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadBase<'s> {
    /// Base of the relative paths in these files.
    pub(crate) directory: &'s Path,
    /// Base of the relative paths in the result.
    pub(crate) target: &'s Path,
    pub(crate) variables: &'s Variables,
}

/// Reads and merges `files`, which are referenced by `field`. Returns `None` if a file cannot be
/// read or parsed; other errors are only recorded.
pub(crate) fn load_compose(
    session: &mut Session<'_>,
    files: &[(PathBuf, Position)],
    field: &str,
    load_base: &LoadBase<'_>,
    chain: &mut Vec<PathBuf>,
) -> Option<Node> {
    let mut result: Option<Node> = None;
    let mut is_complete = true;
    for (path, at) in files {
        let LoadBase { directory, target, variables } = *load_base;
        let root = read_compose(session, path, *at, field, directory, target, variables);
        let Some(mut root) = root else {
            // Continue, so that errors in the other files are reported too.
            is_complete = false;
            continue;
        };
        include(session, &mut root, load_base, chain);
        extend(session, &mut root, path, target, variables);
        result = Some(match result {
            Some(base) => merge(base, root, &mut Vec::new(), &session.merge_tags),
            None => root,
        });
    }
    if !is_complete {
        return None;
    }
    let mut result = result?;
    drop_resets(&mut result, &session.merge_tags);
    Some(result)
}

/// Reads one compose file, interpolates its variables and rebases its relative paths.
pub(crate) fn read_compose(
    session: &mut Session<'_>,
    path: &Path,
    at: Position,
    field: &str,
    directory: &Path,
    target: &Path,
    variables: &Variables,
) -> Option<Node> {
    let mut root = session.document(path, at, field)?;
    if root.is_null() {
        root.value = Value::Map(Vec::new());
    }
    if !matches!(root.value, Value::Map(_)) {
        let message = format!("a compose file must be a map, got {}", root.kind());
        session.error(Problem::invalid(root.at, "", Reason::Type, message));
        return None;
    }
    for_each_entry(&mut root, "services", |service| normalise_scalars(session, service));
    // `x-jaco.environment` names the files that define the variables, so it is not interpolated.
    session.interpolate(&mut root, variables, "x-jaco.environment");
    rewrite(session, &mut root, directory, target);
    Some(root)
}

/// Lower-cases unquoted booleans in `environment` and `labels`, as docker compose does. Numbers
/// keep their spelling, because `UMASK: 022` never means 18.
fn normalise_scalars(session: &mut Session<'_>, service: &mut Entry) {
    for field in ["environment", "labels"] {
        for_each_entry(&mut service.value, field, |entry| {
            let Value::Scalar { text, plain: true } = &mut entry.value.value else { return };
            let is_number = text.starts_with(|c: char| c.is_ascii_digit())
                && (text.replace('_', "").parse::<f64>().is_ok() || text.starts_with("0x"));
            let is_shortest = text.parse::<f64>().is_ok_and(|number| number.to_string() == *text)
                || text.parse::<u64>().is_ok_and(|number| number.to_string() == *text);
            if matches!(text.as_str(), "True" | "TRUE" | "False" | "FALSE") {
                text.make_ascii_lowercase();
            } else if is_number && !is_shortest {
                let path = format!("services.{}.{field}.{}", service.key, entry.key);
                let message = "passed as written, while docker compose rewrites such a number \
                               (022 as 18, 1.10 as 1.1); put the value you mean in quotes";
                session.warn(Problem::invalid(entry.value.at, path, Reason::Type, message));
            }
        });
    }
}
