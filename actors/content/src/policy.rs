//! The decisions of the content store, as pure functions of the replicated state.

use jaco_model::entity::{Keyring, NodeStatus};
use jaco_model::spec::FileSource;
use jaco_model::{ContentId, NodeId};
use jaco_state::State;
use std::collections::BTreeSet;
use std::time::Duration;

/// Nodes that keep each project file and image. Five voters survive the loss of two.
const COPIES: usize = 3;
/// The disk use in percent from which garbage goes early.
const DISK_HIGH: u64 = 85;

/// The members that are up.
pub(crate) fn live_nodes(state: &State) -> impl Iterator<Item = &NodeId> {
    state.nodes.values().filter(|node| node.status != NodeStatus::Down).map(|node| &node.id)
}

/// The members in the order in which they keep one content. This is rendezvous hashing: a join or a
/// loss moves only that node's share, and locations need not be recorded.
pub(crate) fn ranking<'a>(state: &'a State, id: &ContentId) -> Vec<&'a NodeId> {
    let mut nodes: Vec<_> =
        live_nodes(state).filter(|node| state.nodes[*node].leaving.is_none()).collect();
    nodes.sort_by_cached_key(|node| *blake3::hash(format!("{id}/{node}").as_bytes()).as_bytes());
    nodes
}

/// The content that a node has to keep. Every node keeps the secrets, configs and credentials: they
/// are small, and often exist nowhere else.
pub(crate) fn assigned_content<'a>(state: &'a State, me: &NodeId) -> Vec<&'a ContentId> {
    let files = state.revisions.values().flat_map(|record| record.spec.files());
    let mounted = files.filter(|it| matches!(it.source, FileSource::Object(_)));
    let everywhere: BTreeSet<_> = mounted
        .map(|it| &it.content)
        .chain(state.objects.values().map(|it| &it.content))
        .chain(state.credentials.values().map(|it| &it.content))
        .collect();
    let is_mine = |id: &&ContentId| {
        everywhere.contains(id) || ranking(state, id).into_iter().take(COPIES).any(|it| it == me)
    };
    state.live_content().into_iter().filter(is_mine).collect()
}

/// The age from which unused content is removed. It is never zero, because an upload is unused until
/// its apply is committed.
pub(crate) fn garbage_age(disk_percent: u64) -> Duration {
    Duration::from_secs(if disk_percent >= DISK_HIGH { 3_600 } else { 7 * 86_400 })
}

/// The members whose entry in the keyring has the data keys.
pub(crate) fn key_holders(state: &State) -> impl Iterator<Item = &NodeId> {
    let entries = state.keyring().into_iter().flat_map(|keyring| &keyring.members);
    entries
        .filter(|(node, it)| it.wrapped.is_some() && state.nodes.contains_key(*node))
        .map(|(node, _)| node)
}

/// The next thing that a member does for the keyring.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyStep {
    Enrol,
    /// The cluster has never had keys.
    Generate,
    /// A node that knows the keys was removed.
    Rotate,
    /// A member waits for the keys.
    Share,
}

pub(crate) fn key_step(
    state: &State,
    keyring: &Keyring,
    me: &NodeId,
    public_key: &str,
) -> Option<KeyStep> {
    let members = &keyring.members;
    let has_keys = |node: &&NodeId| members.get(*node).is_some_and(|it| it.wrapped.is_some());
    if members.get(me).is_none_or(|own| own.public_key != public_key) {
        Some(KeyStep::Enrol)
    } else if keyring.generation == 0 {
        Some(KeyStep::Generate)
    } else if live_nodes(state).find(has_keys) != Some(me) {
        // One member acts for all.
        None
    } else if members.keys().any(|node| !state.nodes.contains_key(node)) {
        Some(KeyStep::Rotate)
    } else {
        members.values().any(|it| it.wrapped.is_none()).then_some(KeyStep::Share)
    }
}
