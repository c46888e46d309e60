//! Script commands for the entry, and the tests that need more than a script.

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness, START};
use crate::script::Line;
use jaco_model::access::{Rights, TokenScope};
use jaco_model::command::{Command, EntryChange, NodeAction, Rescue, Restore};
use jaco_model::entity::{
    AddressReport, AddressStatus, Drain, EntryHost, EntryReport, Keyring, Lineage, LinkAddress,
    LogOutline, MeshFacts, MeshKind, Node, NodeFacts, NodeStatus, Recovery, RecoveryKind,
};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_queries::{
    check_entry_hosts, entry_candidates, entry_obstacle, entry_wait, obstacle_to_entry_move,
    own_entry_addresses, plan_entry, wanted_entry_records,
};
use jaco_reports::{entry_problem, entry_warning, is_drained, is_entry_settled};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Runs `entry <verb> …`, and returns its output. Node `nK` has the link `192.168.1.K/24` and the
/// public address `203.0.113.K`.
///
/// - `cluster N`: creates the nodes `n1` to `nN`, of which one or three vote
/// - `set [<key>=<value>]… [<key>-]…`, where keys lack `entry.`
/// - `check [<key>=<value>]… [<word>]…`: checks settings against hosts with these words of `report`
/// - `report <node>[,<node>]… [<word>]…`; see [`report`]
/// - `lead`: applies the leader's plan until it has no change
/// - `publish`, `confirm [foreign]`, `fail`: the leader's steps for the wanted records
/// - `down|up|uncordon <node>`, `drain <node> [force]`, `rescue`, `restore`
/// - `show`
pub(crate) fn run(harness: &mut Harness, line: &Line<'_>) -> String {
    let result = match line.word(1) {
        "cluster" => {
            *harness = cluster(line.word(2).parse().expect("a number"));
            Ok(())
        }
        "show" => return summary(&harness.state, now(harness)),
        "lead" => return lead(harness),
        "check" => check_hosts(harness, line),
        _ => {
            let mut commands = commands(harness, line).into_iter();
            commands.try_for_each(|command| harness.run(command).map(drop))
        }
    };
    result.err().map(|fault| format!("refused: {}\n", describe(&fault))).unwrap_or_default()
}

pub(crate) fn now(harness: &Harness) -> WallMs {
    WallMs(START + harness.clock)
}

/// Plays lines without the word `entry`.
pub(crate) fn play(harness: &mut Harness, lines: &[&str]) -> String {
    lines.iter().map(|line| run(harness, &Line::new(&format!("entry {line}")))).collect()
}

fn cluster(size: u64) -> Harness {
    let mut harness = Harness::default();
    harness
        .run(jaco_fixtures::init("c0ffee", fixture::node("n1", "n1"), None))
        .expect("no cluster");
    raise_level(&mut harness, 7);
    for number in 2..=size {
        harness.add_node(&format!("n{number}"), number);
    }
    for node in harness.state.nodes.clone().values() {
        harness.run(ready(node)).expect("a member");
    }
    let voters: &[u64] = if size < 3 { &[1] } else { &[1, 2, 3] };
    let index = harness.state.applied_index + 1;
    jaco_state::apply_members(&mut harness.state, index, voters);
    harness
}

fn ready(node: &Node) -> Command {
    let public_key = format!("{:A<43}=", node.id);
    let mesh = MeshFacts { public_key, port: 51_820, kind: MeshKind::Kernel, mtu: 1_420 };
    let address = format!("192.168.1.{}:7001", number(&node.id));
    let facts = Box::new(NodeFacts { address, mesh: Some(mesh), ..node.facts.clone() });
    Command::ReportNode { node: node.id.clone(), status: NodeStatus::Ready, facts }
}

fn number(node: &NodeId) -> &str {
    node.as_str().trim_start_matches('n')
}

