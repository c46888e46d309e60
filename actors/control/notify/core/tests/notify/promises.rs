//! The alert about a deployment with `standby: auto` that would no longer survive a host.

use crate::cluster::Cluster;
use crate::lost_hosts::received;
use jaco_fixtures as fixtures;
use jaco_model::entity::Promise;
use jaco_model::level;
use jaco_model::spec::{Failover, StandbySpec};
use jaco_views::SurvivalView;

fn cluster_with(failover: Failover, channels: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.run(&format!("level {}", level::NEWEST));
    let mut db = fixtures::service("db", &[]);
    db.container.mounts.push(fixtures::bind("/srv/db"));
    db.standby = Some(StandbySpec::new(failover));
    cluster.apply(fixtures::apply(fixtures::deployment("shop", &[db])));
    cluster.run(&format!("channels {channels}"));
    cluster.run("leader n0");
    cluster
}

/// Lets a verdict last, and returns the number of messages about the protection so far.
fn judge(cluster: &mut Cluster, survives: bool, minutes: u64) -> usize {
    cluster.survey.insert("shop".into(), SurvivalView { survives, ..SurvivalView::default() });
    cluster.run(&format!("wait {}", minutes * 60));
    received(cluster, "chat").matches("protection_lost").count()
}

#[test]
fn a_promise_that_has_held_raises_an_alert_after_15_minutes() {
    let mut cluster = cluster_with(Failover::Auto, "chat");
    assert_eq!(judge(&mut cluster, false, 60), 0, "it has never held");
    for _ in 0..2 {
        judge(&mut cluster, true, 1);
        assert_eq!(judge(&mut cluster, false, 14), 0);
    }
    cluster.run("leader n1");
    assert_eq!(judge(&mut cluster, false, 2), 1, "a new leader goes on counting");
    assert_eq!(judge(&mut cluster, true, 1), 2);
}

#[test]
fn a_promise_needs_auto_but_no_channel_and_is_written_once() {
    for (failover, promise) in [(Failover::Auto, Some(Promise::Held)), (Failover::Manual, None)] {
        let mut cluster = cluster_with(failover, "");
        let before = cluster.written;
        judge(&mut cluster, true, 10);
        assert_eq!(cluster.written - before, u64::from(promise.is_some()));
        assert_eq!(cluster.state.deployments["shop"].promise, promise);
    }
}
