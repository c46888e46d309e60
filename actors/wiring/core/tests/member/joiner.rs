//! The start of a member with an empty log.

use super::{FIRST, RAFT_ID, init, start};
use jaco_kit_core::Now;
use jaco_raft_core::{Effect, Role, Status};
use jaco_state::State;
use jaco_wiring::{EffectRouter, Io, LocalMember, RouterInit, Step, first_snapshot};

#[test]
fn the_read_index_is_requested_as_soon_as_a_snapshot_names_the_leader() {
    let me = LocalMember { node: "n2".into(), raft_id: RAFT_ID + 1 };
    let empty = RouterInit { is_only_voter: false, ..start(State::default(), 0) };
    let mut router = EffectRouter::new(Now::default(), me, empty);
    let mut requests = |effect| {
        let steps = router.from_raft(Now::default(), effect);
        steps.iter().any(|step| matches!(step, Step::Io(Io::RequestReadIndex { .. })))
    };
    let status = Status { role: Role::Follower, leader: Some(RAFT_ID), term: FIRST.term };
    assert!(!requests(Effect::RoleChanged(status)));
    let mut state = State::default();
    jaco_state::apply(&mut state, FIRST.index, &init()).result.unwrap();
    let file = first_snapshot(&state, FIRST.term, RAFT_ID).unwrap();
    assert!(requests(Effect::Restore { at: FIRST, members: file.meta.members, data: file.data }));
}
