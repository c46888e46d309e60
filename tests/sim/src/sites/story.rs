//! The stories of the scenario, and their scripts. `play` performs them.

use super::SITE_SEEDS;
use super::operator::Action;
use crate::bug::Bug;
use crate::queue::{Micros, SECOND};
use crate::random::Random;
use jaco_standby::InjectedBug;

/// The first seeds of each round have these stories. The first power cut lasts for over ten minutes.
const BAD_DAYS: [Story; 6] = [
    Story::Regrouping,
    Story::Drain,
    Story::Flapping,
    Story::PowerCut,
    Story::LatePowerCut,
    Story::FastFlapping,
];

/// The other seeds take turns.
const USUAL: [Story; 3] = [Story::Verdict, Story::Commands, Story::Outage];

const ROUND: u64 = 24;

/// The course of one seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Story {
    /// A host is lost at any moment after some commands.
    Verdict,
    /// The operator is busy among random faults.
    Commands,
    /// The same, and the database's host is lost for a while.
    Outage,
    /// The project is divided and joined again, with backups and restores in between.
    Regrouping,
    /// A node is drained with its data, and then switched off.
    Drain,
    /// The primary's link comes and goes, and holds long enough for a move.
    Flapping,
    /// The same, and it holds for only a few seconds.
    FastFlapping,
    /// All hosts lose their power, and the primary's stays dead.
    PowerCut,
    /// The same, after the primary has gone on without its standby.
    LatePowerCut,
}

/// A host, by its relation to the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Actor {
    Primary,
    Standby,
    Any,
}

/// One line of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line {
    /// Waits until all runs, no operation is open, and each group has its standby and its lease.
    AwaitRest,
    Wait(Micros),
    /// Sends random commands for this long.
    Meddle(Micros),
    Act(Action),
    /// Chooses the victim of the lines that follow.
    Choose(Actor),
    /// Asks whether the deployment would survive the victim.
    Judge,
    PowerOff,
    PowerOffAll,
    PowerOnOthers,
    /// Cuts the victim off, and waits until it is down.
    Disconnect,
    /// Cuts the victim off again and again, with this time in between, until the site runs elsewhere.
    Flap(Micros),
    /// Promotes by hand for this long.
    Promote(Micros),
    /// Drains the victim with its data, and waits until all of that is elsewhere.
    Drain,
    /// Waits until all runs again, if the verdict has said so.
    ExpectSurvival,
    ExpectPromotionAfterBoot,
    ExpectRefusalAfterBoot,
}

impl Story {
    /// Returns `None` for a run of another scenario.
    pub(super) fn of(seed: u64, bug: Option<Bug>) -> Option<Story> {
        match bug {
            Some(
                Bug::Standby(InjectedBug::UncutWal | InjectedBug::SealBeforeWal)
                | Bug::ManualSurvival,
            ) => Some(Story::Verdict),
            Some(Bug::ForgottenRepositories) => Some(Story::Regrouping),
            _ if SITE_SEEDS.contains(&seed) => {
                let turn = ((seed - SITE_SEEDS.start) % ROUND) as usize;
                Some(BAD_DAYS.get(turn).copied().unwrap_or(USUAL[turn % USUAL.len()]))
            }
            _ => None,
        }
    }

    /// Returns false if the story's own checks hold only without random faults.
    pub(super) fn has_faults(self) -> bool {
        matches!(self, Story::Commands | Story::Outage)
    }

    /// Returns true if the story begins with one group that can fail over by itself.
    pub(super) fn needs_auto(self) -> bool {
        BAD_DAYS.contains(&self)
    }

    pub(super) fn draw_nodes(self, random: &mut Random) -> usize {
        if self.needs_auto() { 3 } else { 2 + random.weighted(&[1, 8, 2]) }
    }

    pub(super) fn script(self, random: &mut Random) -> Vec<Line> {
        let mut lines = vec![Line::AwaitRest, Line::Wait(seconds(random, 0, 8))];
        let victim = [Actor::Primary, Actor::Standby, Actor::Any][random.weighted(&[5, 1, 1])];
        let loss = [Line::Judge, Line::PowerOff, Line::ExpectSurvival];
        match self {
            Story::Verdict => {
                lines.extend([
                    Line::Meddle(seconds(random, 0, 25)),
                    Line::Wait(seconds(random, 0, 12)),
                ]);
                lines.push(Line::Choose(victim));
                lines.extend(loss);
            }
            Story::Commands => lines.push(Line::Meddle(seconds(random, 40, 70))),
            Story::Outage => lines.extend([
                Line::Meddle(seconds(random, 0, 25)),
                Line::Choose(Actor::Primary),
                if random.chance(500) { Line::PowerOff } else { Line::Disconnect },
                Line::Meddle(seconds(random, 0, 12)),
                Line::Promote(seconds(random, 10, 50)),
            ]),
            Story::Regrouping => lines.extend(regrouping_script()),
            Story::Drain => {
                lines.extend([Line::Choose(victim), Line::Drain, Line::AwaitRest]);
                lines.extend(loss);
            }
            Story::Flapping => {
                lines.extend([Line::Choose(Actor::Primary), Line::Flap(seconds(random, 36, 45))]);
            }
            Story::FastFlapping => {
                lines.extend([Line::Choose(Actor::Primary), Line::Flap(seconds(random, 3, 8))]);
            }
            Story::PowerCut => {
                // The standby's node notes the lease within five seconds.
                lines.push(Line::Wait(6 * SECOND));
                lines.extend(power_cut_script(Line::ExpectPromotionAfterBoot, random));
            }
            Story::LatePowerCut => {
                lines.extend([Line::Choose(Actor::Standby), Line::PowerOff]);
                lines.push(Line::Wait(seconds(random, 65, 80)));
                lines.extend(power_cut_script(Line::ExpectRefusalAfterBoot, random));
            }
        }
        lines
    }
}

fn seconds(random: &mut Random, least: u64, most: u64) -> Micros {
    random.between(least * SECOND, most * SECOND)
}

fn regrouping_script() -> impl Iterator<Item = Line> {
    let actions = [
        Action::BackUp,
        Action::ToggleKeys,
        Action::RestoreService,
        Action::BackUp,
        Action::ToggleKeys,
        Action::RestoreService,
        Action::RestoreGroup,
    ];
    actions.into_iter().flat_map(|action| [Line::AwaitRest, Line::Act(action)])
}

fn power_cut_script(expectation: Line, random: &mut Random) -> [Line; 5] {
    let darkness = Line::Wait(seconds(random, 2, 120));
    [Line::Choose(Actor::Primary), Line::PowerOffAll, darkness, Line::PowerOnOthers, expectation]
}
