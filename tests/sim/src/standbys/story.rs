//! The stories of the scenario. Each is a script of faults that last for longer than a lease, or must
//! come in an order that chance rarely finds. `play` performs the scripts.

use crate::bug::Bug;
use crate::queue::{Micros, SECOND};
use crate::random::Random;
use jaco_runtime_core::DaemonPlan;
use jaco_standby::InjectedBug;

/// The seeds take turns.
pub(super) const STORIES: [Story; 19] = [
    Story::Calm,
    Story::Outage(Outage::PowerCut),
    Story::Commands,
    Story::Return(Loss::OldImage),
    Story::Outage(Outage::Partition),
    Story::ForgottenSwitch,
    Story::StandbyOutage,
    Story::Return(Loss::Emptied),
    Story::Outage(Outage::Daemon),
    Story::Attrition,
    Story::Shutdown,
    Story::Return(Loss::Removed),
    Story::Outage(Outage::Engine),
    Story::LostMajority,
    Story::Commands,
    Story::Installation,
    Story::LossAfterMove,
    Story::ImageAfterMoves,
    Story::NoLeader,
];

/// The time within which `auto` switches, also after a change of the leader.
const SWITCH_TIME: Micros = 75 * SECOND;

/// Longer than a lease that is not renewed lets a container run.
const LEASE_TIME: Micros = 48 * SECOND;

/// The course of one seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Story {
    /// Nothing happens but refreshes.
    Calm,
    /// The operator is busy, and random faults are all that happens.
    Commands,
    /// The primary is lost for a while, and perhaps replaced.
    Outage(Outage),
    /// The standby is not refreshed for long, and then the primary is lost.
    StandbyOutage,
    /// The primary moves to its standby, and is then lost.
    LossAfterMove,
    /// The primary moves to its standby and back, and returns from an image from before both moves.
    ImageAfterMoves,
    /// The other nodes fail a minute apart.
    Attrition,
    /// All nodes fail at once but the primary's and the standby's.
    NoLeader,
    /// The primary's host returns with other data.
    Return(Loss),
    /// The primary's daemon is stopped for good.
    Shutdown,
    /// An installation keeps the primary's daemon down for longer than a lease.
    Installation,
    /// The standby's node rescues the cluster.
    LostMajority,
    /// The old primary's node rescues the cluster, and has not heard of the promotion.
    ForgottenSwitch,
}

/// A way in which a primary is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outage {
    PowerCut,
    /// Its container goes on writing.
    Partition,
    /// Only its daemon ends.
    Daemon,
    Engine,
}

/// The fate of a primary's volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// It is replaced by an empty one.
    Emptied,
    Removed,
    OldImage,
}

/// A host, by its part at the beginning of the story.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Actor {
    Primary,
    Standby,
    /// Any host but the primary's that is still on.
    Other,
    /// Like `Other`, but not the standby's host.
    Bystander,
}

/// One line of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line {
    /// Waits for a whole standby and its lease, and assigns the parts.
    AwaitStandby,
    /// Waits until the other groups have whole standbys too.
    AwaitAllStandbys,
    Wait(Micros),
    /// Waits at most this long for another primary.
    AwaitSwitch(Micros),
    Lose(Actor, Outage),
    /// Cuts the link between the primary and its standby.
    CutLink,
    /// Ends all outages of the story.
    Recover,
    /// Moves the database to its standby. [`Line::AwaitStandby`] must follow.
    Move,
    TakeImage,
    Spoil(Loss),
    /// Tells the primary's runtime.
    Tell(DaemonPlan),
    /// Waits until the leased container has stopped, and the standby has all its writes.
    AwaitLastPoint,
    /// Has the primary's daemon announce its end.
    Announce,
    /// Waits until the state has no lease.
    AwaitWithdrawal,
    /// From now on the database must not stop, until [`Line::Recover`].
    ExpectService,
    /// Waits until the standby has had a refresh.
    ExpectRefresh,
    /// Waits this long, while the Raft log must not grow.
    ExpectSilence(Micros),
    /// Loses the majority, and lets this host rescue the cluster.
    Rescue(Actor),
}

/// The facts about a seed on which its script depends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setting {
    pub(super) n_nodes: usize,
    /// No promotion can follow by itself, so no lease may stop the database.
    pub(super) is_unleased: bool,
    /// There are no random faults or commands.
    pub(super) is_quiet: bool,
}

impl Story {
    pub(super) fn of(seed: u64, bug: Option<Bug>) -> Story {
        match bug {
            Some(Bug::Standby(InjectedBug::LatePointTime)) => Story::Calm,
            Some(Bug::NoHistoryGuard) => Story::Return(Loss::OldImage),
            Some(Bug::EarlyCloneExpiry) => Story::Outage(Outage::PowerCut),
            Some(Bug::UnwatchedData) => Story::Outage(Outage::Daemon),
            _ => STORIES[(seed % STORIES.len() as u64) as usize],
        }
    }

    pub(super) fn draw_nodes(self, random: &mut Random) -> usize {
        let weights = match self {
            Story::LostMajority => [1, 1, 0, 0],
            Story::ForgottenSwitch => [0, 1, 0, 0],
            Story::NoLeader => [0, 0, 0, 1],
            _ => [3, 12, 2, 1],
        };
        2 + random.weighted(&weights)
    }

