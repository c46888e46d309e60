//! The decisions of the content store, as pure functions of the replicated state.

use jaco_model::entity::{Keyring, NodeStatus};
use jaco_model::spec::FileSource;
use jaco_model::{ContentId, NodeId};
use jaco_queries::{content_of_every_node, is_data_key_exposed, live_content};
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
    let mounted = files.filter(|file| matches!(file.source, FileSource::Object(_)));
    let everywhere: BTreeSet<_> =
        mounted.map(|file| &file.content).chain(content_of_every_node(state)).collect();
    let is_mine = |id: &&ContentId| {
        everywhere.contains(id)
            || ranking(state, id).into_iter().take(COPIES).any(|node| node == me)
    };
    live_content(state).into_iter().filter(is_mine).collect()
}

/// The age from which unused content is removed. It is never zero, because an upload is unused until
/// its apply is committed.
pub(crate) fn garbage_age(disk_percent: u64) -> Duration {
    Duration::from_secs(if disk_percent >= DISK_HIGH { 3_600 } else { 7 * 86_400 })
}

/// The time for which content stays after its release, so that a transfer of it can end.
pub(crate) fn release_delay(disk_percent: u64) -> Duration {
    Duration::from_secs(if disk_percent >= DISK_HIGH { 30 } else { 3_600 })
}

/// Returns the pause after a pass of upkeep, which a change of its inputs ends early.
pub(crate) fn pause(has_succeeded: bool) -> Duration {
    Duration::from_secs(if has_succeeded { 600 } else { 5 })
}

/// Returns true if the inputs of [`key_step`] are unchanged.
pub(crate) fn same_members(a: &State, b: &State) -> bool {
    a.nodes.ptr_eq(&b.nodes) && a.keyrings.ptr_eq(&b.keyrings) && a.rekeys.ptr_eq(&b.rekeys)
}

/// Returns true if the inputs of [`assigned_content`] are unchanged.
pub(crate) fn same_assignments(a: &State, b: &State) -> bool {
    same_members(a, b)
        && a.revisions.ptr_eq(&b.revisions)
        && a.objects.ptr_eq(&b.objects)
        && a.retired_deployments.ptr_eq(&b.retired_deployments)
        && a.images.ptr_eq(&b.images)
        && a.credentials.ptr_eq(&b.credentials)
        && a.backup_targets.ptr_eq(&b.backup_targets)
        && a.secret_settings.ptr_eq(&b.secret_settings)
        && a.follows.ptr_eq(&b.follows)
}

/// Returns true if no instance of this node has ended, so that no unpacked file can be unused.
pub(crate) fn none_ended(a: &State, b: &State, me: Option<&NodeId>) -> bool {
    b.instances_since(a).all(|(old, new)| new.is_some() || old.map(|instance| &instance.node) != me)
}

/// The members whose entry in the keyring has the data keys.
pub(crate) fn key_holders(state: &State) -> impl Iterator<Item = &NodeId> {
    let entries = state.keyring().into_iter().flat_map(|keyring| &keyring.members);
    entries
        .filter(|(node, member)| member.wrapped.is_some() && state.nodes.contains_key(*node))
        .map(|(node, _)| node)
}

/// The next thing that a member does for the keyring.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyStep {
    Enrol,
    /// The cluster has never had keys.
    Generate,
    /// A node that knows the keys was removed, or the cluster was rekeyed.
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
    let has_keys =
        |node: &&NodeId| members.get(*node).is_some_and(|member| member.wrapped.is_some());
    if members.get(me).is_none_or(|own| own.public_key != public_key) {
        Some(KeyStep::Enrol)
    } else if keyring.generation == 0 {
        Some(KeyStep::Generate)
    } else if live_nodes(state).find(has_keys) != Some(me) {
        // One member acts for all.
        None
    } else if is_data_key_exposed(state)
        || members.keys().any(|node| !state.nodes.contains_key(node))
    {
        Some(KeyStep::Rotate)
    } else {
        members.values().any(|member| member.wrapped.is_none()).then_some(KeyStep::Share)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::entity::{KeyringMember, Node, StoredImage};
    use std::sync::Arc;

    /// Returns a cluster of these nodes that stores 20 images.
    fn cluster(names: &str) -> State {
        let mut state = State::default();
        for name in names.split(' ') {
            state.nodes.insert(name.into(), Arc::new(fixtures::node(name, name, 1)));
        }
        for digest in (0..20).map(|n| format!("sha256:{n}")) {
            let image = StoredImage {
                content: ContentId::new(&digest),
                digest: digest.clone(),
                local: true,
                references: [].into(),
                size: 1,
                arch: String::new(),
                pushed: true,
                stored_at: jaco_model::WallMs(1),
                deployment: None,
            };
            state.images.insert(digest, Arc::new(image));
        }
        state
    }

    fn keepers<'a>(state: &'a State, id: &ContentId) -> BTreeSet<&'a NodeId> {
        state.nodes.keys().filter(|node| assigned_content(state, node).contains(&id)).collect()
    }

    #[test]
    fn three_nodes_keep_an_image_and_a_loss_moves_only_the_lost_share() {
        let before = cluster("a b c d e");
        let mut after = before.clone();
        let lost = NodeId::new("c");
        let down = Node { status: NodeStatus::Down, ..fixtures::node("c", "c", 1) };
        after.nodes.insert(lost.clone(), Arc::new(down));
        assert_eq!(live_content(&before).len(), 20);
        for id in live_content(&before) {
            let old = keepers(&before, id);
            let new = keepers(&after, id);
            assert_eq!((old.len(), new.len()), (COPIES, COPIES));
            assert!(
                !new.contains(&lost) && old.difference(&new).all(|node| **node == lost),
                "{id}"
            );
        }
    }

    #[test]
    fn a_pass_is_repeated_early_only_if_its_inputs_have_changed() {
        let before = cluster("a b");
        let mut image_gone = before.clone();
        let mut node_gone = before.clone();
        image_gone.images.remove("sha256:0");
        node_gone.nodes.remove(&NodeId::new("b"));
        let same = |after: &State| (same_members(&before, after), same_assignments(&before, after));
        assert_eq!(same(&before.clone()), (true, true));
        assert_eq!(same(&image_gone), (true, false));
        assert_eq!(same(&node_gone), (false, false));
    }

    #[test]
    fn one_member_takes_the_next_step_for_the_keyring() {
        let state = cluster("a b");
        // An entry with `+` has the data keys.
        for (generation, entries, me, expected) in [
            (0, "b", "a", Some(KeyStep::Enrol)),
            (0, "a", "a", Some(KeyStep::Generate)),
            (1, "a+ b", "a", Some(KeyStep::Share)),
            (1, "a+ b", "b", None),
            (1, "a+ b+", "a", None),
            (1, "a+ b+ gone+", "a", Some(KeyStep::Rotate)),
            (1, "a+ b+ gone+", "b", None),
        ] {
            let member = |entry: &str| {
                let wrapped = entry.ends_with('+').then(String::new);
                let member = KeyringMember { public_key: "key".to_owned(), wrapped };
                (NodeId::new(entry.trim_end_matches('+')), member)
            };
            let keyring = Keyring { generation, members: entries.split(' ').map(member).collect() };
            assert_eq!(key_step(&state, &keyring, &me.into(), "key"), expected, "{entries}: {me}");
        }
    }
}
