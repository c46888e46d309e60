//! Translates between the names of volumes in specs and those of their copies in one engine.

use jaco_model::NodeId;
use jaco_model::data::DataSource;
use jaco_model::entity::Role;
use jaco_runtime_core::{copy_at, volume_location};
use jaco_state::State;

/// The names of the volumes on one node.
#[derive(Clone, Copy, Debug)]
pub struct VolumeNames<'a> {
    pub state: &'a State,
    pub node: &'a NodeId,
}

impl VolumeNames<'_> {
    /// Returns the engine's name of the volume with the data, or `None` if the node has only a
    /// replaced one. A host path is its own name.
    pub(crate) fn in_engine(self, name: &str) -> Option<String> {
        // A host that was removed and has joined again has its copies under its earlier id.
        let is_own = |old: &&NodeId| {
            self.state.returned_node(old).is_some_and(|returned| returned.id == *self.node)
        };
        let earlier =
            self.state.tombstones.values().map(|tombstone| &tombstone.node).filter(is_own);
        let mut nodes = [self.node].into_iter().chain(earlier);
        match nodes.find_map(|node| self.state.primary_copy(name, node)) {
            _ if DataSource::parse(name).is_directory() => Some(name.to_owned()),
            Some(primary) => Some(primary.location()),
            None => volume_location(self.state, name, self.node),
        }
    }

    pub(crate) fn is_recorded_copy(self, location: &str) -> bool {
        copy_at(self.state, location, self.node).is_some()
    }

    /// Returns the name under which a volume of the engine is compared with those of specs. A
    /// replaced original loses its plain name.
    pub(crate) fn in_specs(self, location: &str) -> String {
        match copy_at(self.state, location, self.node).filter(|copy| !copy.is_directory()) {
            Some(copy) if copy.role == Role::Primary => copy.key.name.clone(),
            Some(copy) => copy.key.numbered(),
            None => location.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::WallMs;
    use jaco_model::entity::{CopyKey, GroupKey, Part, PartKind, Slot, VolumeCopy};

    #[test]
    fn only_the_primary_has_the_name_of_the_spec() {
        let mut state = State::default();
        for (node, number, role) in
            [("a", 0, Role::Retired), ("a", 1, Role::Primary), ("b", 0, Role::Retired)]
        {
            let key = CopyKey { name: "db".into(), node: NodeId::new(node), number };
            let copy = VolumeCopy {
                key: key.clone(),
                group: GroupKey {
                    deployment: "shop".into(),
                    service: "db".into(),
                    slot: Slot::Index(0),
                },
                part: Part {
                    kind: PartKind::Volume("db".into()),
                    service: "db".into(),
                    target: "/db".into(),
                    replica: 0,
                },
                role,
                epoch: 1,
                data_as_of: WallMs(0),
                changed_at: WallMs(0),
                is_marked: true,
                unsaved: None,
                is_expired: false,
                divergence: None,
                takeover: None,
                precedes_unclean_boot: false,
                is_retired_by_undo: false,
            };
            state.volume_copies.insert(key, copy.into());
        }
        let nodes = ["a", "b", "c"].map(NodeId::new);
        let names = nodes.each_ref().map(|node| VolumeNames { state: &state, node });
        assert_eq!(
            names.map(|names| names.in_engine("db")),
            [Some("db.c1".into()), None, Some("db".into())]
        );
        assert_eq!(names.map(|names| names.in_specs("db")), ["db.c0", "db.c0", "db"]);
        assert_eq!(names[0].in_specs("db.c1"), "db");
    }
}
