//! The decisions about copies of images, as pure functions of the replicated state.

use jaco_model::NodeId;
use jaco_model::entity::{ImagePin, Node, NodeStatus, RevisionRecord};
use jaco_model::spec::ServiceSpec;
use jaco_runtime::WantedImage;
use jaco_state::State;

/// Nodes that fetch an image during its export. They share a link with the second copy, for which
/// the apply waits.
const READERS_MAX: usize = 3;

/// Returns the other members that are up.
pub(crate) fn peers(state: &State, me: Option<&NodeId>) -> Vec<NodeId> {
    let up =
        state.nodes.values().filter(|node| node.status != NodeStatus::Down && Some(&node.id) != me);
    up.map(|node| node.id.clone()).collect()
}

/// Returns true if an archive for the architecture `offered` serves this node. A registry's digest
/// stands for all platforms, and an archive has one of them.
pub(crate) fn fits(state: &State, me: Option<&NodeId>, image: &WantedImage, offered: &str) -> bool {
    let arch = image.arch().or_else(|| Some(state.nodes.get(me?)?.facts.platform.arch.clone()));
    image.pin.local || arch.is_some_and(|arch| arch == offered)
}

/// Returns the other nodes that may run the service and are not known to have its image. Only they
/// are asked, because a question would wait for a node that is cut off.
pub(crate) fn unchecked_nodes<'a>(
    state: &'a State,
    me: Option<&NodeId>,
    pin: &ImagePin,
    service: &ServiceSpec,
) -> Vec<&'a NodeId> {
    let has_run = |node: &Node| {
        let mut instances = state.instances_on(&node.id);
        instances.any(|instance| {
            instance.image.digest == pin.digest && instance.status.container_id.is_some()
        })
    };
    // An earlier apply of the image has checked the nodes that its placement admitted.
    let has_checked = |record: &RevisionRecord, node: &Node| {
        let same = record
            .images
            .iter()
            .filter(|(_, pinned)| pinned.digests().any(|digest| *digest == pin.digest));
        let mut users = same.filter_map(|(name, _)| record.spec.services.get(name));
        record.applied_at >= node.joined_at && users.any(|user| user.placement.admits(node))
    };
    let is_known =
        |node| has_run(node) || state.revisions.values().any(|record| has_checked(record, node));
    let others = state.nodes.values().filter(|node| Some(&node.id) != me);
    others
        .filter(|node| service.placement.admits(node) && !is_known(node))
        .map(|node| &node.id)
        .collect()
}

