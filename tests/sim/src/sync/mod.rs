//! The scenario of `standby: sync`: clients await their commits while hosts are lost and replaced.
//!
//! The daemons and agents are those of the scenario of standbys.
//!
//! ```text
//! till      the deployment
//! postgres  a server, its clients, and the effects of a WAL receiver
//! servers   the servers in the containers
//! uploads   the files beside the database
//! commits   invariants 328, 329, 332 and 333
//! waits     invariants 330 and 331
//! script    the faults, commands and expectations that a script can have
//! story     the scripts, of which each seed has one
//! play      performs a script
//! ```

mod commits;
mod play;
mod postgres;
mod script;
mod servers;
mod story;
mod till;
mod uploads;
mod waits;

pub(crate) use commits::{has_lost_writes, note_check, track_records};
pub(crate) use postgres::Postgres;
pub(crate) use servers::{server_on, start_server, with_server};
pub(crate) use till::database;
pub(crate) use uploads::check_uploads;
pub(crate) use waits::{check_expiry, note_confirmation};

use crate::backups::{self, records};
use crate::bug::Bug;
use crate::event::HostId;
use crate::moves;
use crate::phase::Phase;
use crate::plan::{FAULTS, Fault, Plan};
use crate::queue::{MILLI, Micros};
use crate::random::Random;
use crate::standbys::{self, Milestone};
use crate::world::World;
use commits::Commits;
use jaco_model::command::Command;
use jaco_model::spec::Failover;
use play::Play;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use story::Story;
use till::Till;
use waits::Waits;

/// The seeds that run the scenario.
pub const SYNC_SEEDS: Range<u64> = 14_000_000_000..15_000_000_000;

/// The first seeds, which play each story once without random faults.
pub const SYNC_STORY_SEEDS: Range<u64> = SYNC_SEEDS.start..SYNC_SEEDS.start + story::N_STORIES;

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct SyncScenario {
    story: Story,
    /// There are no faults but those of the story, so its expectations must be met.
    is_quiet: bool,
    till: Till,
    /// Per mille of the ticks at which a server gets a commit.
    commit_rate: u64,
    /// The time that each WAL frame takes to the standby.
    pub(crate) lag: Micros,
    /// Earlier reports of a source arrive again.
    pub(crate) repeats_reports: bool,
    troubles: BTreeSet<(HostId, Trouble)>,
    /// By the id of the run.
    servers: BTreeMap<u64, Postgres>,
    commits: Commits,
    waits: Waits,
    play: Play,
    pub(crate) milestones: BTreeMap<Milestone, u64>,
}

/// A condition of a host that only this scenario has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trouble {
    /// Its WAL receiver or its WAL store ends, and no other starts.
    NoAgent,
    NoExec,
    /// Its stream passes each partition, so a primary that counts as lost still reaches its standby.
    LastingStream,
    /// It takes the WAL more slowly than the server writes it.
    SlowStream,
    /// Its disk has no room for the WAL.
    NoRoom,
    /// Its promotions do not get past the writing of the WAL.
    SlowPromotion,
    /// A user runs `ALTER SYSTEM` again and again.
    AlterSystem,
}

impl SyncScenario {
    /// Returns `None` for a run of another scenario.
    pub(crate) fn draw(seed: u64, bug: Option<Bug>, random: &mut Random) -> Option<SyncScenario> {
        let story = Story::of(seed, bug)?;
        let must_be_quiet =
            bug.is_some() || SYNC_STORY_SEEDS.contains(&seed) || story.needs_quiet();
        let is_quiet = must_be_quiet || random.chance(400);
        let is_late = story == Story::LateReports || (!is_quiet && random.chance(500));
        let is_busy =
            bug.is_some() || matches!(story, Story::LostWrites { .. }) || random.chance(700);
        let upload_rate = match story {
            Story::Uploads { rate } => Some(rate),
            _ if is_quiet => None,
            _ => [None, Some(100), Some(1_000)][random.weighted(&[3, 1, 1])],
        };
        Some(SyncScenario {
            story,
            is_quiet,
            till: Till::draw(is_quiet, upload_rate, random),
            commit_rate: if is_busy { 800 } else { 50 },
            lag: if is_late { random.between(250, 1_500) * MILLI } else { 0 },
            repeats_reports: is_late,
            troubles: BTreeSet::new(),
            servers: BTreeMap::new(),
            commits: Commits::default(),
            waits: Waits::default(),
            play: Play::new(story.script(random)),
            milestones: BTreeMap::new(),
        })
    }

    /// Returns the commands that add the backup target and the deployment.
    pub(crate) fn commands(&self) -> [Command; 2] {
        [records::target(), self.till.apply(Failover::Sync)]
    }

    pub(crate) fn has_rescue(&self) -> bool {
        self.story == Story::Rescue
    }

    /// Describes the seed for its trace.
    pub(crate) fn describe(&self) -> String {
        let SyncScenario { story, is_quiet, till, commit_rate, lag, .. } = self;
        format!("{story:?}, quiet: {is_quiet}, {till:?}, commit rate: {commit_rate}, lag: {lag}")
    }
}

impl Plan {
    pub(crate) fn with_sync(self, scenario: Option<&SyncScenario>, random: &mut Random) -> Plan {
        let Some(SyncScenario { story, is_quiet, .. }) = scenario else { return self };
        // The waits of commits include elections, so raft keeps its real pace.
        let tick = self.tick;
        let mut plan =
            Plan { tick, ..self.with_story(story.draw_nodes(random), *is_quiet, random) };
        for (weight, (fault, usual)) in plan.faults.iter_mut().zip(FAULTS) {
            match fault {
                // The group must return to sync without a command.
                Fault::Remove => *weight = 0,
                Fault::ClockJump => *weight = usual,
                _ => {}
            }
        }
        plan
    }
}

/// Lets the clients, the nodes and the story take their next steps.
pub(crate) fn advance_sync(world: &mut World) {
    let Some(scenario) = &world.sync else { return };
    let is_quiet = scenario.is_quiet;
    moves::age_files(world);
    servers::take_commits(world);
    uploads::take_uploads(world);
    standbys::drive_supervisors(world);
    servers::alter_systems(world);
    backups::drive_all_volumes(world);
    standbys::drive_wal_stores(world);
    for host in world.host_ids() {
        standbys::report_found_copies(world, host);
    }
    moves::end_torn_writes(world);
    servers::answer_clients(world);
    commits::check_standby_each_second(world);
    waits::check_waits(world);
    if world.phase != Phase::Chaos {
        return;
    }
    if !is_quiet {
        moves::end_some_partitions(world);
        standbys::tear_some_refreshes(world);
    }
    play::advance_play(world);
}

pub(crate) fn has_trouble(world: &World, host: HostId, trouble: Trouble) -> bool {
    world.sync.as_ref().is_some_and(|scenario| scenario.troubles.contains(&(host, trouble)))
}

/// Invariant 334: each operation has ended, and the database runs and is in sync.
pub(crate) fn check_in_sync(world: &World) -> Result<(), String> {
    if world.sync.is_none() {
        return Ok(());
    }
    backups::check_operations_ended(world)?;
    backups::check_groups_run(world, &database(world).deployment, 1)?;
    let state = &world.ledger.newest;
    if !state.is_in_sync(&database(world)) {
        return Err(format!(
            "the database is not in sync: {:?}",
            state.standbys.get(&database(world))
        ));
    }
    waits::check_commits_flow(world)
}
