//! Tests of a single core: late and unknown replies, observer quorums and proposals.

use jaco_kit_core::{Core, Mono, Now, Restart, Wall};
use jaco_liveness_core::{Effect, Heartbeat, Input, LivenessCore, Peer, Settings};
use jaco_model::command::Command;
use jaco_model::{NodeId, NodeName};
use std::collections::VecDeque;

pub(crate) fn id(n: usize) -> NodeId {
    NodeId::new(format!("{n:032x}"))
}

pub(crate) fn peers(count: usize, voters: usize) -> Vec<Peer> {
    let peer = |n| Peer {
        node: id(n),
        name: NodeName::new(format!("node-{n}")),
        voter: n < voters,
        is_down: false,
        is_held_down: false,
        epoch: 0,
    };
    (0..count).map(peer).collect()
}

pub(crate) fn at(millis: u64) -> Now {
    Now { mono: Mono(millis), wall: Wall(0) }
}

fn core(count: usize, voters: usize) -> LivenessCore {
    let mut core = LivenessCore::new(id(0), Settings::default(), 3);
    assert!(core.step(at(0), Input::Members(peers(count, voters))).is_empty());
    core
}

/// Runs the core until `until` without replying to probes. Returns all effects except probes.
fn run_without_replies(core: &mut LivenessCore, until: u64) -> Vec<(u64, Effect)> {
    let mut emitted = Vec::new();
    while let Some(deadline) = core.deadline().filter(|deadline| deadline.0 <= until) {
        let effects = core.wake(at(deadline.0));
        core.check_invariants();
        let others = effects
            .into_iter()
            .filter(|e| !matches!(e, Effect::Probe { .. } | Effect::ProbeWitness));
        emitted.extend(others.map(|effect| (deadline.0, effect)));
    }
    emitted
}

/// Runs the core until `until`; each peer replies at once or not at all. Returns the proposals.
fn run_with_replies(
    core: &mut LivenessCore,
    until: u64,
    mut reply: impl FnMut(usize) -> Option<Heartbeat>,
) -> Vec<Command> {
    let mut commands = Vec::new();
    while let Some(deadline) = core.deadline().filter(|deadline| deadline.0 <= until) {
        let mut effects = VecDeque::from(core.wake(at(deadline.0)));
        while let Some(effect) = effects.pop_front() {
            core.check_invariants();
            match effect {
                Effect::ProbeWitness | Effect::WitnessMissing(_) => {}
                Effect::Probe { op, peer, .. } => {
                    if let Some(heartbeat) = reply((0..99).find(|n| id(*n) == peer).unwrap()) {
                        let input = Input::ProbeSucceeded { op, from: peer, heartbeat };
                        effects.extend(core.step(at(deadline.0), input));
                    }
                }
                Effect::Propose { command, .. } => commands.push(command),
                Effect::Suspects(_) | Effect::Restarting(_) => {}
            }
        }
    }
    commands
}

/// Returns true if the leader of eight nodes declares the last one down. The leader cannot reach
/// it; the arguments count the other observers that suspect it, reach it and are impaired.
fn is_declared(suspecting: usize, clear: usize, impaired: usize) -> bool {
    let mut core = core(8, 7);
    core.step(at(0), Input::Leadership(true));
    let commands = run_with_replies(&mut core, 8_000, |peer| {
        let suspects = (peer <= suspecting).then(|| id(7)).into_iter().collect();
        let is_impaired = peer > suspecting + clear && peer <= suspecting + clear + impaired;
        let is_there = peer <= suspecting + clear + impaired;
        is_there.then(|| Heartbeat { suspects, impaired: is_impaired, ..Heartbeat::default() })
    });
    commands.iter().any(|command| match command {
        Command::SetLiveness { node, up: false, .. } => *node == id(7),
        _ => false,
    })
}

#[test]
fn half_of_the_counted_observers_must_agree() {
    // The leader is an additional suspecting observer.
    let cases = [
        ((6, 0, 0), true),
        ((3, 3, 0), true),
        ((2, 4, 0), false),
        ((2, 3, 1), true),
        ((2, 3, 0), true),
        ((1, 5, 0), false),
        ((1, 2, 3), true),
        ((1, 3, 2), false),
        ((0, 0, 6), false),
        ((0, 1, 5), false),
        ((0, 6, 0), false),
    ];
    for ((suspecting, clear, impaired), expected) in cases {
        let declared = is_declared(suspecting, clear, impaired);
        assert_eq!(declared, expected, "{suspecting} suspect it, {clear} do not, {impaired}");
    }
}

