//! Commands that need a newer feature level than the cluster has.

use crate::World;
use crate::states::state_at;
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, Envelope, LeaderLoss};
use jaco_model::{ErrorCode, Identity, WallMs, level};

#[test]
fn nothing_is_written_that_an_older_member_would_not_understand() {
    let loss = LeaderLoss {
        incident: String::new(),
        summary: String::new(),
        since: WallMs(1),
        until: WallMs(2),
    };
    let report = Command::ReportLeaderLoss { node: crate::node_id(), loss };
    for command in [report, Command::raise_level(level::NEWEST)] {
        let mut world = World::of(state_at(level::FLOOR));
        world.run(50);
        let index = world.router.state().applied_index;
        world.submit(1, 11, command);
        let fault = world.replies[0].1.as_ref().unwrap_err();
        assert_eq!(fault.code, ErrorCode::VersionSkew, "{fault}");
        assert_eq!(world.router.state().applied_index, index);
    }
}

#[test]
fn a_rekey_enters_the_log_only_after_the_removals_before_it() {
    for (lag, expected) in [(1, Some(ErrorCode::NoLeader)), (0, None)] {
        let mut world = World::new();
        world.run(1_000);
        let index = world.router.state().applied_index;
        let mut command = fixtures::rekey("new", &[crate::node_id().as_str()]);
        if let Command::Rekey(new) = &mut command {
            new.based_on = index + lag;
        }
        world.submit(1, 101, command);
        let refusal = world.replies.last().unwrap().1.as_ref().err();
        assert_eq!(refusal.map(|fault| fault.code), expected);
        assert_eq!(world.router.state().applied_index == index, expected.is_some());
    }
}

#[test]
fn raft_takes_the_largest_entry_that_an_apply_allows() {
    assert_eq!(jaco_raft_core::Limits::default().command_max, jaco_codec::entry::ENTRY_MAX);
}

#[test]
fn the_least_size_of_an_apply_is_that_of_its_entry_in_an_empty_envelope() {
    let apply = fixtures::apply_request(fixtures::deployment("shop", &[]));
    let size = jaco_codec::entry::least_size(&apply).unwrap();
    let offline = Envelope::offline(WallMs(0), Command::Apply(Box::new(apply)));
    let envelope = Envelope { identity: Identity::from(""), ..offline };
    assert_eq!(size, jaco_codec::entry::encode(&envelope, 0).unwrap().len());
}
