//! The agents of a standby on real trees.

use super::agents::{Agents, Moment, Side};
use super::{KEYS, Nodes};
use crate::daemon::{HELD, TestDaemon};
use crate::trees::{create_varied, describe, noise, part};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_wire::agent::{
    CloneTask, FeedTask, Finding, KeptParts, MaintainTask, Outcome, ReceivedPlace, Request,
    ScanOrder, StandbyCopies, StandbyState, Task,
};
use std::assert_matches;
use std::fs;
use std::process::Command;
use std::time::Duration;

pub(super) const PAUSE: Capture = Capture::Pause { max_pause: Millis::secs(100) };

const PROHIBITION: &str = "the log is not wanted";

pub(super) fn scan(now: u64) -> ScanOrder {
    let now = WallMs(now);
    ScanOrder { now, is_quiescent_allowed: true, capture: None, is_forced: false, stream: None }
}

/// Returns a scan that captures however long the files have been quiescent.
pub(super) fn capturing(now: u64, capture: Capture) -> ScanOrder {
    ScanOrder { is_quiescent_allowed: false, capture: Some(capture), ..scan(now) }
}

fn whole(time: u64) -> StandbyState {
    StandbyState::Whole { time: WallMs(time), is_covered_by_wal: false, wal_time: None }
}

/// Waits until all stamps can be trusted.
pub(super) fn delay() {
    let (_open, silent) = std::sync::mpsc::channel::<()>();
    let _ = silent.recv_timeout(Duration::from_millis(2_100));
}

impl Nodes {
    pub(super) fn standby_copies(&self) -> StandbyCopies {
        let places = self.received_places();
        StandbyCopies {
            places,
            work: self.path("new/work"),
            id_shifts: self.id_shifts,
            former: None,
            kept: None,
            wants_new_timeline: false,
        }
    }

    pub(super) fn start_standby(&self) -> Agents {
        self.start_feeding(|task| task.wal_prohibition = Some(PROHIBITION.to_owned()))
    }

    pub(super) fn start_with_wal(&self) -> Agents {
        self.start_feeding(|_| {})
    }

    pub(super) fn start_feeding(&self, adjust: impl FnOnce(&mut FeedTask)) -> Agents {
        self.start_on(self.standby_copies(), adjust)
    }

    fn start_on(&self, copies: StandbyCopies, adjust: impl FnOnce(&mut FeedTask)) -> Agents {
        let histories = KEYS.map(|key| self.path("old").join(format!("{key}.history"))).into();
        let mut feeding = FeedTask {
            places: self.sent_places(),
            histories,
            wal_prohibition: None,
            exclude: Vec::new(),
            cut_wal_within: None,
        };
        adjust(&mut feeding);
        let maintaining = MaintainTask { marks: Vec::new(), copies, is_whole: false };
        Agents::start(Task::Feed(feeding), Task::Maintain(maintaining))
    }

    /// Returns the agents of a standby that has the file `db` as of the time 1.
    fn fill_standby(&self) -> Agents {
        fs::write(self.source("db"), "old").expect("the volume exists");
        let agents = self.start_standby();
        assert_eq!(agents.scan(&scan(1)), Ok(Finding::Filled));
        assert_eq!(agents.scan(&capturing(1, PAUSE)), Ok(Finding::Captured { held: HELD }));
        agents
    }

