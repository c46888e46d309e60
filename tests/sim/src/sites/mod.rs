//! The scenario of sites: a project keeps rows in PostgreSQL, and files in volumes and a host directory.
//!
//! The daemons and agents are those of the scenarios of standbys, moves and backups.
//!
//! ```text
//! forum         the deployment
//! programs      the writes of its containers
//! writes        invariant 324, and the writes of 326
//! repositories  backups with files, and the backups of invariant 326
//! operator      the commands of a user
//! story         the scripts, of which each seed has one
//! play          performs a script, and checks invariants 325 and 327
//! ```

mod forum;
mod operator;
mod play;
mod programs;
mod repositories;
mod story;
mod writes;

pub(crate) use programs::{
    append_row, rest_briefly, rows_of, running_server, start_program, write_row,
};
pub(crate) use repositories::{capture_backup, restore_files, store_backup};
pub(crate) use writes::{check_standby, track_parts};

use crate::backups::{self, records};
use crate::bug::Bug;
use crate::moves;
use crate::phase::Phase;
use crate::plan::{FAULTS, Fault, Plan};
use crate::random::Random;
use crate::standbys::{self, Milestone};
use crate::world::World;
use forum::Forum;
use jaco_model::command::Command;
use jaco_model::spec::Failover;
use play::Play;
use programs::Programs;
use repositories::Repositories;
use std::collections::BTreeMap;
use std::ops::Range;
use story::Story;
use writes::Writes;

/// The seeds that run the scenario.
pub const SITE_SEEDS: Range<u64> = 13_000_000_000..14_000_000_000;

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Sites {
    story: Story,
    forum: Forum,
    programs: Programs,
    writes: Writes,
    repositories: Repositories,
    play: Play,
    pub(crate) milestones: BTreeMap<Milestone, u64>,
}

impl Sites {
    /// Returns `None` for a run of another scenario.
    pub(crate) fn draw(seed: u64, bug: Option<Bug>, random: &mut Random) -> Option<Sites> {
        let story = Story::of(seed, bug)?;
        let mut forum = if story.needs_auto() { Forum::plain(random) } else { Forum::draw(random) };
        if bug == Some(Bug::ManualSurvival) {
            forum.standby.failover = Failover::Manual;
        }
        Some(Sites {
            story,
            forum,
            programs: Programs::draw(random),
            writes: Writes::default(),
            repositories: Repositories::default(),
            play: Play::new(story.script(random)),
            milestones: BTreeMap::new(),
        })
    }

    /// Returns the commands that add the backup target and the deployment.
    pub(crate) fn commands(&self) -> [Command; 2] {
        [records::target(), self.forum.apply()]
    }

    /// Describes the seed for its trace.
    pub(crate) fn describe(&self) -> String {
        format!("{:?}, {:?}, {:?}", self.story, self.forum, self.programs)
    }
}

impl Plan {
    pub(crate) fn with_sites(self, scenario: Option<&Sites>, random: &mut Random) -> Plan {
        let Some(Sites { story, .. }) = scenario else { return self };
        let mut plan = self.with_story(story.draw_nodes(random), !story.has_faults(), random);
        // A removed node would take writes along, and every write must be found at the end.
        for (weight, (fault, _)) in plan.faults.iter_mut().zip(FAULTS) {
            if fault == Fault::Remove {
                *weight = 0;
            }
        }
        plan
    }
}

/// Lets the containers, the nodes and the story take their next steps.
pub(crate) fn advance_sites(world: &mut World) {
    let Some(scenario) = &world.sites else { return };
    let has_faults = scenario.story.has_faults();
    programs::run_programs(world);
    writes::record_instants(world);
    backups::drive_all_volumes(world);
    moves::end_torn_writes(world);
    if world.phase != Phase::Chaos {
        return;
    }
    if has_faults {
        moves::end_some_partitions(world);
        standbys::tear_some_refreshes(world);
    }
    play::advance_play(world);
}

/// Invariant 258: each operation has ended, each service runs, and each group has a current standby.
pub(crate) fn check_site_settled(world: &World) -> Result<(), String> {
    if world.sites.is_none() {
        return Ok(());
    }
    backups::check_operations_ended(world)?;
    programs::check_services_run(world)?;
    standbys::check_refreshed_since_faults(world, &forum::name())
}

/// Invariant 326, at the end of a run.
pub(crate) fn check_nothing_lost(world: &mut World) {
    let check =
        writes::check_rows_listed(world).and_then(|()| repositories::check_restorable(world));
    world.require(check.map_err(|what| format!("invariant 326: {what}")));
}
