//! Tests of the verdict, the forecast and the alert of a group with `sync`.

use super::Cluster;
use super::sync::SYNC;
use jaco_model::command::{Command, SyncReport};
use jaco_model::entity::OutOfSync;
use jaco_model::view::ProblemKind::{DataDiverged, StandbyNotInSync};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_queries::wait_for_old_files;

fn out_of_sync() -> Cluster {
    let mut cluster = Cluster::in_sync(SYNC);
    cluster.withdraw(cluster.record().number);
    cluster
}

fn refuse_login(cluster: &mut Cluster) {
    let fault = Fault::new(ErrorCode::ValidationFailed, "no login").with("hint", "add a line");
    cluster.report_sync(SyncReport::Hindered { reason: OutOfSync::Unfit(fault) });
}

#[test]
fn the_verdict_follows_the_record_and_is_what_the_loss_then_does() {
    for (mut cluster, expected) in [
        (Cluster::protected(SYNC), "Survives any host: back in about 130s"),
        (Cluster::in_sync(SYNC), "Survives any host: back in about 13s"),
        (out_of_sync(), "Does not survive a: the standby of db on b is not in sync"),
    ] {
        let verdict = cluster.verdict();
        assert_eq!(verdict.summary, expected);
        cluster.lose("a");
        cluster.wait(verdict.back_in_seconds.unwrap_or(600));
        assert_eq!(cluster.primary() == "b", verdict.survives, "{expected}");
    }
}

#[test]
fn another_writer_adds_its_lease_to_the_verdict() {
    let cluster = Cluster::in_sync(&format!("{SYNC}; web volume=data"));
    assert_eq!(cluster.verdict().summary, "Survives any host: back in about 27s");
    let hint = "up to 103s later if the standby's other files are over 10s old";
    assert_eq!(cluster.verdict().hint.as_deref(), Some(hint));
}

#[test]
fn the_verdict_explains_the_longer_wait_after_a_takeover() {
    let mut cluster = Cluster::in_sync(SYNC);
    cluster.lose("a");
    cluster.wait(30);
    cluster.world.set_alive("a", true);
    cluster.wait(30);
    cluster.enter_sync();
    let hint = "a takeover waits 1m for now, because the last one was only minutes ago";
    assert_eq!(cluster.verdict().hint.as_deref(), Some(hint));
    cluster.wait(600);
    assert_eq!(cluster.verdict().hint, None);
}

#[test]
fn the_alert_of_a_diverged_copy_says_whether_all_commits_have_survived() {
    let services = format!("{SYNC}; web volume=data");
    for (mut cluster, was_in_sync) in
        [(Cluster::in_sync(&services), true), (Cluster::protected(&services), false)]
    {
        cluster.lose("a");
        cluster.wait(200);
        let summary = cluster.problem(DataDiverged).unwrap().summary;
        assert_eq!(summary.contains("each acknowledged commit"), was_in_sync, "{summary}");
    }
}

#[test]
fn only_the_old_files_of_another_writer_add_a_wait() {
    let wait = |services: &str, age_seconds| {
        let cluster = Cluster::in_sync(services);
        let state = &cluster.world.state;
        let group = state.group(state.standbys.keys().next().unwrap()).unwrap();
        wait_for_old_files(state, &group, Millis::secs(age_seconds))
    };
    let with_writer = format!("{SYNC}; web volume=data");
    assert_eq!(wait(&with_writer, 10), None);
    assert_eq!(wait(&with_writer, 11), Some(Millis::secs(103)));
    assert_eq!(wait(SYNC, 11), None);
}

#[test]
fn only_a_lasting_departure_ends_the_protection() {
    let mut cluster = out_of_sync();
    assert_eq!(cluster.settled_verdict().back_in_seconds, Some(13));
    let passed = Fault::new(ErrorCode::Unschedulable, "too few voters are up");
    cluster.report_sync(SyncReport::Hindered { reason: OutOfSync::Unfit(passed) });
    assert!(cluster.settled_verdict().survives);
    refuse_login(&mut cluster);
    assert!(!cluster.settled_verdict().survives);
}

#[test]
fn the_forecast_has_the_takeover_or_the_command() {
    let text = Cluster::in_sync(SYNC).announce_loss("a");
    let expected = "Nothing is needed now. A standby has taken over shop/db with each acknowledged";
    assert!(text.starts_with(expected), "{text}");
    let text = out_of_sync().announce_loss("a");
    let expected = "run `jaco promote shop/db` or bring a back (it left sync at 20";
    assert!(text.contains(expected), "{text}");
}

#[test]
fn a_group_that_does_not_return_to_sync_raises_an_alert_with_the_remedy() {
    let mut cluster = out_of_sync();
    cluster.wait(290);
    refuse_login(&mut cluster);
    assert_eq!(cluster.problem(StandbyNotInSync), None);
    cluster.wait(11);
    let alert = cluster.problem(StandbyNotInSync).unwrap();
    assert!(alert.summary.ends_with(": no login"), "{alert:?}");
    assert_eq!(alert.hint.as_deref(), Some("add a line"));
    cluster.enter_sync();
    assert_eq!(cluster.problem(StandbyNotInSync), None);
}

#[test]
fn two_voters_raise_no_alert_and_a_lost_one_has_its_own() {
    let mut cluster = out_of_sync();
    cluster.announce_loss("c");
    cluster.wait(301);
    assert!(cluster.is_consequence(StandbyNotInSync));
    cluster.world.change_node("c", |node| node.voter = false);
    assert_eq!(cluster.problem(StandbyNotInSync), None);
    cluster.data("target");
    cluster.data("restore db a data");
    assert_eq!(cluster.problem(StandbyNotInSync), None);
}

#[test]
fn a_group_that_was_stopped_or_lacked_a_voter_gets_a_minute_to_enter_sync() {
    let excuses: [fn(&mut Cluster); 2] = [
        |cluster| {
            let stop = Command::Stop { deployment: "shop".into(), services: [].into() };
            cluster.world.send(stop).unwrap();
            cluster.wait(600);
            let start = Command::Start { deployment: "shop".into(), services: [].into() };
            cluster.world.send(start).unwrap();
            cluster.wait(0);
        },
        |cluster| {
            cluster.wait(600);
            let now = WallMs(cluster.world.clock().wall.0);
            cluster.world.change_node("c", |node| node.joined_at = now);
        },
    ];
    for excuse in excuses {
        let mut cluster = out_of_sync();
        excuse(&mut cluster);
        cluster.wait(30);
        assert_eq!(cluster.problem(StandbyNotInSync), None);
        cluster.wait(31);
        assert!(cluster.problem(StandbyNotInSync).is_some());
    }
}