    /// Kills the agents, and settles the standby.
    pub(super) fn settle(&self, agents: Agents) -> StandbyState {
        drop(agents);
        match TestDaemon::new().run(Task::Settle(self.standby_copies())) {
            Ok(Outcome::Standby(state)) => state,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn quiescent_files_are_copied_and_confirmed_without_a_pause() {
    let nodes = Nodes::new();
    create_varied(&nodes.path("old/data")).unwrap();
    let agents = nodes.start_standby();
    assert_eq!(agents.scan(&scan(1)), Ok(Finding::Filled));
    delay();
    let due = |now| ScanOrder { capture: Some(PAUSE), ..scan(now) };
    assert_eq!(agents.scan(&due(2)), Ok(Finding::Quiescent));
    nodes.assert_equal();
    let sent = agents.sent();
    assert_eq!(agents.scan(&due(3)), Ok(Finding::Unchanged));
    assert!(agents.sent() - sent < 200);
    for side in [Side::Sender, Side::Receiver] {
        assert!(agents.peak_bytes(side) < 32 << 20, "{side:?}");
    }
    assert_eq!(nodes.settle(agents), whole(3));
}

#[test]
fn a_clone_keeps_the_files_of_a_standby_that_goes_on() {
    let nodes = Nodes::new();
    create_varied(&nodes.path("old/data")).unwrap();
    drop(nodes.fill_standby());
    let earlier = describe(&nodes.path("old/data")).unwrap();
    // An earlier agent was killed half-way.
    fs::create_dir_all(nodes.path("clone/data")).unwrap();
    fs::write(nodes.path("clone/data/db"), "ol\0").unwrap();
    let place = |key| ReceivedPlace { part: part(key), directory: nodes.path("clone").join(key) };
    let clones = KEYS.map(place).into();
    let task = CloneTask { marks: Vec::new(), standby: nodes.standby_copies(), clones };
    let outcome = TestDaemon::new().run(Task::Clone(task));
    assert_matches!(&outcome, Ok(Outcome::Standby(state)) if *state == whole(1));

    fs::write(nodes.source("db"), "damaged").unwrap();
    let agents = nodes.start_standby();
    assert_eq!(agents.scan(&capturing(2, PAUSE)), Ok(Finding::Captured { held: HELD }));
    nodes.assert_equal();
    assert_eq!(describe(&nodes.path("clone/data")).unwrap(), earlier);
}

#[test]
fn a_held_point_has_the_files_of_its_pause_and_sends_nothing_in_it() {
    let nodes = Nodes::new();
    let agents = nodes.fill_standby();
    let paused = noise(1, 1 << 20);
    let mut sent_at_pause = 0;
    let finding = agents.scan_with(&capturing(2, PAUSE), &[], |moment| {
        if moment == Moment::Pause {
            fs::write(nodes.source("db"), &paused).unwrap();
            sent_at_pause = agents.sent();
        } else {
            assert_eq!(agents.sent(), sent_at_pause);
            fs::write(nodes.source("db"), "later").unwrap();
        }
        Ok(())
    });
    assert_eq!(finding, Ok(Finding::Captured { held: HELD }));
    assert_eq!(nodes.settle(agents), whole(2));
    assert!(fs::read(nodes.copy("db")).unwrap() == paused);
}

#[test]
fn a_broken_pause_leaves_the_last_point_and_the_stream_goes_on() {
    let nodes = Nodes::new();
    let agents = nodes.fill_standby();
    fs::write(nodes.source("db"), "new").unwrap();
    let broken = Fault::new(ErrorCode::ForeignWriter, "the pause was broken");
    let finding = agents.scan_with(&capturing(2, PAUSE), &[], |moment| {
        if moment == Moment::Resume { Err(broken.clone()) } else { Ok(()) }
    });
    assert_eq!(finding, Ok(Finding::Failed(broken)));
    assert_eq!(fs::read(nodes.copy("db")).unwrap(), b"old");
    assert_eq!(agents.scan(&capturing(3, PAUSE)), Ok(Finding::Captured { held: HELD }));
    nodes.assert_equal();
}

#[test]
fn a_pause_that_would_be_too_long_is_not_begun() {
    let nodes = Nodes::new();
    let agents = nodes.fill_standby();
    let short = capturing(2, Capture::Pause { max_pause: Millis(0) });
    let finding = agents.scan_with(&short, &[], |moment| panic!("{moment:?}"));
    assert_matches!(finding, Ok(Finding::Failed(fault)) if fault.code == ErrorCode::PauseTooLong);
}

#[test]
fn a_pause_is_refused_only_after_rehearsals_with_its_weight() {
    use Request::{LowerWeight, RaiseWeight};
    let nodes = Nodes::new();
    let agents = nodes.fill_standby();
    agents.take_weight_requests();
    agents.scan(&capturing(2, Capture::Pause { max_pause: Millis(0) })).unwrap();
    let requests = agents.take_weight_requests();
    assert_matches!(requests[..], [RaiseWeight, LowerWeight, RaiseWeight, LowerWeight]);
}

#[test]
fn a_spool_that_cannot_be_created_is_no_fault_of_a_backup() {
    let nodes = Nodes::new();
    let agents = nodes.fill_standby();
    fs::remove_dir_all(nodes.path("old/work")).unwrap();
    fs::write(nodes.path("old/work"), "").unwrap();
    let Ok(Finding::Failed(fault)) = agents.scan(&capturing(2, PAUSE)) else { panic!() };
    assert!(!format!("{fault:?}").to_lowercase().contains("backup"), "{fault:?}");
}

#[test]
fn a_standby_that_is_killed_during_a_point_keeps_the_last_one() {
    let nodes = Nodes::new();
    let agents = nodes.fill_standby();
    fs::write(nodes.source("db"), noise(2, 4 << 20)).unwrap();
    agents.stall_after(2 << 20);
    let finding = agents.scan_with(&capturing(2, PAUSE), &[], |moment| {
        if moment == Moment::Stall {
            agents.kill(Side::Receiver);
        }
        Ok(())
    });
    assert!(finding.is_err());
    assert_eq!(nodes.settle(agents), whole(1));
    assert_eq!(fs::read(nodes.copy("db")).unwrap(), b"old");
}

#[test]
fn a_volume_that_was_created_anew_overwrites_no_standby() {
    let nodes = Nodes::new();
    drop(nodes.fill_standby());
    fs::remove_dir_all(nodes.path("old/data")).unwrap();
    fs::create_dir(nodes.path("old/data")).unwrap();
    let agents = nodes.start_standby();
    assert!(agents.scan(&scan(2)).is_err());
    assert_matches!(nodes.settle(agents), StandbyState::Diverged { time: WallMs(1), .. });
    assert_eq!(fs::read(nodes.copy("db")).unwrap(), b"old");
}

#[test]
fn the_next_standby_guards_the_part_that_it_keeps() {
    let nodes = Nodes::new();
    drop(nodes.fill_standby());
    let keeping = |work: &str| {
        let parts = vec![nodes.sent_places()[0].part.clone()];
        let histories = KEYS.map(|key| nodes.path("new").join(format!("{key}.history"))).into();
        let kept = Some(KeptParts { parts, histories });
        StandbyCopies { kept, work: nodes.path(work), ..nodes.standby_copies() }
    };
    TestDaemon::new().run(Task::Settle(keeping("new/work"))).unwrap();
    let fill = || nodes.start_on(keeping("new/next"), |_| {}).scan(&scan(2));
    fs::write(nodes.source("db"), "new").unwrap();
    assert_eq!(fill(), Ok(Finding::Filled));
    fs::rename(nodes.path("old/data"), nodes.path("old/lost")).unwrap();
    fs::create_dir(nodes.path("old/data")).unwrap();
    assert!(fill().is_err());
    assert_eq!(fs::read(nodes.copy("db")).unwrap(), b"old");
}

#[test]
fn a_live_capture_copies_any_files_but_those_of_postgres() {
    let nodes = Nodes::new();
    let agents = nodes.fill_standby();
    fs::create_dir(nodes.source("global")).unwrap();
    assert_eq!(
        agents.scan(&capturing(2, Capture::Live)),
        Ok(Finding::Captured { held: Millis(0) })
    );
    nodes.assert_equal();
    fs::write(nodes.source("global/pg_control"), "").unwrap();
    assert_matches!(agents.scan(&capturing(3, Capture::Live)), Ok(Finding::Failed(_)));
    assert_eq!(nodes.settle(agents), whole(2));
}

#[test]
fn only_a_group_with_postgres_says_why_its_wal_is_not_shipped() {
    let nodes = Nodes::new();
    let agents = nodes.fill_standby();
    assert_eq!(agents.wal_state().obstacle, None);
    fs::create_dir(nodes.source("global")).unwrap();
    fs::write(nodes.source("global/pg_control"), "").unwrap();
    agents.scan(&capturing(2, PAUSE)).unwrap();
    assert_eq!(agents.wal_state().obstacle.as_deref(), Some(PROHIBITION));
}

#[test]
fn a_tar_replaces_its_volume_unless_it_is_cut() {
    let nodes = Nodes::new();
    let agents = nodes.fill_standby();
    fs::create_dir(nodes.path("printed")).unwrap();
    fs::write(nodes.path("printed/base"), noise(3, 20_000)).unwrap();
    let tar = Command::new("tar").args(["-c", "."]).current_dir(nodes.path("printed")).output();
    let tar = tar.unwrap().stdout;
    let into = nodes.sent_places()[0].part.target.clone();
    let order = capturing(2, Capture::Tar { command: Vec::new(), into });
    assert_matches!(agents.scan_with(&order, &tar[..5_000], |_| Ok(())), Ok(Finding::Failed(_)));
    assert_eq!(fs::read(nodes.copy("db")).unwrap(), b"old");
    assert_matches!(agents.scan_with(&order, &tar, |_| Ok(())), Ok(Finding::Captured { .. }));
    assert!(fs::read(nodes.copy("base")).unwrap() == noise(3, 20_000));
    assert!(!nodes.copy("db").try_exists().unwrap());
}
