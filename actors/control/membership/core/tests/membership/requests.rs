//! Tests of the decisions about the requests of other nodes and of users.

use crate::view;
use jaco_membership_core::messages::{AdmitRequest, LEVEL_OFFSET, Standing};
use jaco_membership_core::names::certificate_names;
use jaco_membership_core::{Life, View, admission};
use jaco_model::command::Command;
use jaco_model::entity::{JoinToken, JoinTokenUse, Leaving, Node, NodeStatus};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs, level};
use jaco_state::State;
use std::sync::Arc;

const MEMBERS: [&str; 4] = ["a1", "b2", "c3", "-d4"];

fn change(view: &mut View, node: &str, change: impl FnOnce(&mut Node)) {
    let nodes = &mut Arc::make_mut(&mut view.state).nodes;
    change(Arc::make_mut(nodes.get_mut(&NodeId::from(node)).expect("a member")));
}

fn code<T>(result: Result<T, Fault>) -> Option<ErrorCode> {
    result.err().map(|fault| fault.code)
}

#[test]
fn only_a_current_state_reports_a_removal() {
    let standing = |view: &View, node: &str| view.standing_of(&node.into());
    let mut current = view(9, &MEMBERS, true, Some("b"));
    assert_eq!(standing(&current, "c"), Standing::Member);
    assert_eq!(standing(&current, "d"), Standing::Removed);
    assert_eq!(standing(&current, "x"), Standing::Unknown);
    assert_eq!(standing(&view(9, &MEMBERS, true, None), "d"), Standing::Unknown);
    assert_eq!(standing(&view(9, &MEMBERS, false, Some("b")), "d"), Standing::Unknown);
    let tombstones = &mut Arc::make_mut(&mut current.state).tombstones;
    Arc::make_mut(tombstones.get_mut(&4).unwrap()).rejoined = true;
    assert_eq!(standing(&current, "d"), Standing::Unknown);
}

#[test]
fn a_removal_notice_needs_the_leader_or_the_log() {
    let mut view = view(9, &MEMBERS, true, Some("b"));
    assert!(view.accepts_removal_notice(&"b".into()));
    assert!(!view.accepts_removal_notice(&"c".into()));
    change(&mut view, "a", |own| own.leaving = Some(Leaving::Drain));
    assert!(view.accepts_removal_notice(&"c".into()));
}

#[test]
fn the_leader_records_a_new_and_valid_address() {
    let leader = view(9, &MEMBERS, true, Some("a"));
    let b = NodeId::from("b");
    let Some(Command::ReportNode { facts, .. }) = leader.record_move(&b, "x:1", "x:0") else {
        panic!("the move is not recorded");
    };
    assert_eq!((facts.address.as_str(), facts.api_address.as_str()), ("x:1", "x:0"));
    for address in ["b:1", "", &"x".repeat(400)] {
        assert_eq!(leader.record_move(&b, address, "b:0"), None, "{address}");
    }
    assert_eq!(view(9, &MEMBERS, true, Some("c")).record_move(&b, "x:1", "x:0"), None);
}

#[test]
fn a_member_list_has_the_address_in_use() {
    let addresses = |own| {
        let list = view(9, &MEMBERS, true, None).member_list(own);
        list.peers.into_iter().map(|peer| peer.address).collect::<Vec<_>>()
    };
    assert_eq!(addresses("new:1"), ["new:1", "b:1", "c:1"]);
    assert_eq!(addresses(""), ["a:1", "b:1", "c:1"]);
}

#[test]
fn a_certificate_gets_no_name_that_leads_to_another_member() {
    let mut view = view(9, &MEMBERS, true, Some("a"));
    change(&mut view, "b", |node| node.facts.api_address = "[2001:db8::2]:7000".to_owned());
    change(&mut view, "b", |node| node.facts.address = "192.0.2.2:7001".to_owned());
    change(&mut view, "c", |node| node.facts.api_address = "127.0.0.1:7000".to_owned());
    let granted = |name: &str| {
        certificate_names(&view.state, &"a".into(), &[name.to_owned()].into()).pop_first()
    };
    // The name of a removed member is free again, and every host has its own loopback.
    for name in ["a", "d", "192.0.2.1", "2001:db8::1", "api.example.com", "127.0.0.1"] {
        assert_eq!(granted(name).as_deref(), Some(name));
    }
    assert_eq!(granted("API.Example.com.").as_deref(), Some("api.example.com"));
    let others = ["b", "B.", "192.0.2.2", "::ffff:192.0.2.2", "2001:DB8:0::2"];
    let invalid = ["", "0.0.0.0", "*.example.com", "a b", "a..b", "ä", "node.c1.jaco.internal"];
    for name in others.into_iter().chain(invalid) {
        assert_eq!(granted(name), None, "{name}");
    }
    let many = (0..200).map(|n| format!("n{n}")).collect();
    assert_eq!(certificate_names(&view.state, &"a".into(), &many).len(), 32);
}

