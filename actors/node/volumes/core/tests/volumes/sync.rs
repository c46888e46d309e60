//! Plays the scripts in `tests/sync_scripts` on a [`Synchronizer`], among a busy server, a WAL
//! receiver, a standby and a leader. The simulator has the races between them.
//!
//! `+word` begins a fault of one of them, `-word` ends it, and a number lets that many seconds pass.

use jaco_fixtures::golden;
use jaco_kit_core::Mono;
use jaco_model::InstanceId;
use jaco_model::command::SyncReport;
use jaco_model::entity::SyncRecord;
use jaco_volumes_core::{
    SyncEffect, SyncInput, SyncPlan, SyncTerms, Synchronizer, must_give_up_slot,
};
use jaco_wire::agent::{ServerCheck, ServerRun, WalConfirmation, WalReceiverObstacle};
use std::collections::BTreeSet;

const RUN: ServerRun = ServerRun {
    id: 1,
    system: 1,
    timeline: 1,
    page_bytes: 8 << 10,
    segment_bytes: 16 << 20,
    version: 17,
};

#[derive(Default)]
struct Script {
    core: Synchronizer,
    now: Mono,
    terms: SyncTerms,
    faults: BTreeSet<String>,
    written: u64,
    confirmed: u64,
    acknowledged: u64,
    point: u64,
    has_setting: bool,
    /// An effect that is repeated is printed once.
    last_line: String,
    output: String,
}

impl Script {
    /// Each block begins in sync, at the time 0.
    fn play(commands: &[&str]) -> String {
        let terms = SyncTerms {
            is_wanted: true,
            is_allowed: true,
            standby: Some(1),
            free: [server()].into(),
            ..SyncTerms::default()
        };
        let mut script = Script { terms, ..Script::default() };
        ["new-daemon", "caught-up", "20"].into_iter().for_each(|word| script.run(word));
        assert!(script.terms.record.as_ref().is_some_and(|record| record.is_held));
        script.output.clear();
        commands.iter().flat_map(|line| line.split(' ')).for_each(|word| script.run(word));
        let record =
            script.terms.record.map(|record| if record.is_held { "in sync" } else { "entering" });
        let commits = if script.has_setting && script.acknowledged < script.written {
            "wait"
        } else {
            "return"
        };
        format!("{}{}; commits {commits}\n", script.output, record.unwrap_or("out of sync"))
    }

    fn run(&mut self, word: &str) {
        match word {
            "new-daemon" => {
                self.core = Synchronizer::new(self.terms.clone(), self.has_setting);
                self.tell(SyncInput::ServerFound(server()));
                self.tell(SyncInput::WalReceiverStarted);
            }
            "caught-up" => self.tell(SyncInput::CaughtUp),
            "restart" => self.tell(SyncInput::Plan(SyncPlan::Restart)),
            "stop" => self.tell(SyncInput::Plan(SyncPlan::Stop)),
            "standby-leaves" => self.tell(SyncInput::StandbyLeaves),
            "stall" => self.now.0 += 5_000,
            "lift" => self.has_setting = false,
            "server-ends" => {
                self.run("+tapless");
                self.tell(SyncInput::ServerGone(WalReceiverObstacle::NoServer));
            }
            "server-found" => self.tell(SyncInput::ServerFound(server())),
            "engine-ends" => self.tell(SyncInput::ServerGone(WalReceiverObstacle::NoWalReceiver(
                "no engine".into(),
            ))),
            "engine-returns" => self.tell(SyncInput::ServerGone(WalReceiverObstacle::NoServer)),
            "give-up-point" => {
                let is_given_up = self.core.give_up_point();
                self.print(format!("point given up: {is_given_up}"));
            }
            "live-point" => {
                self.point = self.written;
                self.tell(SyncInput::PointSealed { start: self.point });
            }
            "starting" => self.terms.starting = vec![server()],
            "no-promotion" => {
                self.terms.is_allowed = false;
                self.terms.obstacle = Some(jaco_state::NoSync::Switching);
            }
            "promotion-refused" => self.terms.is_promotion_refused = true,
            "no-lease" => self.terms.lacks_lease = true,
            "lease" => self.terms.lacks_lease = false,
            "switch" => self.terms = SyncTerms::default(),
            "old-state" => self.end_record(),
            "late-wanted" => self.apply(&SyncReport::Wanted { standby: 1, server: server() }),
            _ => match word.split_at(1) {
                ("+", fault) => assert!(self.faults.insert(fault.to_owned())),
                ("-", fault) => assert!(self.faults.remove(fault)),
                _ => (0..2 * word.parse::<u32>().expect("seconds")).for_each(|_| self.pass()),
            },
        }
        match word {
            "+tapless" => self.tell(SyncInput::WalReceiverEnded(
                WalReceiverObstacle::NoWalReceiver("no tap".into()),
            )),
            "-tapless" => self.tell(SyncInput::WalReceiverStarted),
            _ => {}
        }
    }

