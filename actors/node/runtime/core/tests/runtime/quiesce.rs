//! The bounds of a quiesce, and the stops that have none. `57_quiesce.txt` shows its steps.

use crate::script::{Script, instance};
use jaco_model::entity::InstanceStatus;

const WEB: &str = "shop-web-0.g1";

/// The milliseconds in which the replica gets ready. The times of effects count from then.
const SETUP_MS: u64 = 10_000;

/// A ready replica of `web`, with the effects from then on.
struct Site {
    script: Script,
}

impl Site {
    fn with(options: &str) -> Site {
        let mut site = Site { script: Script::new() };
        site.script.world.may_stop = true;
        site.run(&format!("service web published=80 {options}; apply; engine up; listen 8080"));
        site.run(&format!("place {WEB}"));
        site.script.world.run(SETUP_MS);
        assert!(site.status().state.is_ready(), "{:#?}", site.script.world.lines);
        site.script.world.lines.clear();
        site
    }

    fn run(&mut self, commands: &str) {
        commands.split("; ").for_each(|command| self.script.run_command(command));
    }

    fn status(&self) -> &InstanceStatus {
        &self.script.world.state.instances[&instance(WEB)].status
    }

    /// Returns the milliseconds after which each effect with this beginning was issued.
    fn times_of(&self, effect: &str) -> Vec<u64> {
        let mut times = Vec::new();
        for line in &self.script.world.lines {
            let Some((stamp, text)) = line.trim_start().split_once("  ") else { continue };
            if text.starts_with(effect) {
                let millis: u64 =
                    stamp.replace('.', "").parse().expect("a line begins with its time");
                times.push(millis - SETUP_MS);
            }
        }
        times
    }

    fn holds(&self) -> Vec<u64> {
        self.times_of(&format!("quiesce {WEB}: hold"))
    }

    fn signal(&self) -> u64 {
        let signals = self.times_of("stop ");
        assert_eq!(signals.len(), 1, "{:#?}", self.script.world.lines);
        signals[0]
    }
}

#[test]
fn the_stop_signal_follows_a_hold_and_the_report_within_a_bound() {
    let answers = [
        ("run 0", 100),
        ("fail recent-request 9999", 5_200),
        ("fail silent-node 9999", 5_200),
        ("fail slow-request 9999", 10_100),
        ("fail slow-request 9999; fail recent-request 9999; fail propose 9999", 10_600),
    ];
    for stop in ["retire shop-web-0.g1", "restart shop-web-0"] {
        for (answer, bound) in answers {
            let mut site = Site::with("drain=5");
            site.run(&format!("{answer}; {stop}; run 20"));
            let report = site.times_of(&format!("report {WEB}"))[0];
            let lines = &site.script.world.lines;
            assert!(site.holds()[0] < report && report < site.signal(), "{lines:#?}");
            assert!(site.signal() <= bound, "{lines:#?}");
            assert!(site.times_of("count connections").is_empty(), "{lines:#?}");
        }
    }
}

#[test]
fn a_stop_without_patience_waits_for_a_slow_request_while_it_holds() {
    let mut site = Site::with("volume=pg drain=30");
    site.run("fail slow-request 100; hold reserve stop shop-web-0; hold stop; run 9");
    assert_eq!(site.holds().len(), 101, "{:#?}", site.script.world.lines);
    assert!(site.holds().last().is_some_and(|last| *last < site.signal()));
}

#[test]
fn a_restart_that_waits_for_a_slow_request_is_not_done_and_has_no_fault() {
    let mut site = Site::with("drain=5");
    site.run("fail slow-request 9999; restart shop-web-0; run 4.9");
    assert!(site.holds().is_empty() && site.status().state.is_ready());
    assert_eq!(site.status().in_place_done, 0);

    site.run("run 10");
    let status = site.status();
    assert!(status.state.is_ready() && status.in_place_done == 1, "{status:#?}");
    assert!(status.history.iter().all(|step| step.fault.is_none()), "{status:#?}");
}

#[test]
fn replicas_that_restart_together_do_not_rely_on_each_other() {
    let mut site = Site::with("drain=5");
    site.run("place shop-web-1.g1; run 5");
    site.run("restart shop-web-1; restart shop-web-0; run 1");
    assert!(!site.holds().is_empty(), "{:#?}", site.script.world.lines);
}

#[test]
fn a_hold_is_renewed_while_the_report_fails_but_not_for_ever() {
    let mut site = Site::with("drain=5");
    site.run(&format!("fail propose 9999; retire {WEB}; run 90"));
    let holds = site.holds();
    assert!(holds.array_windows().all(|[before, next]| next - before < 1_000), "{holds:?}");
    assert!(holds.last().is_some_and(|last| (29_000..31_000).contains(last)), "{holds:?}");
}

#[test]
fn a_backup_that_is_called_off_releases_the_requests_and_stops_nothing() {
    let mut site = Site::with("volume=pg");
    site.run("fail recent-request 9999; hold reserve stop shop-web-0; hold stop; run 1");
    site.run("hold release; run 5");
    let lines = &site.script.world.lines;
    let releases = site.times_of(&format!("quiesce {WEB}: forward"));
    assert!(releases.len() == 1 && site.holds().last() < releases.first(), "{lines:#?}");
    assert!(site.times_of("stop ").is_empty(), "{lines:#?}");
    assert_eq!(site.times_of("hold: Ended"), [1_000]);
}

#[test]
fn a_pause_begins_after_the_quiesce() {
    let mut site = Site::with("volume=pg drain=5");
    site.run("fail slow-request 9999; restart shop-web-0; hold reserve pause shop-web-0; run 15");
    assert!(site.times_of("hold: Reserved")[0] > site.signal());
}

#[test]
fn a_new_daemon_quiesces_a_retired_replica_that_still_serves() {
    let mut site = Site::with("drain=5");
    site.run(&format!("fail slow-request 9; retire {WEB}; run 1; daemon restart; run 9"));
    assert!(site.holds()[0] < site.signal());
}

#[test]
fn an_expired_lease_ends_the_wait_for_a_slow_request() {
    let mut site = Site::with("partition=5 drain=300");
    site.run("node joins; run 5; fail lease 9999; fail slow-request 9999");
    site.run("restart shop-web-0; run 30");
    assert!(site.holds().is_empty() && site.signal() < 35_000);
}

#[test]
fn stops_without_a_return_and_older_levels_have_no_quiesce() {
    for stop in ["stop; retire", "give-up", "level 9; retire"] {
        let mut site = Site::with("drain=5");
        site.run(&format!("{stop} {WEB}; run 9"));
        assert!(site.signal() < 2_000);
        assert!(site.times_of("quiesce").is_empty(), "{:#?}", site.script.world.lines);
    }
}
