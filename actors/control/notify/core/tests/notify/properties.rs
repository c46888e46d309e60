//! Properties of the alerts under random failures, and at the limits.

use crate::cluster::{CHANNELS, Cluster};
use jaco_model::entity::Incident;
use jaco_model::view::ProblemKind;
use proptest::prelude::*;
use std::collections::BTreeSet;

const COMMANDS: [&str; 16] = [
    "down n1",
    "up n1",
    "down n2",
    "up n2",
    "leader n0",
    "leader n1",
    "leader n2",
    "leader none",
    "reject chat",
    "accept chat",
    "reject n1",
    "accept n1",
    "wait 1",
    "wait 7",
    "wait 40",
    "wait 400",
];

fn started() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.run("leader n0");
    cluster.run("wait 30");
    cluster
}

/// Returns the names of many nodes.
fn many(count: usize) -> String {
    (0..count).map(|n| format!("m{n}")).collect::<Vec<_>>().join(" ")
}

proptest! {
    #[test]
    fn each_subject_alternates_between_one_beginning_and_its_end(
        commands in prop::collection::vec(prop::sample::select(&COMMANDS[..]), 0..80),
    ) {
        let mut cluster = started();
        let healing = ["leader n0", "up n1 n2", "accept chat", "accept n1", "wait 3000"];
        commands.into_iter().chain(healing).for_each(|line| cluster.run(line));
        prop_assert!(cluster.state.incidents.is_empty());
        let subjects = [ProblemKind::NodeLost, ProblemKind::NoLeader]
            .into_iter()
            .flat_map(|kind| ["n0", "n1", "n2"].map(|node| (kind, node)));
        for subject in subjects {
            let [chat, mail] = CHANNELS.map(|channel| {
                let all = cluster.accepted.iter().filter(|(to, _)| to == channel);
                let own = all.filter(|(_, alert)| (alert.kind, alert.subject.as_str()) == subject);
                let mut alerts = Vec::new();
                for (_, alert) in own {
let id = alert.id.as_str();
let is_end = alert.ended.is_some();
                    // The end of `no_leader` stands for a beginning that has not arrived in time.
                    let is_new = alerts.iter().all(|(known, _)| *known != id);
                    if is_end && is_new && alert.kind == ProblemKind::NoLeader {
                        alerts.push((id, false));
                    }
                    alerts.push((id, is_end));
                }
                alerts
            });
            prop_assert_eq!(&chat, &mail);
            let ids: BTreeSet<&str> = chat.iter().map(|(id, _)| *id).collect();
            prop_assert_eq!(chat.len(), 2 * ids.len());
            for pair in chat.chunks(2) {
                prop_assert_eq!(pair, [(pair[0].0, false), (pair[0].0, true)]);
            }
        }
    }
}

#[test]
fn nothing_is_written_while_all_is_well() {
    let mut cluster = started();
    for line in ["leader n1", "wait 600", "channels", "wait 600"] {
        cluster.run(line);
    }
    assert_eq!((cluster.written, cluster.accepted.len()), (0, 0));
}

#[test]
fn the_end_of_a_crash_loop_writes_only_its_alert() {
    let mut cluster = started();
    for line in ["level 10", "channels", "deploy", "web serves", "crashes 4 up 600 down 0"] {
        cluster.run(line);
    }
    let before = cluster.written;
    cluster.run("wait 1799");
    assert_eq!((cluster.written, cluster.state.incidents.len()), (before, 1));
    cluster.run("wait 86400");
    // The end of the incident, and the removal of its record.
    assert_eq!((cluster.written, cluster.state.incidents.len()), (before + 2, 0));
}

#[test]
fn a_member_that_has_its_leader_back_sends_only_the_end() {
    let mut cluster = started();
    let outage = ["channels chat", "reject chat", "leader none", "wait 62"];
    for line in outage.into_iter().chain(["leader n0", "accept chat", "wait 200"]) {
        cluster.run(line);
    }
    let ends = Vec::from_iter(cluster.accepted.iter().map(|(_, alert)| alert.ended.is_some()));
    assert_eq!(ends, [true; 3]);
}

#[test]
fn an_end_keeps_its_time_if_the_leader_is_lost_before_it_is_sent() {
    let mut cluster = started();
    let outage = ["down n2", "wait 20", "up n2", "wait 2", "leader none", "wait 50"];
    for line in outage.into_iter().chain(["leader n1", "wait 30"]) {
        cluster.run(line);
    }
    let (_, end) = cluster.accepted.last().unwrap();
    assert_eq!(end.ended.map(|at| (at.0 - end.since.0 + 1_000) / 10_000), Some(2));
}

#[test]
fn a_storm_is_paced_and_complete() {
    let mut cluster = started();
    cluster.run("channels chat");
    cluster.run(&format!("down {}", many(150)));
    let counts = ["wait 6", "wait 60", "wait 700"].map(|line| {
        cluster.run(line);
        cluster.accepted.len()
    });
    assert_eq!(counts, [10, 22, 150]);
}

#[test]
fn the_backlog_of_a_dead_channel_is_bounded_and_gives_way() {
    let mut cluster = started();
    let names = many(Incident::KEPT);
    let down = format!("down {names}");
    let up = format!("up {names}");
    for line in ["channels chat", "reject chat", &down, "wait 20", &up, "wait 30"] {
        cluster.run(line);
    }
    cluster.run("down n1");
    cluster.run("wait 10");
    let incidents = &cluster.state.incidents;
    assert!(incidents.len() <= Incident::KEPT && incidents.len() >= Incident::KEPT - 1);
    assert!(incidents.values().any(|incident| incident.problem.subject == "n1"));
}