    /// Lets half a second pass.
    fn pass(&mut self) {
        self.now.0 += 500;
        self.tell(SyncInput::Terms(Box::new(self.terms.clone())));
        if self.core.is_halting() {
            self.print("halting".to_owned());
        }
        if self.has("tapless") {
            return;
        }
        if !self.has("paused") {
            self.written += u64::from(!self.has("idle"));
            self.tell(SyncInput::Checked(Ok(self.check())));
        }
        if self.has("silent") {
            return;
        }
        if !self.has("slow") {
            self.confirmed = self.written;
        }
        let point = (!self.has("pointless")).then_some(self.point);
        let wal = WalConfirmation {
            start: 0,
            end: self.confirmed,
            point,
            is_point_overdue: self.has("long-log"),
            beat: None,
            time: None,
        };
        self.tell(SyncInput::Confirmed { standby: 1, run: self.check().run, wal, beat_sent: None });
    }

    fn check(&self) -> ServerCheck {
        let own = WalReceiverObstacle::OwnSetting {
            name: "synchronous_standby_names".into(),
            value: "*".into(),
        };
        ServerCheck {
            volatility: Vec::new(),
            run: ServerRun { id: u64::from(self.has("tablespace")), ..RUN },
            directory: String::new(),
            written: self.written,
            free_bytes: u64::MAX,
            has_setting: self.has_setting,
            conflict: self.has("own-setting").then_some(own),
        }
    }

    fn tell(&mut self, input: SyncInput) {
        for effect in self.core.step(self.now, input) {
            match &effect {
                SyncEffect::Acknowledge(position) => self.acknowledged = *position,
                other => self.print(describe(other)),
            }
            let works = !self.has("no-exec");
            match effect {
                SyncEffect::Report(report) if !self.has("leaderless") => self.apply(&report),
                SyncEffect::Prove(_) if self.has("crowded") => {
                    let obstacle = WalReceiverObstacle::Failed("too many clients".to_owned());
                    self.tell(SyncInput::Proved(Err(obstacle)));
                }
                SyncEffect::Prove(_) if !self.has("unproved") => {
                    self.has_setting = true;
                    self.tell(SyncInput::Proved(Ok(self.written + 1)));
                }
                SyncEffect::Release | SyncEffect::ReleaseByExec => {
                    self.has_setting &= !works;
                    self.tell(SyncInput::Released { is_done: works });
                }
                SyncEffect::TryExec => self.tell(SyncInput::ExecTried { works }),
                _ => {}
            }
        }
    }

    fn apply(&mut self, report: &SyncReport) {
        match report.clone() {
            SyncReport::Wanted { standby, server } => {
                self.terms.free.clear();
                self.terms.record = Some(SyncRecord {
                    number: self.now.0,
                    standby,
                    server,
                    service: "db".into(),
                    is_held: false,
                    has_last_point: false,
                    has_fresh_files: false,
                    has_old_files: false,
                });
            }
            SyncReport::Held { .. } => self.terms.record.as_mut().expect("a record").is_held = true,
            SyncReport::Withdrawn { reason, .. } | SyncReport::Hindered { reason } => {
                self.end_record();
                self.terms.reason = Some(reason);
            }
            SyncReport::LastPoint { .. } => unreachable!("only the daemon reports it"),
        }
    }

    fn end_record(&mut self) {
        self.terms.record = None;
        self.terms.free.insert(server());
    }

    fn has(&self, fault: &str) -> bool {
        self.faults.contains(fault)
    }

    fn print(&mut self, line: String) {
        if line != self.last_line {
            let seconds = self.now.since(Mono(20_000)).as_secs_f32();
            self.output += &format!("{seconds:>6.1}  {line}\n");
            self.last_line = line;
        }
    }
}

fn describe(effect: &SyncEffect) -> String {
    match effect {
        SyncEffect::Report(SyncReport::Wanted { .. }) => "Wanted".to_owned(),
        SyncEffect::Report(SyncReport::Held { .. }) => "Held".to_owned(),
        SyncEffect::Report(SyncReport::Withdrawn { reason, .. }) => format!("Withdrawn: {reason}"),
        SyncEffect::Report(SyncReport::Hindered { reason }) => format!("Hindered: {reason}"),
        SyncEffect::Prove(_) => "Prove".to_owned(),
        SyncEffect::EndServer(_) => "EndServer".to_owned(),
        other => format!("{other:?}"),
    }
}

fn server() -> InstanceId {
    "shop-db-0.g1".parse().expect("an id")
}

#[test]
fn scripts() {
    golden::check_scripts("tests/sync_scripts", |script| golden::play(script, Script::play));
}

#[test]
fn a_slot_keeps_at_most_a_gibibyte_or_half_of_the_free_disk() {
    for (free_bytes, limit) in [(u64::MAX, 1 << 30), (200, 100)] {
        let check = ServerCheck { written: limit + 1, free_bytes, ..Script::default().check() };
        assert!(must_give_up_slot(&check, 0));
        assert!(!must_give_up_slot(&check, 1));
    }
}
