//! Tests of the scheduling of writes, read-backs and repairs.

use crate::fixture::{add_scope, block, example};
use crate::world::World;
use jaco_firewall_core::{FlowFilter, Input, Isolation, Policy, Reason, Report, Ruleset, ruleset};
use std::assert_matches;
use std::sync::Arc;

fn started(policy: &Policy) -> World {
    let mut world = World::new();
    world.run(5_000);
    assert!(world.log.is_empty(), "nothing is done before there is a policy");
    world.step(Input::PolicyChanged(Arc::new(policy.clone())));
    world.run(500);
    assert!(world.core.is_settled());
    assert_eq!(world.table, Some(ruleset(policy)));
    world
}

fn kinds(world: &mut World) -> Vec<String> {
    let lines = std::mem::take(&mut world.log);
    lines.iter().map(|line| line.split_once(' ').unwrap().1.to_owned()).collect()
}

#[test]
fn startup_reads_writes_and_runs_the_self_test() {
    let mut world = started(&example());
    assert_eq!(kinds(&mut world), ["read", "write", "read"]);
    assert_eq!(world.reports, [Report::Isolation(Isolation::Available)]);
    assert_matches!(world.ended.as_slice(), [FlowFilter::Forbidden(_)]);
}

/// Release 0.9.0 leaves the empty set `fence` and its counter.
#[test]
fn the_table_of_another_release_is_replaced_in_one_write_that_ends_no_allowed_connection() {
    let mut left = ruleset(&example());
    let mut fence = left.sets["node_addr"].clone();
    fence.elements.clear();
    left.sets.insert("fence".to_owned(), fence);
    left.counters.insert("drop_fence".to_owned());
    let mut world = World::new();
    world.table = Some(left);

    world.step(Input::PolicyChanged(Arc::new(example())));
    world.run(500);

    assert_eq!(world.table, Some(ruleset(&example())));
    assert_eq!(kinds(&mut world), ["read", "write", "read"]);
    assert_eq!(world.reports, [Report::Isolation(Isolation::Available)]);
    assert_matches!(world.ended.as_slice(), [FlowFilter::Forbidden(_)]);
}

#[test]
fn changes_are_debounced_and_update_only_elements() {
    let mut world = started(&example());
    let first = world.now;
    let mut policy = example();
    for number in 10..20 {
        add_scope(&mut policy, &format!("jaco-{number}"), block(number, 26), &[], false);
        world.step(Input::PolicyChanged(Arc::new(policy.clone())));
        world.run(7);
    }
    world.run(300);
    assert_eq!(world.table, Some(ruleset(&policy)));
    let writes: Vec<String> =
        world.log.iter().filter(|line| line.contains("elements")).cloned().collect();
    assert_eq!(writes.len(), 2, "{:?}", world.log);
    let at: u64 = writes[0].split_once(' ').unwrap().0.parse().unwrap();
    assert!((50..=53).contains(&(at - first)), "{at} {first}");
    assert!(!world.log[3..].iter().any(|line| line.ends_with("write")), "{:?}", world.log);
}

#[test]
fn what_is_revoked_loses_its_connections() {
    let mut world = started(&example());
    world.ended.clear();
    let mut policy = example();
    let mut scope = policy.scopes.pop_first().unwrap();
    scope.remote.remove(&block(2, 26));
    policy.scopes.insert(scope);
    world.step(Input::PolicyChanged(Arc::new(policy)));
    world.run(300);
    let local = block(0, 26);
    let gone = block(2, 26);
    let between = |source, destination| FlowFilter::Between { source, destination, port: None };
    assert_eq!(world.ended, [between(local, gone), between(gone, local)]);
}

#[test]
fn a_flushed_table_is_restored_and_forbidden_connections_end() {
    let mut world = started(&example());
    kinds(&mut world);
    world.reports.clear();
    world.ended.clear();
    let before = world.now;
    world.tamper(true, |table| *table = None);
    world.run(200);
    assert_eq!(world.table, Some(ruleset(&example())));
    assert!(world.core.isolation().is_available());
    assert_eq!(kinds(&mut world), ["read", "write", "read"]);
    assert_matches!(world.ended.as_slice(), [FlowFilter::Forbidden(_)]);
    let [_, _, Report::Reconciled { difference, by, took, count: 1 }] = world.reports.as_slice()
    else {
        panic!("{:?}", world.reports)
    };
    assert_eq!((difference.as_str(), by.as_deref()), ("the table is gone", Some("nft")));
    assert!(took.as_millis() < 100 && world.now - before < 1_000);
}

#[test]
fn the_periodic_read_back_finds_unnotified_drift() {
    let mut world = started(&example());
    let damages: [fn(&mut Ruleset); 5] = [
        |table| {
            table.chains.get_mut("forward").unwrap().rules.remove(3);
        },
        |table| table.chains.get_mut("pre").unwrap().rules.swap(1, 2),
        |table| {
            table.sets.get_mut("bridge_src_26").unwrap().elements.pop_first();
        },
        |table| table.chains.get_mut("pre").unwrap().priority = 0,
        |table| {
            table.foreign.insert("the table sleeps".to_owned());
        },
    ];
    for damage in damages {
        world.tamper(false, |table| damage(table.as_mut().unwrap()));
        world.run(30_100);
        assert_eq!(world.table, Some(ruleset(&example())));
        assert!(world.core.is_settled());
    }
}

