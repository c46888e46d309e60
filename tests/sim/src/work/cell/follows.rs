//! The cells of follows, whose disruptions hit the leader. A follow goes on if the next push still
//! makes a revision.

use super::{disruptions, is_active, pass_time, send_command, wait_for};
use crate::follows::settings;
use crate::queue::{Micros, SECOND};
use crate::work::office::{self, Service};
use crate::world::World;
use jaco_model::command::{Command, FollowChange};
use jaco_model::work::{Disruption, Outcome, WorkKind};

/// Two intervals of the schedule, and an election.
const FOLLOW_TIME: Micros = 130 * SECOND;

pub(super) fn observe_follow(
    world: &mut World,
    kind: WorkKind,
    disruption: Disruption,
) -> Result<Outcome, String> {
    start_follow(world, kind)?;
    let leader = world.leader().ok_or("there is no leader")?;
    disruptions::disrupt(world, disruption, leader)?;
    world.git.head += 1;
    let goes_on = pass_time(world, FOLLOW_TIME, |world| has_head(world, kind))?;
    world.cuts.clear();
    wait_for(world, "the disruption to be complete", |world| {
        disruptions::is_complete(world, disruption, leader)
    })?;
    Ok(if goes_on { Outcome::Continues } else { Outcome::Ended })
}

fn start_follow(world: &mut World, kind: WorkKind) -> Result<(), String> {
    let change = |change| Command::ChangeFollow { deployment: office::name(), change };
    wait_for(world, "the replicas to start", |world| is_active(world, Service::Web))?;
    if kind == WorkKind::GitFollow {
        send_command(world, change(FollowChange::Add(Box::new(settings()))))?;
    }
    send_command(world, change(FollowChange::Resume))?;
    wait_for(world, "the first head to run", |world| {
        has_head(world, kind) && !world.ledger.newest.is_rolling_out(&office::name())
    })
}

fn has_head(world: &World, kind: WorkKind) -> bool {
    let Some(current) = world.ledger.newest.current(&office::name()) else { return false };
    if kind == WorkKind::GitFollow {
        return current.commit == Some(world.git.head.to_string());
    }
    current.images.values().any(|pin| pin.digest == world.git.digest())
}
