//! Tests of the membership core and of the decisions beside it.

mod addresses;
mod ca_change;
mod golden;
mod properties;
mod requests;
mod rescue;

use jaco_kit_core::{Mono, Now, Wall};
use jaco_membership_core::View;
use jaco_membership_core::messages::PeerRecord;
use jaco_model::WallMs;
use jaco_model::entity::Tombstone;
use jaco_state::State;
use std::sync::Arc;

/// Builds a record from `b2`: the node `b` with raft id 2, at `b:port`. `b2=k` has the key `k`.
fn record(word: &str, port: u16) -> PeerRecord {
    let (word, key) =
        word.split_once('=').map_or((word, None), |(word, key)| (word, Some(key.to_owned())));
    let (node, raft_id) = word.split_at(1);
    let raft_id = raft_id.parse().expect("a raft id");
    let address = format!("{node}:{port}");
    let api_address = format!("{node}:0");
    PeerRecord { node: node.into(), raft_id, address, api_address, key }
}

/// Builds the view of the node `a`. `b2` is a member at `b:1`, and `-b2` a tombstone.
fn view(applied_index: u64, words: &[&str], has_caught_up: bool, leader: Option<&str>) -> View {
    let mut state = State::default();
    state.applied_index = applied_index;
    for word in words {
        let PeerRecord { node: id, raft_id, address, api_address, key } =
            record(word.trim_start_matches('-'), 1);
        if word.starts_with('-') {
            let tombstone = Tombstone {
                raft_id,
                name: id.as_str().into(),
                node: id,
                removed_at: WallMs(1),
                rejoined: false,
                restored: false,
                directories: Vec::new(),
                mesh_address: None,
            };
            state.tombstones.insert(raft_id, Arc::new(tombstone));
            continue;
        }
        let mut node = jaco_fixtures::node(id.as_str(), id.as_str(), raft_id);
        node.facts.address = address;
        node.facts.api_address = api_address;
        node.serials = vec![format!("{id}{id}")];
        node.key = key;
        state.nodes.insert(id, Arc::new(node));
    }
    View { me: "a".into(), state: Arc::new(state), has_caught_up, leader: leader.map(Into::into) }
}

fn at(ms: u64) -> Now {
    Now { mono: Mono(ms), wall: Wall(ms) }
}
