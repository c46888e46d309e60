//! The decisions about copies of images, as pure functions of the replicated state.

use jaco_model::entity::{ImagePin, Node, NodeStatus, RevisionRecord};
use jaco_model::spec::ServiceSpec;
use jaco_model::{NodeId, level};
use jaco_runtime::WantedImage;
use jaco_state::State;

/// Returns the other members that are up and understand the calls about images.
pub(crate) fn peers(state: &State, me: Option<&NodeId>) -> Vec<NodeId> {
    if state.feature_level() < level::COMPOSE {
        return Vec::new();
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::WallMs;
    use jaco_model::command::Command;
    use jaco_model::spec::PullPolicy;
    use std::sync::Arc;

    /// Returns a cluster in which `web` was applied for all nodes. `c` is down and joined later.
    fn cluster(level: u32) -> State {
        let mut state = State::default();
        let mut first = fixtures::node("a", "a", 1);
        first.facts.version = level::first_version(level::NEWEST);
        first.facts.platform.arch = "amd64".to_owned();
        let spec = fixtures::deployment("shop", &[fixtures::service("web", &[])]);
        let raise = Command::raise_level(level);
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
    fn only_other_members_that_are_up_and_understand_it_are_asked() {
        assert_eq!(peers(&cluster(level::COMPOSE), Some(&"a".into())), [NodeId::new("b")]);
        assert!(peers(&cluster(level::COMPOSE - 1), Some(&"a".into())).is_empty());
    }

    #[test]
    fn an_archive_of_a_registry_image_must_have_the_wanted_architecture() {
        let state = cluster(level::NEWEST);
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
        let state = cluster(level::NEWEST);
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
