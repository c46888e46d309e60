//! Script commands for membership: tokens, joins, removal and liveness.

use crate::fixture::{self, START};
use crate::script::Line;
use jaco_model::command::{Command, JoinNode};
use jaco_model::entity::{ClusterCaPem, Leaving};
use jaco_model::{NodeId, NodeName, WallMs};
use jaco_state::State;
use std::fmt::Write as _;

/// Derives a fake hash from a word of a script.
fn hash(word: &str) -> String {
    format!("{:0>64}", word.bytes().map(|b| format!("{b:02x}")).collect::<String>())
}

/// - `token <secret> until=<seconds>`
/// - `join <secret> <node> <host> raft=N key=<word>`
/// - `rejoin <node> old=N raft=N`, `remove <node> [force]`, `forget <node>`
/// - `certificate <node> <serial>`, `trust`, `down|up <node> epoch=N`
pub(crate) fn command(line: &Line<'_>) -> Command {
    let node = || NodeId::from(line.word(1));
    match line.word(0) {
        "token" => Command::IssueJoinToken {
            secret_hash: hash(line.word(1)),
            expires_at: WallMs(START + 1_000 * line.number("until").unwrap_or(86_400)),
        },
        "join" => {
            let mut node = fixture::node(line.word(2), line.word(3));
            node.raft_id = line.number("raft").unwrap_or_default();
            let key_digest = hash(line.option("key").unwrap_or("k"));
            let secret_hash = hash(line.word(1));
            Command::JoinNode(Box::new(JoinNode { secret_hash, key_digest, node }))
        }
        "rejoin" => Command::RejoinNode {
            node: node(),
            old_raft_id: line.number("old").unwrap_or_default(),
            raft_id: line.number("raft").unwrap_or_default(),
        },
        "remove" => {
            let leaving = if line.has("force") { Leaving::Force } else { Leaving::Drain };
            Command::RemoveNode { node: node(), leaving }
        }
        "forget" => Command::ForgetNode { node: node() },
        "certificate" => {
            Command::RecordCertificate { node: node(), serial: line.word(2).to_owned(), key: None }
        }
        "trust" => Command::EstablishTrust(ClusterCaPem {
            certificate: "a certificate".to_owned(),
            key: "a key".to_owned(),
        }),
        verb @ ("down" | "up") => Command::SetLiveness {
            node: node(),
            up: verb == "up",
            epoch: line.number("epoch").unwrap_or_default(),
            evidence: vec![NodeName::from("alpha")],
        },
        verb => panic!("unknown verb {verb}"),
    }
}

/// Formats one line per node, tombstone and token.
pub(crate) fn summary(state: &State) -> String {
    let mut text = String::new();
    for node in state.nodes.values() {
        let voter = if node.voter { "voter" } else { "learner" };
        let leaving = node.leaving.map_or(String::new(), |how| format!(" leaving {how:?}"));
        let serials = node.serials.join(",");
        let (id, name, raft, status) = (&node.id, &node.name, node.raft_id, node.status.as_str());
        let epoch = node.liveness_epoch;
        writeln!(
            text,
            "{id} {name} raft {raft} {status} {voter} epoch {epoch} [{serials}]{leaving}"
        )
        .expect("writing to a string cannot fail");
    }
    for tombstone in state.tombstones.values() {
        let why = if tombstone.rejoined { "rejoined" } else { "removed" };
        writeln!(text, "was {} raft {} {why}", tombstone.name, tombstone.raft_id)
            .expect("writing to a string cannot fail");
    }
    for token in state.join_tokens.values() {
        let used = token.used.as_ref().map_or("open".to_owned(), |used| used.node.to_string());
        writeln!(text, "token until {} {used}", token.expires_at.0 - START)
            .expect("writing to a string cannot fail");
    }
    text
}

#[test]
fn the_list_of_voters_is_that_of_the_raft_group() {
    let mut harness = fixture::Harness::default();
    harness.apply(fixture::init(10));
    for line in ["token s", "join s n2 beta raft=2"] {
        harness.apply(command(&Line::new(line)));
    }
    let before = harness.state.hash();
    let events = jaco_state::apply_members(&mut harness.state, 50, &[1, 2]);
    assert_eq!(events.len(), 1);
    assert_eq!(harness.state.applied_index, 50);
    assert!(harness.state.nodes.values().all(|node| node.voter));
    assert_ne!(harness.state.hash(), before);
    assert!(jaco_state::apply_members(&mut harness.state, 51, &[1, 2]).is_empty());
    jaco_state::apply_members(&mut harness.state, 52, &[2]);
    let voters: Vec<_> = harness.state.nodes.values().map(|node| node.voter).collect();
    assert_eq!(voters, [false, true]);
    harness.state.check().unwrap();
}
