//! The stories of the scenario. Each begins in sync, and is the script of one bad day with the result
//! that the manual promises. `play` performs the scripts.

use super::postgres::Start;
use super::script::{Actor, Blow, Fact, Line, Wish};
use super::{SYNC_SEEDS, Trouble};
use crate::bug::Bug;
use crate::queue::SECOND;
use crate::random::Random;
use Actor::{Bystander, Primary, Standby};
use Line::{Ask, Await, Keep, Plan, Recover, Strike};
use jaco_model::spec::Failover;
use jaco_standby::InjectedBug;
use jaco_volumes_core::SyncPlan;

pub(super) const N_STORIES: u64 = STORIES.len() as u64;

/// The seeds take turns.
const STORIES: [Story; 47] = [
    Story::Takeover(Takeover::Loss(Blow::PowerCut)),
    Story::Takeover(Takeover::Suspicion),
    Story::Departure(Departure::StandbyLoss(Blow::PowerCut)),
    Story::Departure(Departure::DaemonRestart(Primary)),
    Story::Takeover(Takeover::Loss(Blow::Partition)),
    Story::Takeover(Takeover::Loss(Blow::DaemonEnd)),
    Story::Takeover(Takeover::Shutdown),
    Story::Takeover(Takeover::NoWayIn),
    Story::Takeover(Takeover::Blackout),
    Story::Takeover(Takeover::AlterSystem),
    Story::Takeover(Takeover::ForeignStart(Start::Ordinary)),
    Story::Departure(Departure::StandbyLoss(Blow::CutLink)),
    Story::Departure(Departure::StandbyLoss(Blow::Trouble(Trouble::SlowStream))),
    Story::Departure(Departure::StandbyLoss(Blow::Trouble(Trouble::NoRoom))),
    Story::Departure(Departure::FlappingStandby),
    Story::Departure(Departure::ThirdVoter),
    Story::Departure(Departure::DaemonRestart(Standby)),
    Story::Departure(Departure::NoWalReceiver),
    Story::Departure(Departure::ServerEnd),
    Story::Departure(Departure::Update),
    Story::Departure(Departure::Switch(Wish::MoveTo(Standby))),
    Story::Departure(Departure::Switch(Wish::MoveTo(Bystander))),
    Story::Departure(Departure::Switch(Wish::Restore)),
    Story::Departure(Departure::Manual),
    Story::Refusal(Refusal::SecondLoss),
    Story::Refusal(Refusal::EarlyReturn),
    Story::Refusal(Refusal::DamagedWal),
    Story::Refusal(Refusal::LateWithdrawal),
    Story::Stall,
    Story::DaemonCrash(Primary),
    Story::DaemonCrash(Standby),
    Story::AgentCrash(Primary),
    Story::AgentCrash(Standby),
    Story::NoLeader,
    Story::LostMajority,
    Story::Rescue,
    Story::LateReports,
    Story::Takeover(Takeover::DaemonStop),
    Story::Takeover(Takeover::EngineLoss),
    Story::Takeover(Takeover::Reuse),
    Story::Takeover(Takeover::ForeignStart(Start::SingleUser)),
    Story::Departure(Departure::LongAbsence(Standby)),
    Story::Departure(Departure::LongAbsence(Bystander)),
    Story::Uploads { rate: 100 },
    Story::Uploads { rate: 1_000 },
    Story::LostWrites { overtakes: false },
    Story::LostWrites { overtakes: true },
];

/// Waits until the group is in sync, also after a departure for slowness.
const ENTER: Line = Await(Fact::InSync, 60);
const LEAVE: Line = Await(Fact::Released, 12);
const TAKE_OVER: Line = Await(Fact::Switched, 15);

