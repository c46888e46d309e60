//! Tests of a rekey's checks, entry, progress and final list, on the real state machine.

use super::*;
use crate::testing::{cluster, commit};
use jaco_endpoints::view::RekeyView;
use jaco_fixtures as fixtures;
use jaco_model::Millis;
use jaco_model::access::Rights;
use jaco_model::command::{AcmeChange, AcmeStep, JoinNode, KeyringChange, NewToken, WrappedKeys};
use jaco_model::entity::{KeyringMember, Token};
use jaco_model::spec::{SecretText, TlsMode};
use jaco_queries::is_data_key_exposed;

const NOW: WallMs = WallMs(1_000_000);

fn ca(name: &str) -> ClusterCaPem {
    ClusterCaPem { certificate: name.to_owned(), key: format!("key of {name}") }
}

fn join(state: &mut State, name: &str, raft_id: u64) {
    let secret_hash = format!("{raft_id:064x}");
    let expires_at = WallMs(u64::MAX);
    commit(state, Command::IssueJoinToken { secret_hash: secret_hash.clone(), expires_at });
    let node = fixtures::node(name, name, raft_id);
    let facts = Box::new(node.facts.clone());
    commit(
        state,
        Command::JoinNode(Box::new(JoinNode { secret_hash, key_digest: name.to_owned(), node })),
    );
    commit(state, Command::ReportNode { node: name.into(), status: NodeStatus::Ready, facts });
}

/// Returns the voters `a`, `b` and `c`, of which `c` is down.
fn three() -> State {
    let mut state = cluster();
    commit(&mut state, Command::EstablishTrust(ca("old")));
    join(&mut state, "b", 2);
    join(&mut state, "c", 3);
    let index = state.applied_index + 1;
    jaco_state::apply_members(&mut state, index, &[1, 2, 3]);
    commit(
        &mut state,
        Command::SetLiveness { node: "c".into(), up: false, epoch: 1, evidence: Vec::new() },
    );
    state
}

fn request(remove: &str, keep: &str) -> RekeyRequest {
    let hosts = |list: &str| list.split_whitespace().map(str::to_owned).collect();
    RekeyRequest { remove: hosts(remove), keep: hosts(keep), members: Vec::new() }
}

fn plan(state: &State, request: &RekeyRequest) -> Result<RekeyPlanView, Fault> {
    Rekeying { request, state, me: &"a".into(), suspects: &BTreeSet::new(), now: NOW }.plan()
}

fn rekey(state: &mut State, request: &RekeyRequest) -> Result<RekeyView, Fault> {
    let trust = ca(&state.applied_index.to_string());
    let command =
        Rekeying { request, state, me: &"a".into(), suspects: &BTreeSet::new(), now: NOW }
            .command(trust)?;
    play(state, command, NOW)?;
    Ok(status(state))
}

fn status(state: &State) -> RekeyView {
    view(state, String::new(), NOW)
}

fn remove(state: &mut State, name: &str) {
    let node = state.nodes[&NodeId::from(name)].clone();
    play_removal(state, &node, NOW).unwrap();
}

fn issue(state: &mut State, digit: &str) {
    let scopes = ["read", "deploy:shop"].map(|scope| scope.parse().unwrap()).into();
    let token = NewToken {
        name: "ci".into(),
        secret_hash: digit.repeat(64),
        rights: Rights { scopes, privileged: true },
        ttl: Some(Millis::secs(90 * 86_400)),
    };
    commit(state, Command::IssueToken(Box::new(token)));
}