#[test]
fn repairs_are_reported_once_a_minute_with_their_count() {
    let mut world = started(&example());
    world.reports.clear();
    for _ in 0..10 {
        world.tamper(true, |table| *table = None);
        world.run(1_000);
    }
    world.run(120_000);
    let counts: Vec<u32> = world
        .reports
        .iter()
        .filter_map(|report| match report {
            Report::Reconciled { count, .. } => Some(*count),
            _ => None,
        })
        .collect();
    assert_eq!(counts, [1, 9]);
}

#[test]
fn rejected_writes_are_retried_with_back_off() {
    let mut world = World::new();
    world.rejects = true;
    world.step(Input::PolicyChanged(Arc::new(example())));
    world.run(120_000);
    let tries = world.log.iter().filter(|line| line.ends_with("write")).count();
    assert!((6..=9).contains(&tries), "{:?}", world.log);
    let Isolation::Unavailable { reason: Reason::Rejected(_), exposed } = world.core.isolation()
    else {
        panic!("{:?}", world.core.isolation())
    };
    assert!(exposed, "no table for two minutes");
    world.rejects = false;
    world.run(40_000);
    assert!(world.core.is_settled());
}

#[test]
fn a_table_that_is_not_what_was_written_keeps_containers_from_starting() {
    let mut world = World::new();
    world.corrupts = true;
    world.step(Input::PolicyChanged(Arc::new(example())));
    world.run(10_000);
    assert_matches!(
        world.core.isolation(),
        Isolation::Unavailable { reason: Reason::SelfTest(_), exposed: false }
    );
    let is_failure = |report: &&Report| matches!(report, Report::SelfTestFailed { .. });
    assert!(world.reports.iter().filter(is_failure).count() >= 2);
    assert!(!world.reports.contains(&Report::Isolation(Isolation::Available)));
    world.corrupts = false;
    world.run(40_000);
    assert!(world.core.is_settled());
}

#[test]
fn changes_to_other_tables_cause_a_read_but_no_full_write() {
    let mut world = started(&example());
    kinds(&mut world);
    world.generation += 5;
    let mut policy = example();
    policy.published_udp.insert(443);
    world.step(Input::PolicyChanged(Arc::new(policy.clone())));
    world.run(300);
    assert_eq!(kinds(&mut world), ["elements 1", "read", "elements 1"]);
    assert_eq!(world.table, Some(ruleset(&policy)));
    assert!(world.core.is_settled());
}

#[test]
fn an_idle_core_only_reads_twice_a_minute() {
    let mut world = started(&example());
    kinds(&mut world);
    world.run(300_000);
    assert_eq!(kinds(&mut world), vec!["read"; 10]);
}

#[test]
fn changes_that_keep_failing_lead_to_a_full_write() {
    let mut world = started(&example());
    kinds(&mut world);
    world.rejects_elements = true;
    let mut policy = example();
    policy.published_udp.insert(443);
    world.step(Input::PolicyChanged(Arc::new(policy.clone())));
    world.run(25_000);
    assert!(!world.core.isolation().is_available());
    let lines = kinds(&mut world);
    let tries = lines.iter().filter(|line| line.starts_with("elements")).count();
    assert!((4..=6).contains(&tries) && !lines.contains(&"write".to_owned()), "{lines:?}");
    world.run(40_000);
    assert!(kinds(&mut world).contains(&"write".to_owned()));
    assert!(world.core.is_settled());
    assert_eq!(world.table, Some(ruleset(&policy)));
}

#[test]
fn conflicting_reads_are_retried_immediately_then_with_back_off() {
    let mut world = World::new();
    world.torn = 3;
    world.step(Input::PolicyChanged(Arc::new(example())));
    assert!(world.core.isolation().is_available(), "{:?}", world.log);
    kinds(&mut world);
    world.torn = 40;
    // The periodic read, and then the first back-off of about a second.
    world.run(31_300);
    assert_matches!(
        world.core.isolation(),
        Isolation::Unavailable { reason: Reason::Unreadable(_), .. }
    );
    assert_eq!(kinds(&mut world), vec!["read"; 12]);
    world.run(120_000);
    assert!(world.core.is_settled());
}

#[test]
fn a_burst_of_changes_to_other_tables_leaves_isolation_available() {
    let mut world = started(&example());
    world.reports.clear();
    world.generation += 1;
    world.torn = 8;
    let mut policy = example();
    policy.published_udp.insert(443);
    world.step(Input::PolicyChanged(Arc::new(policy.clone())));
    world.run(1_500);
    assert_eq!(world.table, Some(ruleset(&policy)));
    assert!(world.reports.is_empty(), "{:?}", world.reports);
}

#[test]
fn without_a_table_for_ten_seconds_the_node_counts_as_exposed() {
    let mut world = World::new();
    world.rejects = true;
    world.step(Input::PolicyChanged(Arc::new(example())));
    let exposed = |world: &World| {
        matches!(world.core.isolation(), Isolation::Unavailable { exposed: true, .. })
    };
    world.run(9_900);
    assert!(!exposed(&world));
    world.run(200);
    assert!(exposed(&world));
    assert_matches!(
        world.reports.last(),
        Some(Report::Isolation(Isolation::Unavailable { exposed: true, .. }))
    );
}