/// The course of one seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Story {
    Takeover(Takeover),
    Departure(Departure),
    Refusal(Refusal),
    /// The primary's daemon stands still for up to 5 s.
    Stall,
    DaemonCrash(Actor),
    AgentCrash(Actor),
    /// All nodes fail at once but the primary's and the standby's, whose daemons then restart.
    NoLeader,
    /// All nodes fail at once but the primary's.
    LostMajority,
    /// The standby's node rescues the cluster, and has not heard that the group has left sync.
    Rescue,
    /// The group enters sync again over a slow link, while its earlier reports arrive once more.
    LateReports,
    /// A second service stores uploads at this many per mille of the ticks, and the host is lost.
    Uploads {
        rate: u64,
    },
    /// The primary returns from a power cut with less than it had synced. If it `overtakes`, it has
    /// written more WAL than it has lost by the time that its stream begins.
    LostWrites {
        overtakes: bool,
    },
}

/// A story in which the standby takes over by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Takeover {
    Loss(Blow),
    /// The primary counts as lost while its stream works, and learns of the switch while it runs.
    Suspicion,
    Shutdown,
    /// `systemctl stop jaco`, which a source in sync does not announce.
    DaemonStop,
    EngineLoss,
    /// Only the node of the old primary can have the next standby.
    Reuse,
    /// Neither a WAL receiver nor `exec` reaches the server.
    NoWayIn,
    /// All hosts lose their power, and that of the primary stays off.
    Blackout,
    /// The standby's last point has the setting that makes commits wait.
    AlterSystem,
    /// Like `Reuse`, but a user starts a server on the old primary.
    ForeignStart(Start),
}

/// A story in which the group leaves sync and goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    StandbyLoss(Blow),
    /// The standby returns, and is lost again while the group enters sync.
    FlappingStandby,
    ThirdVoter,
    /// A host stays away for longer than each lease.
    LongAbsence(Actor),
    DaemonRestart(Actor),
    NoWalReceiver,
    ServerEnd,
    Update,
    /// A move or a restore, whose switch follows the departure.
    Switch(Wish),
    /// An apply takes `sync` away, and the source's daemon crashes at about that time.
    Manual,
}

/// A story in which the primary is lost, and the standby must not take over by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The standby was away before, and returns without the primary.
    SecondLoss,
    EarlyReturn,
    DamagedWal,
    /// A halted source withdraws its record during the promotion.
    LateWithdrawal,
}

impl Story {
    /// Returns `None` for a run of another scenario.
    pub(super) fn of(seed: u64, bug: Option<Bug>) -> Option<Story> {
        match bug {
            Some(Bug::NoFence | Bug::SwitchAsWithdrawal) => {
                Some(Story::Takeover(Takeover::Suspicion))
            }
            Some(Bug::EarlyHeld | Bug::UnnumberedReports) => Some(Story::LateReports),
            Some(Bug::ReleaseByTimeout) => Some(Story::Takeover(Takeover::Loss(Blow::Partition))),
            Some(Bug::SwitchWithoutRecord) => Some(Story::Refusal(Refusal::LateWithdrawal)),
            Some(Bug::Standby(InjectedBug::UnsentUploads | InjectedBug::StarvedHealthCheck)) => {
                Some(Story::Uploads { rate: 1_000 })
            }
            Some(Bug::Standby(InjectedBug::KeptSyncSetting)) => {
                Some(Story::Takeover(Takeover::AlterSystem))
            }
            Some(Bug::Standby(InjectedBug::UncomparedWal)) => {
                Some(Story::LostWrites { overtakes: true })
            }
            _ if SYNC_SEEDS.contains(&seed) => {
                Some(STORIES[((seed - SYNC_SEEDS.start) % N_STORIES) as usize])
            }
            _ => None,
        }
    }

    pub(super) fn draw_nodes(self, random: &mut Random) -> usize {
        match self {
            Story::NoLeader => 5,
            Story::LostMajority
            | Story::Rescue
            | Story::Takeover(Takeover::Blackout | Takeover::Reuse | Takeover::ForeignStart(_))
            | Story::Departure(Departure::ThirdVoter | Departure::LongAbsence(_)) => 3,
            _ => 3 + random.weighted(&[12, 2, 1]),
        }
    }