#[test]
fn bad_hosts_are_refused() {
    use ErrorCode::{NodeUnreachable, ValidationFailed, WouldLoseQuorum};
    for (remove, keep, code, words) in [
        ("", "", NodeUnreachable, "c is not ready"),
        ("b", "", NodeUnreachable, "c is not ready"),
        ("x", "c", ValidationFailed, "no node named \"x\""),
        ("c", "x", ValidationFailed, "no node named \"x\""),
        ("c c", "", ValidationFailed, "c is named twice"),
        ("c", "c", ValidationFailed, "c is named twice"),
        ("a c", "", ValidationFailed, "a answers this command"),
        ("b", "c", WouldLoseQuorum, "without b"),
    ] {
        let fault = plan(&three(), &request(remove, keep)).unwrap_err();
        assert!(fault.code == code && fault.message.contains(words), "{remove}, {keep}: {fault}");
    }
}

#[test]
fn a_node_that_has_just_fallen_silent_must_be_named_too() {
    let state = &three();
    let suspects = &["b".into()].into();
    let fault = Rekeying { request: &request("", ""), state, me: &"a".into(), suspects, now: NOW }
        .plan()
        .unwrap_err();
    assert_eq!(fault.message, "b and c are not ready");
}

#[test]
fn the_node_that_is_down_is_removed_first() {
    let planned = plan(&three(), &request("b c", "")).unwrap();
    assert_eq!(Vec::from_iter(planned.removed.iter().map(|node| node.host.as_str())), ["c", "b"]);
    assert_eq!(Vec::from_iter(planned.members.iter().map(|node| node.host.as_str())), ["a"]);
    assert!(planned.warnings[0].message.contains("if an intruder controlled b"));
}

#[test]
fn the_entry_waits_for_the_removal_and_a_second_run_accepts_it() {
    let mut state = three();
    assert_eq!(rekey(&mut state, &request("c", "")).unwrap_err().code, ErrorCode::Conflict);
    remove(&mut state, "c");
    assert_eq!(plan(&state, &request("c", "")).unwrap().removed, []);
    assert_eq!(plan(&state, &request("", "c")).unwrap_err().code, ErrorCode::ValidationFailed);
    rekey(&mut state, &request("c", "")).unwrap();
    assert_ne!(state.cluster_ca(), Some(&ca("old")));
}

#[test]
fn a_host_that_joins_after_the_plan_stops_the_rekey() {
    let mut state = three();
    let mut request = request("", "c");
    request.members =
        plan(&state, &request).unwrap().members.into_iter().map(|node| node.id).collect();
    join(&mut state, "thief", 4);
    assert!(rekey(&mut state, &request).unwrap_err().message.starts_with("thief has joined"));
    assert_eq!((state.cluster_ca(), state.last_rekey()), (Some(&ca("old")), None));
}

#[test]
fn tokens_and_tickets_end_with_the_entry() {
    let mut state = three();
    issue(&mut state, "1");
    let tickets = jaco_queries::ticket_secret(&state);
    rekey(&mut state, &request("", "c")).unwrap();
    assert_ne!(jaco_queries::ticket_secret(&state), tickets);
    assert!(state.join_tokens.is_empty());
    let token = Some(Token::id_of(&"1".repeat(64)));
    let late = Envelope { token, ..fixtures::envelope(999, NOW.0, "ci", Command::RecordTokenUse) };
    let result = jaco_state::apply(&mut state, 999, &late).result;
    assert_eq!(result.unwrap_err().code, ErrorCode::TokenRevoked);
    assert_eq!(State::from_sections(&state.to_sections()).unwrap().hash(), state.hash());
}

#[test]
fn a_kept_node_is_not_awaited_but_keeps_the_warning() {
    let mut state = three();
    assert!(!rekey(&mut state, &request("", "c")).unwrap().settled);
    let index = state.applied_index;
    for (node, rekey) in [("a", index), ("b", index), ("c", index - 1)] {
        commit(&mut state, Command::ConfirmRekey { node: node.into(), rekey });
    }
    let RekeyView { settled, done, nodes, .. } = status(&state);
    assert!(settled && !done && unfinished(&state).is_some());
    assert_eq!((nodes.done, nodes.total, nodes.open), (2, 3, vec!["c is down".to_owned()]));
    commit(&mut state, Command::ConfirmRekey { node: "c".into(), rekey: index });
    assert!(status(&state).done && unfinished(&state).is_none());
}