fn commands(harness: &Harness, line: &Line<'_>) -> Vec<Command> {
    let state = &harness.state;
    let manage = |action| vec![Command::ManageNode { node: line.word(2).into(), action }];
    match line.word(1) {
        "set" => vec![settings(line)],
        "report" => {
            let nodes = line.word(2).split(',').map(NodeId::from);
            let report = |node: NodeId| Command::ReportEntry {
                report: Box::new(report(state, &node, line)),
                node,
            };
            nodes.map(report).collect()
        }
        "drain" if line.has("force") => manage(NodeAction::Drain { drain: Drain::Stop }),
        "drain" => manage(NodeAction::Drain { drain: Drain::Move }),
        "uncordon" => manage(NodeAction::Uncordon),
        verb @ ("down" | "up") => {
            let Some(node) = state.nodes.get(line.word(2)) else { return Vec::new() };
            let epoch = node.liveness_epoch + 1;
            let up = verb == "up";
            let liveness =
                Command::SetLiveness { node: node.id.clone(), up, epoch, evidence: Vec::new() };
            vec![liveness, ready(node)]
        }
        "rescue" => vec![rescue()],
        "restore" => vec![restore()],
        _ => Vec::from_iter(names_step(harness, line).map(change)),
    }
}

fn settings(line: &Line<'_>) -> Command {
    let keys = ["address", "names", "dns", "nodes"];
    let set =
        keys.iter().filter_map(|key| Some((format!("entry.{key}"), line.option(key)?.into())));
    let removed = keys.iter().filter(|key| line.has(&format!("{key}-")));
    let remove = removed.map(|key| format!("entry.{key}")).collect();
    Command::ChangeSettings { set: set.collect(), remove }
}

/// The words are `held`, `conflict`, `failed`, `stopping`, `no-proxy`, `no-http`, `no-link`,
/// `no-public`, `no-dns`, `command` and `public=<address>`.
fn report(state: &State, node: &NodeId, line: &Line<'_>) -> EntryReport {
    let mut host = EntryHost { has_command: line.has("command"), ..EntryHost::default() };
    if !line.has("no-link") {
        let address = format!("192.168.1.{}/24", number(node)).parse().expect("a prefix");
        host.links.push(LinkAddress { interface: "eth0".to_owned(), address });
    }
    if !line.has("no-public") {
        let own = format!("203.0.113.{}", number(node));
        host.public.insert(line.option("public").unwrap_or(&own).parse().expect("an address"));
    }
    if !line.has("no-dns") {
        host.dns_providers.insert("knot".to_owned(), true);
    }
    EntryReport {
        host,
        is_stopping: line.has("stopping"),
        has_proxy: !line.has("no-proxy"),
        serves_http: !line.has("no-http"),
        address: address_report(state, line),
        ..EntryReport::default()
    }
}

fn address_report(state: &State, line: &Line<'_>) -> Option<AddressReport> {
    let address = state.entry_settings()?.address?;
    let status = if line.has("held") {
        AddressStatus::Held { interface: "eth0".to_owned() }
    } else if line.has("conflict") {
        AddressStatus::Conflict {
            address: address.ipv4.into(),
            mac: "02:00:00:00:00:99".to_owned(),
        }
    } else if line.has("failed") {
        AddressStatus::Failed { cause: "entry.command exited with 1: bad token s3cret".to_owned() }
    } else {
        return None;
    };
    Some(AddressReport { address, status })
}

fn check_hosts(harness: &Harness, line: &Line<'_>) -> Result<(), Fault> {
    let mut preview = harness.state.clone();
    let index = preview.applied_index + 1;
    let envelope = fixture::envelope(u64::MAX, harness.clock, settings(line));
    jaco_state::apply(&mut preview, index, &envelope).result?;
    let up = preview.nodes.keys().filter(|id| preview.is_alive(id));
    let hosts = BTreeMap::from_iter(up.map(|id| (id.clone(), report(&preview, id, line).host)));
    let Command::ChangeSettings { set, .. } = settings(line) else { unreachable!() };
    check_entry_hosts(&preview, &set, &hosts)
}