    /// Returns true if random faults would make the story too long, or defeat its own faults.
    pub(super) fn needs_quiet(self) -> bool {
        matches!(
            self,
            Story::Rescue
                | Story::LostWrites { .. }
                | Story::Refusal(Refusal::DamagedWal)
                | Story::Takeover(
                    Takeover::Blackout | Takeover::ForeignStart(_) | Takeover::AlterSystem
                )
        )
    }

    pub(super) fn script(self, random: &mut Random) -> Vec<Line> {
        let mut lines = vec![ENTER, wait(random, 0, 6), Line::Cast];
        lines.extend(match self {
            Story::Takeover(story) => story.script(random),
            Story::Departure(story) => story.script(random),
            Story::Refusal(story) => story.script(random),
            Story::Uploads { .. } => uploads_script(random),
            Story::LostWrites { overtakes } => lost_writes_script(overtakes),
            Story::Stall => vec![
                Keep(&[Fact::SameServer, Fact::SamePrimary]),
                Strike(Primary, Blow::Stall),
                wait(random, 16, 20),
            ],
            Story::DaemonCrash(actor) => vec![
                Keep(&[Fact::SameServer, Fact::SamePrimary, Fact::WaitsAtMost(10)]),
                Strike(actor, Blow::DaemonCrash),
                wait(random, 16, 20),
            ],
            Story::AgentCrash(actor) => vec![
                Keep(&[Fact::SameServer, Fact::InSync]),
                Strike(actor, Blow::Trouble(Trouble::NoAgent)),
                Line::Wait(SECOND / 4),
                Recover(actor),
                wait(random, 6, 10),
            ],
            Story::NoLeader => vec![
                Keep(&[Fact::SameServer, Fact::InSync, Fact::WaitsAtMost(1)]),
                Strike(Bystander, Blow::PowerCut),
                Strike(Bystander, Blow::PowerCut),
                Strike(Bystander, Blow::PowerCut),
                wait(random, 20, 25),
                Keep(&[Fact::SameServer, Fact::InSync, Fact::WaitsAtMost(10)]),
                Strike(Primary, Blow::DaemonCrash),
                wait(random, 16, 20),
                Strike(Standby, Blow::DaemonCrash),
                wait(random, 16, 20),
                Strike(Primary, Blow::ServerEnd),
                Keep(&[Fact::ServerEnded]),
                wait(random, 5, 10),
            ],
            Story::LostMajority => vec![
                Strike(Standby, Blow::PowerCut),
                Strike(Bystander, Blow::PowerCut),
                Await(Fact::ServerEnded, 16),
                Keep(&[Fact::ServerEnded]),
                wait(random, 0, 10),
            ],
            Story::Rescue => vec![
                Strike(Standby, Blow::Partition),
                LEAVE,
                wait(random, 1, 5),
                Keep(&[Fact::SamePrimary]),
                Line::Rescue,
            ],
            Story::LateReports => vec![
                Plan(Standby, SyncPlan::Restart),
                LEAVE,
                Plan(Standby, SyncPlan::Run),
                ENTER,
                Strike(Primary, Blow::PowerCut),
                TAKE_OVER,
            ],
        });
        lines
    }
}