/// Returns some peers that are likely to load a new build, because they run the one that it replaces.
pub(crate) fn next_readers(
    state: &State,
    me: Option<&NodeId>,
    pin: &ImagePin,
    service: &ServiceSpec,
) -> Vec<NodeId> {
    let Some(previous) = state.image_by_reference(&pin.reference) else { return Vec::new() };
    let runs_previous = |node: &NodeId| {
        state.instances_on(node).any(|instance| {
            instance.service == service.name && instance.image.digest == previous.digest
        })
    };
    let is_admitted = |node: &NodeId| service.placement.admits(&state.nodes[node]);
    peers(state, me)
        .into_iter()
        .filter(runs_previous)
        .filter(is_admitted)
        .take(READERS_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::command::Command;
    use jaco_model::spec::PullPolicy;
    use jaco_model::view::EngineImage;
    use jaco_model::{WallMs, level};
    use std::sync::Arc;

    /// Returns a cluster in which `web` was applied for all nodes. `c` is down and joined later.
    fn cluster() -> State {
        let mut state = State::default();
        let mut first = fixtures::node("a", "a", 1);
        first.facts.version = level::first_version(level::NEWEST);
        first.facts.platform.arch = "amd64".to_owned();
        let spec = fixtures::deployment("shop", &[fixtures::service("web", &[])]);
        let raise = Command::raise_level(level::NEWEST);
        for (command, index) in
            [fixtures::init("c1", first, None), raise, fixtures::apply(spec)].into_iter().zip(1..)
        {
            let envelope = fixtures::envelope(u128::from(index), fixtures::START, "local", command);
            jaco_state::apply(&mut state, index, &envelope).result.unwrap();
        }
        let status = NodeStatus::Down;
        let joined_at = WallMs(fixtures::START + 1);
        for node in
            [fixtures::node("b", "b", 2), Node { status, joined_at, ..fixtures::node("c", "c", 3) }]
        {
            state.nodes.insert(node.id.clone(), Arc::new(node));
        }
        state
    }

    #[test]
    fn only_other_members_that_are_up_are_asked() {
        assert_eq!(peers(&cluster(), Some(&"a".into())), [NodeId::new("b")]);
    }

    #[test]
    fn a_few_peers_that_run_the_previous_build_read_the_next_one() {
        let mut state = cluster();
        for (name, raft_id) in ["d", "e", "f", "g"].into_iter().zip(4..) {
            state.nodes.insert(name.into(), Arc::new(fixtures::node(name, name, raft_id)));
        }
        let mut steps = Vec::new();
        for (node, index) in ["a", "d", "e", "f", "g"].into_iter().zip(0..) {
            steps.push(fixtures::add_replica("shop", "web", index));
            steps.push(fixtures::place(&format!("shop-web-{index}"), 1, node, 1));
        }
        let envelope = fixtures::envelope(4, fixtures::START, "system", fixtures::schedule(steps));
        jaco_state::apply(&mut state, 4, &envelope).result.unwrap();
        let previous = state.instances.values().next().unwrap().image.clone();
        let next = ImagePin { digest: "next".to_owned(), ..previous.clone() };
        let readers = |state: &State, service: &ServiceSpec| {
            let nodes = next_readers(state, Some(&"a".into()), &next, service);
            nodes.iter().map(NodeId::as_str).collect::<String>()
        };
        let mut service = fixtures::service("web", &[]);
        assert_eq!(readers(&state, &service), "");
        let stored = crate::stored::describe(&previous, &EngineImage::default());
        state.images.insert(previous.digest, Arc::new(stored));
        assert_eq!(readers(&state, &service), "def");
        assert_eq!(readers(&state, &fixtures::service("worker", &[])), "");
        service.placement.hosts = vec!["b".into(), "g".into()];
        assert_eq!(readers(&state, &service), "g");
    }

    #[test]
    fn an_archive_of_a_registry_image_must_have_the_wanted_architecture() {
        let state = cluster();
        for (local, platform, offered, expected) in [
            (false, None, "amd64", true),
            (false, None, "arm64", false),
            (false, Some("linux/arm64"), "arm64", true),
            (false, Some("linux/arm64"), "amd64", false),
            (true, None, "arm64", true),
        ] {
            let pin = ImagePin { local, ..ImagePin::registry("web", "sha256:1") };
            let platform = platform.map(str::to_owned);
            let image = WantedImage { pin, policy: PullPolicy::Missing, platform };
            assert_eq!(fits(&state, Some(&"a".into()), &image, offered), expected, "{image:?}");
        }
    }

    #[test]
    fn a_node_is_asked_unless_an_earlier_apply_of_the_image_has_checked_it() {
        let state = cluster();
        let record = state.current(&"shop".into()).unwrap();
        let applied = record.images.values().next().unwrap();
        let new = ImagePin::registry("web", "2");
        let mut service = fixtures::service("web", &[]);
        let asked = |pin, service: &ServiceSpec| {
            let nodes = unchecked_nodes(&state, Some(&"a".into()), pin, service);
            nodes.iter().map(|node| node.as_str()).collect::<String>()
        };
        assert_eq!([asked(applied, &service), asked(&new, &service)], ["c", "bc"]);
        service.placement.hosts = vec!["a".into(), "b".into()];
        assert_eq!([asked(applied, &service), asked(&new, &service)], ["", "b"]);
    }
}