fn names_step(harness: &Harness, line: &Line<'_>) -> Option<EntryChange> {
    let records = wanted_entry_records(&harness.state, now(harness))?;
    Some(match line.word(1) {
        "publish" => EntryChange::Publish { addresses: records.addresses },
        "confirm" => {
            let foreign = Fault::new(ErrorCode::EntryConflict, "example.com has A 198.51.100.9");
            EntryChange::Confirm { records, conflict: line.has("foreign").then_some(foreign) }
        }
        "fail" => {
            EntryChange::Fail { fault: Fault::new(ErrorCode::Unreachable, "zone s3cret: 429") }
        }
        verb => panic!("unknown verb {verb}"),
    })
}

fn change(change: EntryChange) -> Command {
    Command::ChangeEntry { change: Box::new(change) }
}

fn recovery(kind: RecoveryKind) -> Recovery {
    let lineage = Lineage { epoch: 2, id: 7 };
    Recovery { lineage, kind, from: LogOutline::default(), absent: [].into() }
}

fn rescue() -> Command {
    let recovery = recovery(RecoveryKind::Rescue);
    let rescue = Rescue { node: "n1".into(), raft_id: 90, recovery, reachable: [].into() };
    Command::Rescue(Box::new(rescue))
}

pub(crate) fn restore() -> Command {
    Command::Restore(Box::new(Restore {
        node: jaco_fixtures::node("n9", "n9", 99),
        recovery: recovery(RecoveryKind::Restore),
        keyring: Keyring::default(),
        content: [].into(),
        images: Vec::new(),
        paused: false,
        revoke_tokens: false,
    }))
}

fn lead(harness: &mut Harness) -> String {
    let mut text = String::new();
    for _ in 0..5 {
        let Some(next) = plan_entry(&harness.state, now(harness)).change else {
            return if text.is_empty() { "no change\n".to_owned() } else { text };
        };
        harness.run(change(next.clone())).expect("the state accepts its own plan");
        text += &match next {
            EntryChange::Expire { addresses } => format!("expired: {addresses:?}\n"),
            _ => {
                let event = harness.state.audit().last().expect("a move is audited");
                format!("{}{}\n", event.kind, crate::script::pairs(&event.payload))
            }
        };
    }
    panic!("the plan does not settle:\n{text}")
}

fn describe(fault: &Fault) -> String {
    match fault.detail("hint") {
        Some(hint) => format!("{fault}\n    {hint}"),
        None => fault.to_string(),
    }
}

fn summary(state: &State, now: WallMs) -> String {
    if state.entry_settings().is_none() {
        return "not set\n".to_owned();
    }
    let holder = state.entry_holder().map_or("nobody", |node| node.name.as_str());
    let candidates = entry_candidates(state, now);
    let candidates = Vec::from_iter(candidates.iter().map(|node| node.name.as_str())).join(" ");
    let progress = if is_entry_settled(state, now) { "settled" } else { "unsettled" };
    let mut lines = vec![format!("on {holder}, {progress}, candidates [{candidates}]")];
    for node in state.nodes.values() {
        let name = &node.name;
        if let Some(obstacle) = entry_obstacle(state, node, now) {
            lines.push(format!("  {name} {}", obstacle.phrase()));
        }
        if let Some(wait) = entry_wait(state, node) {
            assert!(!is_drained(state, node));
            let obstacle = obstacle_to_entry_move(state, wait).map(|cause| format!(": {cause}"));
            lines.push(format!("  waiting for {wait} on {name}{}", obstacle.unwrap_or_default()));
        }
    }
    if let Some(records) = wanted_entry_records(state, now) {
        lines.push(format!("  records {:?}", records.addresses));
    }
    lines.extend(entry_problem(state, now).map(|fault| format!("  problem: {}", describe(&fault))));
    lines.extend(entry_warning(state, now).map(|warning| format!("  warning: {warning}")));
    if let Some(at) = plan_entry(state, now).revisit {
        lines.push(format!("  revisit in {}s", (at.0 - now.0) / 1_000));
    }
    lines.join("\n") + "\n"
}