fn joiner(name: &str, address: &str) -> AdmitRequest {
    AdmitRequest {
        secret: String::new(),
        csr: String::new(),
        names: [].into(),
        greeting: None,
        name: name.to_owned(),
        address: address.to_owned(),
        api_address: String::new(),
        version: "v0".to_owned(),
        now_ms: 1_000_000,
        level: level::FLOOR + LEVEL_OFFSET,
    }
}

#[test]
fn the_leader_connects_to_a_joiner_that_listens_and_has_a_usable_token() {
    let mut token = JoinToken {
        secret_hash: String::new(),
        issued_at: WallMs(1),
        expires_at: WallMs(5),
        issuer: "system".into(),
        parent: None,
        used: None,
    };
    let running = joiner("x", "x:1");
    let listening = AdmitRequest { greeting: Some("hello".to_owned()), ..joiner("x", "x:1") };
    assert_eq!(admission::expected_greeting(&listening, &token, WallMs(5)), Some("hello"));
    assert_eq!(admission::expected_greeting(&running, &token, WallMs(5)), None);
    assert_eq!(admission::expected_greeting(&listening, &token, WallMs(6)), None);
    token.used = Some(JoinTokenUse { at: WallMs(2), key_digest: String::new(), node: "x".into() });
    assert_eq!(admission::expected_greeting(&listening, &token, WallMs(5)), None);
}

#[test]
fn a_joiner_needs_a_close_clock_the_feature_level_and_a_host_name() {
    let check = |request| {
        code(admission::check_request(&request, &State::default(), WallMs(1_000_000), "v1"))
    };
    let good = || joiner("x", "x:1");
    assert_eq!(check(AdmitRequest { now_ms: 1_300_000, ..good() }), None);
    for now_ms in [699_999, 1_300_001] {
        assert_eq!(check(AdmitRequest { now_ms, ..good() }), Some(ErrorCode::ClockSkew));
    }
    let old = AdmitRequest { level: good().level - 1, ..good() };
    let refusal = admission::check_request(&old, &State::default(), WallMs(1_000_000), "v1");
    assert_eq!(refusal, Err(level::too_old("the new node", "v0")));
    for name in ["a", "node-1", "0x"] {
        assert_eq!(check(joiner(name, "")), None, "{name}");
    }
    for name in ["", "-a", "a-", "A", "a.b", "a_b", &"x".repeat(64)] {
        assert_eq!(check(joiner(name, "")), Some(ErrorCode::ValidationFailed), "{name}");
    }
}

#[test]
fn a_copy_of_a_member_is_distinguished_from_the_member_itself() {
    let mut view = view(9, &MEMBERS, true, Some("a"));
    change(&mut view, "c", |node| node.status = NodeStatus::Down);
    let judge = |name, address| {
        let request = joiner(name, address);
        let taken = Fault::new(ErrorCode::NodeAlreadyMember, "");
        let has_hint = admission::explain_refusal(&request, &view.state, taken.clone()) != taken;
        (has_hint, code(admission::new_node(&request, &view.state, "new".into(), 7)))
    };
    assert_eq!(judge("b", "b:1"), (false, None));
    assert_eq!(judge("b", "x:1"), (true, None));
    assert_eq!(judge("x", "b:1"), (false, Some(ErrorCode::Conflict)));
    assert_eq!(judge("x", "c:1"), (false, None), "a host may replace one that is down");
}

#[test]
fn each_state_of_a_daemon_allows_its_requests() {
    use ErrorCode::{
        ClusterAlreadyInitialized as Initialized, ClusterUninitialized as NoCluster, Conflict,
        NodeAlreadyMember as Intact, StorageFailed as Corrupt, VersionSkew as TooNew,
    };
    let fault = |code| Fault::new(code, "");
    // The errors of a request to the member, of init or join, and of a rejoin.
    for (mut life, expected) in [
        (Life::Uninitialized, [Some(NoCluster), None, Some(NoCluster)]),
        (Life::Joining, [Some(NoCluster), Some(Conflict), Some(Conflict)]),
        (Life::Failed(fault(Corrupt)), [Some(Corrupt), Some(Initialized), None]),
        (Life::Failed(fault(TooNew)), [Some(TooNew), Some(Initialized), Some(TooNew)]),
        (Life::Rejoining(fault(Corrupt)), [Some(Corrupt), Some(Conflict), Some(Conflict)]),
        (Life::HalfStarted, [Some(NoCluster), Some(Initialized), Some(Intact)]),
        (Life::Member(()), [None, Some(Initialized), Some(Intact)]),
    ] {
        let name = format!("{life:?}");
        let entry = life.check_uninitialized(&State::default());
        assert_eq!(
            [code(life.member()), code(entry), code(life.begin_rejoin())],
            expected,
            "{name}"
        );
    }
}

#[test]
fn a_failed_join_or_rejoin_can_be_repeated() {
    let mut life = Life::<()>::Joining;
    life.end_join(None);
    assert!(life.check_uninitialized(&State::default()).is_ok());
    life = Life::Failed(Fault::new(ErrorCode::StorageFailed, ""));
    life.begin_rejoin().unwrap();
    assert_eq!(code(life.begin_rejoin()), Some(ErrorCode::Conflict));
    life.end_join(None);
    assert!(life.begin_rejoin().is_ok());
}