#[test]
fn the_work_of_a_paused_cluster_is_not_awaited() {
    let mut state = cluster();
    let change = AcmeChange::Account {
        directory: "ca".to_owned(),
        contact: String::new(),
        url: "ca/1".to_owned(),
        credentials: SecretText::new("key"),
    };
    commit(&mut state, Command::Acme(Box::new(AcmeStep { term: 1, change })));
    assert!(!rekey(&mut state, &request("", "")).unwrap().settled);
    std::sync::Arc::make_mut(state.cluster.as_mut().unwrap()).paused = true;
    let RekeyView { settled, done, accounts, .. } = status(&state);
    assert!(settled && !done);
    assert_eq!(accounts.open, ["the key change at ca waits for `jaco cluster resume`"]);
}

#[test]
fn a_late_data_key_that_the_removed_host_can_open_does_not_count() {
    let rotate = |state: &mut State, based_on, nodes: &[&str]| {
        let member = KeyringMember { public_key: String::new(), wrapped: Some(String::new()) };
        let members = nodes.iter().map(|node| (NodeId::from(*node), member.clone())).collect();
        let change = KeyringChange::Rotate(WrappedKeys { based_on, members });
        commit(state, Command::ChangeKeyring { node: "a".into(), change });
        is_data_key_exposed(state)
    };
    let mut state = three();
    rotate(&mut state, 0, &["a", "b", "c"]);
    remove(&mut state, "c");
    rekey(&mut state, &request("c", "")).unwrap();
    assert!(rotate(&mut state, 1, &["a", "b", "c"]));
    assert!(!rotate(&mut state, 2, &["a", "b"]));
}

#[test]
fn the_list_has_names_but_no_values_and_outlasts_a_second_run() {
    let mut state = three();
    issue(&mut state, "1");
    let mut web = fixtures::service("web", &[]);
    commit(&mut state, fixtures::apply(fixtures::deployment("plain", std::slice::from_ref(&web))));
    web.container.environment.insert("PASSWORD".to_owned(), "hunter2".to_owned());
    let mut shop = fixtures::deployment("shop", &[web]);
    shop.routes.push(fixtures::route("shop.test", "", TlsMode::Own("pem".to_owned())));
    shop.secrets.insert("pem".to_owned(), SecretText::new("hunter2"));
    commit(&mut state, fixtures::apply(shop));

    let planned = plan(&state, &request("c", "")).unwrap().steps;
    let expected = [
        "c",
        "jaco token issue --name ci --scope read --scope deploy:shop --allow-privileged --expires 90d",
        "certificate for shop.test of shop",
        "shop",
        "c: its volumes and standbys, jacod.yaml and the files named there",
    ];
    assert_eq!(Vec::from_iter(planned.iter().flat_map(|step| step.items.clone())), expected);
    remove(&mut state, "c");
    assert_eq!(rekey(&mut state, &request("c", "")).unwrap().steps, planned);
    assert_eq!(rekey(&mut state, &request("", "")).unwrap().steps, planned);
    issue(&mut state, "2");
    assert_eq!(status(&state).steps.len(), planned.len() - 1);
}

#[test]
fn the_list_names_each_follow_with_its_source() {
    let mut state = three();
    commit(&mut state, fixtures::apply(fixtures::deployment("shop", &[])));
    commit(&mut state, fixtures::follow::add("shop", fixtures::follow::settings("shop")));
    remove(&mut state, "c");
    rekey(&mut state, &request("c", "")).unwrap();
    let steps = steps::list(&state, NOW);
    let step = steps.iter().find(|step| step.text.contains("jaco follow add")).unwrap();
    assert_eq!(step.items, ["shop: branch main of https://git.example.com/stacks.git"]);
}