const BOTH: &str = "set address=192.168.1.50 names=example.com";

#[test]
fn a_state_without_an_entry_has_no_trace_of_one() {
    let mut harness = cluster(3);
    let before = harness.state.to_sections();
    play(&mut harness, &["report n1", "set address=192.168.1.50", "report n1,n2,n3", "lead"]);
    let names = |state: &State| Vec::from_iter(state.to_sections().into_iter().map(|one| one.name));
    assert!(names(&harness.state).ends_with(&["entry".to_owned(), "entry_nodes".to_owned()]));
    play(&mut harness, &["set address-", "report n1"]);
    assert_eq!(names(&harness.state), Vec::from_iter(before.into_iter().map(|one| one.name)));
}

#[test]
fn a_move_from_an_outdated_state_is_rejected_and_a_repeated_one_is_not_audited() {
    let mut harness = cluster(3);
    play(&mut harness, &[BOTH, "report n1,n2,n3", "lead", "down n3"]);
    let mut propose = |from: &str, to: &str| {
        let next = EntryChange::Move {
            from: Some(from.into()),
            to: Some(to.into()),
            reason: "down".to_owned(),
        };
        let applied = harness.apply(change(next));
        applied.result.map(|_| !applied.events.is_empty()).map_err(|fault| fault.code)
    };
    assert_eq!(propose("n3", "n2"), Err(ErrorCode::Conflict));
    assert_eq!(propose("n1", "n3"), Err(ErrorCode::Conflict));
    assert_eq!(propose("n1", "n2"), Ok(true));
    assert_eq!(propose("n1", "n2"), Ok(false));
}

#[test]
fn a_restore_removes_the_settings_and_may_replace_the_old_records_once_they_are_set_again() {
    let mut harness = cluster(3);
    play(
        &mut harness,
        &["set names=example.com nodes=n1,n2", "report n1,n2,n3", "lead", "publish"],
    );
    assert_eq!(play(&mut harness, &["restore", "show"]), "not set\n");
    assert_eq!(harness.state.cluster.as_ref().unwrap().settings, BTreeMap::new());
    play(&mut harness, &["set names=example.com"]);
    let own = own_entry_addresses(&harness.state);
    assert_eq!(format!("{own:?}"), "{203.0.113.1, 203.0.113.2}");
}

#[test]
fn the_names_have_at_most_eight_nodes_and_keep_those_that_they_have() {
    let mut harness = cluster(9);
    let all = "report n1,n2,n3,n4,n5,n6,n7,n8,n9";
    play(&mut harness, &["set names=example.com", all, "down n1", "lead", "confirm", "up n1"]);
    let wanted = wanted_entry_records(&harness.state, now(&harness));
    assert_eq!(wanted.as_ref().unwrap().addresses.len(), 8);
    assert_eq!(wanted, harness.state.entry().unwrap().confirmed);
}

#[test]
fn a_token_of_one_deployment_sees_the_entry_without_the_output_of_its_failures() {
    let mut harness = cluster(1);
    play(&mut harness, &[BOTH, "report n1", "lead", "report n1 held", "fail", "report n1 failed"]);
    let whole = Arc::new(harness.state);
    let scopes = [TokenScope::DeployOne("shop".into())].into();
    let view = whole.visible_to(&Rights { scopes, ..Rights::default() });
    assert_eq!(view.entry_settings(), whole.entry_settings());
    assert_eq!(entry_problem(&view, WallMs(START)).unwrap().code, ErrorCode::HookFailed);
    assert_eq!(format!("{whole:?}").matches("s3cret").count(), 2);
    assert_eq!(format!("{view:?}").matches("s3cret").count(), 0);
}