impl Takeover {
    fn script(self, random: &mut Random) -> Vec<Line> {
        let mut lines = match self {
            Takeover::Loss(blow) => {
                vec![Strike(Primary, blow), TAKE_OVER, Await(Fact::ServerEnded, 10)]
            }
            Takeover::Suspicion => vec![
                Strike(Primary, Blow::Trouble(Trouble::LastingStream)),
                Strike(Primary, Blow::Partition),
                TAKE_OVER,
                Strike(Primary, Blow::EngineHang),
                Recover(Primary),
            ],
            Takeover::Shutdown => planned_stop(&[Blow::Shutdown, Blow::PowerCut]),
            Takeover::DaemonStop => planned_stop(&[Blow::DaemonEnd]),
            Takeover::EngineLoss => {
                vec![Strike(Primary, Blow::EngineEnd), Await(Fact::Switched, 30)]
            }
            Takeover::NoWayIn => vec![
                Strike(Primary, Blow::Trouble(Trouble::NoExec)),
                Strike(Primary, Blow::Trouble(Trouble::NoAgent)),
                Await(Fact::ServerEnded, 10),
                TAKE_OVER,
            ],
            Takeover::Blackout => vec![
                Strike(Primary, Blow::PowerCut),
                Strike(Standby, Blow::PowerCut),
                Strike(Bystander, Blow::PowerCut),
                Recover(Standby),
                Recover(Bystander),
                Keep(&[Fact::SamePrimary]),
                Line::Wait(590 * SECOND),
                Keep(&[]),
                Await(Fact::Switched, 45),
            ],
            Takeover::AlterSystem => vec![
                Strike(Primary, Blow::Trouble(Trouble::AlterSystem)),
                wait(random, 6, 10),
                Strike(Primary, Blow::PowerCut),
                TAKE_OVER,
            ],
            Takeover::Reuse | Takeover::ForeignStart(_) => vec![
                Strike(Bystander, Blow::EngineEnd),
                wait(random, 12, 15),
                Strike(Primary, Blow::PowerCut),
                TAKE_OVER,
            ],
        };
        if let Takeover::ForeignStart(start) = self {
            lines.push(Strike(Primary, Blow::ForeignStart(start)));
        }
        let fate = match self {
            Takeover::Blackout | Takeover::ForeignStart(_) => Fact::OldPrimaryDiverged,
            Takeover::Reuse => Fact::OldPrimaryReused,
            _ => Fact::OldPrimaryClean,
        };
        lines.extend([wait(random, 0, 6), Recover(Primary), ENTER, Await(fate, 20)]);
        lines
    }
}

impl Departure {
    fn script(self, random: &mut Random) -> Vec<Line> {
        match self {
            Departure::StandbyLoss(blow) => vec![
                Keep(&[Fact::SameServer, Fact::ShortWaits]),
                Strike(Standby, blow),
                Await(Fact::Released, 60),
                wait(random, 0, 20),
            ],
            Departure::FlappingStandby => vec![
                Keep(&[Fact::SameServer]),
                Strike(Standby, Blow::PowerCut),
                LEAVE,
                Recover(Standby),
                Await(Fact::Recorded, 60),
                wait(random, 0, 1),
                Strike(Standby, Blow::PowerCut),
                LEAVE,
            ],
            Departure::ThirdVoter => vec![
                Keep(&[Fact::SameServer]),
                Strike(Bystander, Blow::PowerCut),
                LEAVE,
                wait(random, 2, 5),
                Keep(&[Fact::SameServer, Fact::WaitsAtMost(0)]),
                Strike(Standby, Blow::PowerCut),
                Line::Wait(48 * SECOND),
            ],
            Departure::LongAbsence(actor) => vec![
                Keep(&[Fact::SameServer]),
                Strike(actor, Blow::PowerCut),
                LEAVE,
                wait(random, 50, 70),
                Recover(actor),
                ENTER,
            ],
            Departure::DaemonRestart(actor) => vec![
                Keep(&[Fact::SameServer, Fact::WaitsAtMost(1)]),
                Plan(actor, SyncPlan::Restart),
                LEAVE,
                Strike(actor, Blow::Announcement),
                wait(random, 0, 1),
                Strike(actor, Blow::DaemonCrash),
                ENTER,
            ],
            Departure::NoWalReceiver => vec![
                Keep(&[Fact::SameServer]),
                Strike(Primary, Blow::Trouble(Trouble::NoAgent)),
                LEAVE,
                wait(random, 0, 10),
            ],
            Departure::ServerEnd => {
                vec![Keep(&[Fact::SamePrimary]), Strike(Primary, Blow::ServerEnd), LEAVE, ENTER]
            }
            Departure::Update => vec![Ask(Wish::Update), Await(Fact::Released, 30), ENTER],
            Departure::Switch(wish) => vec![
                Keep(&[Fact::SamePrimary]),
                Ask(wish),
                LEAVE,
                Keep(&[]),
                Await(Fact::Switched, 60),
            ],
            Departure::Manual => vec![
                Keep(&[Fact::SameServer]),
                Ask(Wish::Apply(Failover::Manual)),
                wait(random, 0, 1),
                Strike(Primary, Blow::DaemonCrash),
                LEAVE,
                wait(random, 0, 10),
                Ask(Wish::Apply(Failover::Sync)),
            ],
        }
    }
}

