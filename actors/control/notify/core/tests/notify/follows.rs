//! The alerts of a follow that stays stuck.

use crate::cluster::Cluster;
use jaco_fixtures::follow;
use jaco_model::command::{Command, FollowFinding, FollowNews, FollowReport};
use jaco_model::entity::IncidentCause;
use jaco_model::{ErrorCode, Fault, level};

fn report(cluster: &mut Cluster, commit: &str, finding: FollowFinding) {
    let basis = cluster.state.follow_basis(&"shop".into(), cluster.state.cluster_time()).unwrap();
    let news = FollowNews::Checked { commit: commit.to_owned(), finding };
    let report = Box::new(FollowReport { deployment: "shop".into(), basis, news });
    cluster.apply(Command::ReportFollow { report });
    // A command of the scripts gives the new state to the cores.
    cluster.run("paused false");
    cluster.run("wait 60");
}

fn following() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.run(&format!("level {}", level::NEWEST));
    for line in ["channels chat", "leader n0", "deploy", "web serves"] {
        cluster.run(line);
    }
    cluster.apply(follow::add("shop", follow::settings("shop")));
    report(
        &mut cluster,
        "a",
        FollowFinding::Matches { result: "a".to_owned(), unfollowed: Vec::new() },
    );
    cluster
}

#[test]
fn each_cause_of_a_stuck_follow_is_sent_once() {
    let mut cluster = following();
    for (commit, code, cause) in [
        ("b", ErrorCode::ParseFailed, "a typo"),
        ("c", ErrorCode::ParseFailed, "a typo"),
        ("d", ErrorCode::InUse, "a renamed volume"),
    ] {
        report(&mut cluster, commit, FollowFinding::of_error(&Fault::new(code, cause), None));
        let alerts = cluster.accepted.iter().map(|(_, alert)| alert);
        let begun = alerts.filter(|alert| alert.ended.is_none() && alert.summary.contains(cause));
        assert_eq!(begun.count(), 1, "{commit}: {}", cluster.log);
    }
}

#[test]
fn an_outage_with_another_code_is_sent_once_it_has_lasted() {
    let mut cluster = following();
    for (code, cause, seconds, sent) in [
        (ErrorCode::RepositoryUnavailable, "no route", 1800, 1),
        (ErrorCode::StorageFailed, "a brief error", 60, 0),
        (ErrorCode::RepositoryUnavailable, "other words", 1800, 0),
        (ErrorCode::StorageFailed, "a bad disk", 1800, 1),
    ] {
        report(&mut cluster, "b", FollowFinding::Delayed(Fault::new(code, cause)));
        cluster.run(&format!("wait {seconds}"));
        let alerts = cluster.accepted.iter().map(|(_, alert)| alert);
        let begun = alerts.filter(|alert| alert.ended.is_none() && alert.summary.contains(cause));
        assert_eq!(begun.count(), sent, "{cause}: {}", cluster.log);
    }
    let open = cluster.state.incidents.values().find(|incident| incident.end.is_none()).unwrap();
    assert_eq!(open.causes, [IncidentCause::Outage(ErrorCode::StorageFailed)]);
}
