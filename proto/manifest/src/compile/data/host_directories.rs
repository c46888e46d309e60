//! Tells directories from files among the writable binds whose targets have the name of a file.
//!
//! The difference decides whether a service stays on its node, and what its standby and backup
//! have. Only the nodes know it, and they cannot be asked before the files have compiled. So a
//! compilation without their answers tries both readings, and reports only what holds for both.

use super::mounts::MountDraft;
use crate::compile::decode::context::Context;
use crate::compile::deploy::service::Draft;
use crate::compile::{Input, Outcome, PathKind};
use jaco_model::NodeName;
use jaco_model::data::holds_data;
use jaco_model::name::normalise_path;
use std::collections::{BTreeMap, BTreeSet};

/// The directories among the sources of [`jaco_model::spec::Mount::file_like_source`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostDirectories {
    pub sources: BTreeSet<String>,
    /// Those of `sources` that are already written on another node than the project's data, each
    /// with that node. Their services cannot join the project's group before they are moved.
    pub apart: BTreeMap<String, NodeName>,
    /// True if the nodes have not been asked, so that there may be more.
    pub is_provisional: bool,
}

/// Marks the binds of directories, and lists in `cx` the sources that the nodes have to judge.
pub(crate) fn mark(cx: &mut Context, input: &Input<'_>, drafts: &mut [Draft]) {
    for spanned in drafts.iter_mut().flat_map(|draft| &mut draft.mounts) {
        let draft = &mut spanned.value;
        if let Some(source) = doubtful_source(input, draft) {
            cx.doubtful_sources.insert(source.to_owned());
            draft.mount.mark_directory(&input.cluster.host_directories.sources);
        }
    }
}

fn doubtful_source<'a>(input: &Input<'_>, draft: &'a MountDraft) -> Option<&'a str> {
    let source = draft.mount.file_like_source()?;
    // A template stands for a path of each replica, and those may differ in their type.
    if source.contains("{{") || !holds_data(&normalise_path(source)) {
        return None;
    }
    // The caller has already looked at its own files, unless a node has its own of that name.
    let is_known_file = input.cluster.directory.is_some()
        && !input.cluster.host_directories.sources.contains(source)
        && draft
            .project_path
            .as_ref()
            .zip(input.path_kind)
            .is_some_and(|(path, kind_of)| matches!(kind_of(path), PathKind::File(_)));
    if is_known_file { None } else { Some(source) }
}

/// Returns what holds whether the doubtful sources of `as_files` are files or directories.
pub(crate) fn with_both_readings(
    input: &Input<'_>,
    mut as_files: Outcome,
    compile: fn(&Input<'_>) -> Outcome,
) -> Outcome {
    if as_files.doubtful_sources.is_subset(&input.cluster.host_directories.sources) {
        return as_files;
    }
    let mut other = input.clone();
    other.cluster.host_directories.sources.extend(as_files.doubtful_sources.iter().cloned());
    let as_directories = compile(&other);
    if as_directories.spec.is_none() {
        return as_files;
    }
    if as_files.spec.is_none() {
        return as_directories;
    }
    as_files.problems.warnings.retain(|warning| as_directories.problems.warnings.contains(warning));
    as_files
}