impl Refusal {
    fn script(self, random: &mut Random) -> Vec<Line> {
        let mut lines = vec![Keep(&[Fact::SamePrimary])];
        lines.extend(match self {
            Refusal::SecondLoss => vec![
                Strike(Standby, Blow::PowerCut),
                LEAVE,
                wait(random, 1, 5),
                Strike(Primary, Blow::PowerCut),
                Recover(Standby),
            ],
            Refusal::EarlyReturn => vec![
                Strike(Standby, Blow::Trouble(Trouble::SlowPromotion)),
                Strike(Primary, Blow::Partition),
                Await(Fact::Promoting, 15),
                wait(random, 0, 1),
                Recover(Primary),
                Await(Fact::NoTakeover, 15),
            ],
            Refusal::DamagedWal => vec![
                Strike(Primary, Blow::PowerCut),
                Strike(Standby, Blow::DamagedWal),
                Await(Fact::Released, 15),
            ],
            Refusal::LateWithdrawal => vec![
                Strike(Standby, Blow::Trouble(Trouble::SlowPromotion)),
                Strike(Primary, Blow::EngineEnd),
                Await(Fact::Promoting, 40),
                Plan(Primary, SyncPlan::Restart),
                LEAVE,
                Recover(Standby),
                wait(random, 3, 6),
            ],
        });
        if matches!(self, Refusal::SecondLoss | Refusal::DamagedWal) {
            lines.extend([Keep(&[Fact::SamePrimary, Fact::NoTakeover]), wait(random, 20, 25)]);
            lines.extend([Keep(&[]), Ask(Wish::Promote), Await(Fact::Switched, 60)]);
        }
        lines
    }
}

fn uploads_script(random: &mut Random) -> Vec<Line> {
    vec![
        Keep(&[Fact::SameServer, Fact::InSync, Fact::WaitsAtMost(1)]),
        wait(random, 110, 130),
        Keep(&[]),
        Strike(Primary, Blow::PowerCut),
        Line::AwaitTakeoverOfUploads,
        Recover(Primary),
        ENTER,
    ]
}

fn lost_writes_script(overtakes: bool) -> Vec<Line> {
    let mut lines = vec![
        Keep(&[Fact::SamePrimary]),
        Line::Wait(20 * SECOND),
        Strike(Standby, Blow::Trouble(Trouble::SlowPromotion)),
        Strike(Primary, Blow::PowerCut),
        Strike(Primary, Blow::LostWrites),
        Recover(Primary),
    ];
    if overtakes {
        lines.push(Strike(Primary, Blow::Trouble(Trouble::NoAgent)));
        lines.extend([Line::Wait(60 * SECOND), Recover(Primary)]);
    }
    lines.extend([Await(Fact::StandbyDiverged, 60), ENTER]);
    lines
}

fn planned_stop(blows: &[Blow]) -> Vec<Line> {
    let mut lines = vec![Plan(Primary, SyncPlan::Stop), Await(Fact::LastPoint, 30)];
    for blow in blows {
        lines.extend([Line::Wait(SECOND), Strike(Primary, *blow)]);
    }
    lines.push(TAKE_OVER);
    lines
}

fn wait(random: &mut Random, least: u64, most: u64) -> Line {
    Line::Wait(random.between(least * SECOND, most * SECOND))
}
