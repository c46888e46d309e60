//! Marks the writable binds whose targets have the name of a file with what the nodes have there.
//!
//! That decides whether a service stays on its node, and what its standby and backup have. The nodes
//! cannot be asked before the files have compiled. So a compilation without their answers tries two
//! readings, with and without data at these paths, and reports only what holds for both.

use super::mounts::MountDraft;
use crate::compile::decode::context::Context;
use crate::compile::deploy::service::Draft;
use crate::compile::{Input, Outcome};
use jaco_model::NodeName;
use jaco_model::data::holds_data;
use jaco_model::name::normalise_path;
use jaco_model::spec::BindContent;
use std::collections::BTreeMap;

/// The findings about the paths of [`jaco_model::spec::Mount::file_like_source`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostData {
    pub sources: BTreeMap<String, BindContent>,
    /// Those of `sources` whose services already have data on another node than the project's, each
    /// with that node. They cannot join the project's group before they are moved.
    pub apart: BTreeMap<String, NodeName>,
    /// True if the nodes have not been asked, so that there may be more.
    pub is_provisional: bool,
}

/// Marks the binds that have a finding, and lists in `cx` the sources that the nodes have to judge.
pub(crate) fn mark(cx: &mut Context, input: &Input<'_>, drafts: &mut [Draft]) {
    for spanned in drafts.iter_mut().flat_map(|draft| &mut draft.mounts) {
        let draft = &mut spanned.value;
        if let Some(source) = doubtful_source(draft) {
            cx.doubtful_sources.insert(source.to_owned());
            draft.mount.observe(&input.cluster.host_data.sources);
        }
    }
}

fn doubtful_source(draft: &MountDraft) -> Option<&str> {
    let source = draft.mount.file_like_source()?;
    // A template stands for a path of each replica, and those may differ in their type.
    if source.contains("{{") || !holds_data(&normalise_path(source)) {
        return None;
    }
    Some(source)
}

/// Returns what holds whether the sources that `unobserved` has no finding for are data or not.
pub(crate) fn with_both_readings(
    input: &Input<'_>,
    mut unobserved: Outcome,
    compile: fn(&Input<'_>) -> Outcome,
) -> Outcome {
    let known = &input.cluster.host_data.sources;
    if unobserved.doubtful_sources.iter().all(|source| known.contains_key(source)) {
        return unobserved;
    }
    let mut other = input.clone();
    for source in &unobserved.doubtful_sources {
        other.cluster.host_data.sources.entry(source.clone()).or_insert(BindContent::Data);
    }
    let as_data = compile(&other);
    if as_data.spec.is_none() {
        return unobserved;
    }
    if unobserved.spec.is_none() {
        return as_data;
    }
    unobserved.problems.warnings.retain(|warning| as_data.problems.warnings.contains(warning));
    unobserved
}