#[test]
fn a_leader_that_reaches_a_node_does_not_declare_it_down() {
    let mut core = core(8, 7);
    core.step(at(0), Input::Leadership(true));
    let commands = run_with_replies(&mut core, 20_000, |peer| {
        let suspects = (peer < 7).then(|| id(7)).into_iter().collect();
        Some(Heartbeat { suspects, ..Heartbeat::default() })
    });
    assert!(commands.is_empty(), "{commands:?}");
}

#[test]
fn a_node_is_declared_up_once_it_has_caught_up() {
    let mut members = peers(3, 3);
    members[2].is_down = true;
    members[2].epoch = 1;
    let cases = [(1, 50, true), (1, 49, false), (0, 50, false)];
    for (epoch, applied_index, expected) in cases {
        let mut core = LivenessCore::new(id(0), Settings::default(), 3);
        core.step(at(0), Input::Applied(50));
        core.step(at(0), Input::Members(members.clone()));
        core.step(at(0), Input::Leadership(true));
        let heartbeat = Heartbeat { epoch, applied_index, ..Heartbeat::default() };
        let commands = run_with_replies(&mut core, 30_000, |_| Some(heartbeat.clone()));
        assert_eq!(!commands.is_empty(), expected, "{epoch} {applied_index}");
    }
}

#[test]
fn replies_before_going_down_do_not_count_towards_recovery() {
    let mut members = peers(3, 3);
    let mut core = core(3, 3);
    run_with_replies(&mut core, 60_000, |_| Some(Heartbeat::default()));
    members[2].is_down = true;
    members[2].epoch = 1;
    core.step(at(60_000), Input::Members(members));
    core.step(at(60_000), Input::Leadership(true));
    let heartbeat = Heartbeat { epoch: 1, ..Heartbeat::default() };
    let early = run_with_replies(&mut core, 60_500, |_| Some(heartbeat.clone()));
    assert!(early.is_empty(), "{early:?}");
    assert_eq!(run_with_replies(&mut core, 61_500, |_| Some(heartbeat.clone())).len(), 1);
}

/// Returns true if the leader of five nodes declares the last one down. It cannot reach that node,
/// and the other three are impaired.
fn is_declared_by_silence(n_silent: usize) -> bool {
    let mut core = core(5, 5);
    core.step(at(0), Input::Leadership(true));
    let reply = |peer| {
        let silent = (peer <= n_silent).then(|| id(4)).into_iter().collect();
        let suspects = [id(4)].into();
        (peer < 4).then(|| Heartbeat { impaired: true, suspects, silent, ..Heartbeat::default() })
    };
    assert!(run_with_replies(&mut core, 10_000, reply).is_empty());
    !run_with_replies(&mut core, 12_000, reply).is_empty()
}

#[test]
fn impaired_observers_count_only_for_a_node_that_is_silent() {
    assert!(!is_declared_by_silence(0));
    assert!(is_declared_by_silence(1));
}

#[test]
fn one_long_stall_makes_no_peer_silent() {
    let mut core = core(2, 1);
    run_without_replies(&mut core, 2_000);
    core.wake(at(60_000));
    assert!(core.heartbeat().silent.is_empty());
    run_without_replies(&mut core, 63_000);
    assert_eq!(core.heartbeat().silent, [id(1)].into());
}

#[test]
fn a_reply_after_the_timeout_ends_a_suspicion() {
    let mut core = core(2, 1);
    let first = core.wake(at(core.deadline().unwrap().0));
    let [Effect::Probe { op, .. }] = first[..] else { panic!("{first:?}") };
    run_without_replies(&mut core, 3_000);
    let reply = Input::ProbeSucceeded { op, from: id(1), heartbeat: Heartbeat::default() };
    assert_eq!(core.step(at(3_000), reply), [Effect::Suspects([].into())]);
}

#[test]
fn heartbeats_from_non_peers_are_ignored() {
    let mut core = core(3, 3);
    for from in [id(0), id(77)] {
        let heartbeat = Heartbeat { applied_index: 9, ..Heartbeat::default() };
        core.step(at(1), Input::ProbeReceived { from, heartbeat });
    }
    assert!(core.view().values().all(|peer| peer.last_contact.is_none()));
}

#[test]
fn a_proposal_is_not_repeated_during_the_cooldown() {
    let mut core = core(2, 1);
    core.step(at(0), Input::Leadership(true));
    let emitted = run_without_replies(&mut core, 60_000);
    let proposals: Vec<_> = emitted
        .iter()
        .filter_map(|(at, effect)| match effect {
            Effect::Propose { op, .. } => Some((*at, *op)),
            _ => None,
        })
        .collect();
    let [(_, op)] = proposals[..] else { panic!("expected one proposal: {emitted:?}") };
    core.step(at(60_000), Input::Proposed { op, result: Ok(()) });
    assert!(run_without_replies(&mut core, 60_999).is_empty());
    let again = run_without_replies(&mut core, 62_000);
    assert!(matches!(again[..], [(_, Effect::Propose { .. })]), "{again:?}");
}