    /// Returns true if the story's own checks hold only without other faults.
    pub(super) fn needs_quiet(self) -> bool {
        matches!(
            self,
            Story::Calm
                | Story::Attrition
                | Story::NoLeader
                | Story::Shutdown
                | Story::Installation
        )
    }

    pub(super) fn has_rescue(self) -> bool {
        matches!(self, Story::LostMajority | Story::ForgottenSwitch)
    }

    pub(super) fn script(self, setting: Setting, random: &mut Random) -> Vec<Line> {
        let mut lines = vec![Line::AwaitStandby, wait(random, 0, 8)];
        lines.extend(match self {
            Story::Calm => vec![
                Line::AwaitAllStandbys,
                Line::Wait(5 * SECOND),
                Line::ExpectSilence(25 * SECOND),
            ],
            Story::Commands => vec![wait(random, 30, 50)],
            Story::Outage(outage) => outage_script(outage, setting, random),
            Story::StandbyOutage => standby_outage_script(random),
            Story::LossAfterMove => vec![
                Line::Move,
                Line::AwaitStandby,
                wait(random, 0, 8),
                Line::Lose(Actor::Primary, Outage::PowerCut),
                Line::AwaitSwitch(SWITCH_TIME),
            ],
            Story::ImageAfterMoves => vec![
                Line::TakeImage,
                Line::Move,
                Line::AwaitStandby,
                Line::Move,
                Line::AwaitStandby,
                Line::Spoil(Loss::OldImage),
                wait(random, 1, 4),
            ],
            Story::Attrition => attrition_script(setting),
            Story::NoLeader => {
                let loss = Line::Lose(Actor::Bystander, Outage::PowerCut);
                vec![loss, loss, loss, Line::Wait(6 * SECOND), Line::ExpectRefresh]
            }
            Story::Return(loss) => return_script(loss, random),
            Story::Shutdown => vec![
                Line::Tell(DaemonPlan::Stop),
                Line::AwaitLastPoint,
                Line::Announce,
                Line::AwaitSwitch(20 * SECOND),
            ],
            Story::Installation => vec![
                Line::ExpectService,
                Line::Tell(DaemonPlan::Replace),
                Line::AwaitWithdrawal,
                Line::Lose(Actor::Primary, Outage::Daemon),
                Line::Wait(LEASE_TIME),
            ],
            Story::LostMajority => vec![Line::Rescue(Actor::Standby)],
            Story::ForgottenSwitch => vec![
                Line::Lose(Actor::Primary, Outage::Partition),
                Line::AwaitSwitch(SWITCH_TIME),
                wait(random, 0, 10),
                Line::Rescue(Actor::Primary),
            ],
        });
        lines.push(Line::Recover);
        lines
    }
}

fn wait(random: &mut Random, least: u64, most: u64) -> Line {
    Line::Wait(random.between(least * SECOND, most * SECOND))
}

fn outage_script(outage: Outage, setting: Setting, random: &mut Random) -> Vec<Line> {
    let loss = Line::Lose(Actor::Primary, outage);
    let goes_on = matches!(outage, Outage::Partition | Outage::Daemon);
    if goes_on && setting.is_quiet && setting.is_unleased {
        return vec![Line::ExpectService, loss, Line::Wait(LEASE_TIME)];
    }
    // A primary that returns early meets its promotion.
    let limit = if random.chance(300) { random.between(5, 60) * SECOND } else { SWITCH_TIME };
    vec![loss, Line::AwaitSwitch(limit), wait(random, 0, 8)]
}

fn standby_outage_script(random: &mut Random) -> Vec<Line> {
    let hindrance = if random.chance(700) {
        Line::CutLink
    } else {
        Line::Lose(Actor::Standby, Outage::PowerCut)
    };
    vec![
        hindrance,
        wait(random, 10, 35),
        Line::Recover,
        wait(random, 0, 2),
        Line::Lose(Actor::Primary, Outage::PowerCut),
        Line::AwaitSwitch(SWITCH_TIME),
    ]
}

/// Goes on until the majority is lost, or only the primary is left.
fn attrition_script(setting: Setting) -> Vec<Line> {
    let loss = Line::Lose(Actor::Other, Outage::PowerCut);
    let mut lines = vec![Line::ExpectService, loss];
    for _ in 1..setting.n_nodes.min(4) - 1 {
        lines.extend([Line::Wait(60 * SECOND), loss]);
    }
    lines.push(Line::Wait(LEASE_TIME));
    lines
}

fn return_script(loss: Loss, random: &mut Random) -> Vec<Line> {
    let mut lines = Vec::new();
    if loss == Loss::OldImage {
        lines.extend([Line::TakeImage, wait(random, 2, 25)]);
    }
    lines.extend([Line::Spoil(loss), wait(random, 1, 8), Line::Recover]);
    lines.push(if loss == Loss::Removed {
        Line::AwaitSwitch(30 * SECOND)
    } else {
        wait(random, 2, 15)
    });
    lines
}