#[test]
fn a_former_leader_drops_its_proposals() {
    let mut core = core(2, 1);
    core.step(at(0), Input::Leadership(true));
    assert_eq!(run_without_replies(&mut core, 10_000).len(), 2, "suspects, and a proposal");
    core.step(at(10_000), Input::Leadership(false));
    assert!(run_without_replies(&mut core, 20_000).is_empty());
    let effects = core.step(at(20_000), Input::Leadership(true));
    assert!(matches!(effects[..], [Effect::ProbeWitness, Effect::Propose { .. }]), "{effects:?}");
}

#[test]
fn a_heartbeat_lists_at_most_64_suspects() {
    let mut core = core(120, 7);
    core.step(at(0), Input::Leadership(true));
    let emitted = run_without_replies(&mut core, 3_000);
    let Some((_, Effect::Suspects(all))) = emitted.last() else { panic!("{emitted:?}") };
    assert_eq!(all.len(), 119);
    let heartbeat = core.heartbeat();
    assert_eq!(heartbeat.suspects.len(), 64);
    assert!(heartbeat.impaired, "all its probes failed");
    assert_eq!(Heartbeat::decode(&heartbeat.encode()).unwrap(), heartbeat);
}

#[test]
fn a_restart_that_does_not_come_is_announced_for_thirty_seconds() {
    let mut core = core(3, 3);
    let effects = core.step(at(5), Input::Pausing);
    let everybody = effects.iter().all(|effect| match effect {
        Effect::Probe { heartbeat, .. } => heartbeat.pausing,
        _ => false,
    });
    assert!(effects.len() == 2 && everybody, "{effects:?}");
    run_without_replies(&mut core, 29_900);
    assert!(core.heartbeat().pausing);
    run_without_replies(&mut core, 30_700);
    assert!(!core.heartbeat().pausing);
}

#[test]
fn a_peer_that_has_announced_a_restart_is_reported_until_it_is_overdue() {
    let mut core = core(3, 3);
    let heartbeat = Heartbeat { pausing: true, ..Heartbeat::default() };
    let effects = core.step(at(5), Input::ProbeReceived { from: id(1), heartbeat });
    assert!(effects.contains(&Effect::Restarting([id(1)].into())), "{effects:?}");
    let emitted = run_without_replies(&mut core, 31_000);
    let withdrawn = emitted.iter().find(|(_, effect)| *effect == Effect::Restarting([].into()));
    assert!(withdrawn.is_some_and(|(time, _)| *time > 30_000), "{emitted:?}");
}

#[test]
fn a_rebuilt_core_withdraws_the_suspects_of_its_predecessor_once_it_has_probed() {
    let mut core = LivenessCore::new(id(0), Settings::default(), 3);
    core.resume(at(0), 1);
    assert!(core.step(at(0), Input::Members(peers(3, 3))).is_empty());
    let mut reports = Vec::new();
    while let Some(now) = core.deadline().map(|due| due.0).filter(|due| *due <= 10_000) {
        let mut effects = core.wake(at(now));
        while let Some(effect) = effects.pop() {
            match effect {
                Effect::Probe { op, peer: from, .. } => {
                    assert_eq!(op.0 >> 32, 1, "an id of the new epoch");
                    let heartbeat = Heartbeat::default();
                    effects
                        .extend(core.step(at(now), Input::ProbeSucceeded { op, from, heartbeat }));
                }
                Effect::Suspects(suspects) => reports.push((now >= 3_000, suspects.len())),
                _ => {}
            }
        }
    }
    assert_eq!(reports, [(true, 0)]);
}

#[test]
fn a_node_that_is_held_down_returns_only_once_it_is_steady() {
    let mut core = core(3, 3);
    let mut members = peers(3, 3);
    members[2].is_down = true;
    members[2].is_held_down = true;
    core.step(at(0), Input::Members(members));
    core.step(at(0), Input::Leadership(true));
    for (until, is_reachable) in [(25_000, true), (30_000, false), (55_000, true)] {
        let reply = |peer: usize| (peer != 2 || is_reachable).then(Heartbeat::default);
        assert!(run_with_replies(&mut core, until, reply).is_empty(), "{until}");
    }
    let commands = run_with_replies(&mut core, 62_000, |_| Some(Heartbeat::default()));
    assert!(matches!(commands[..], [Command::SetLiveness { up: true, .. }]), "{commands:?}");
}
