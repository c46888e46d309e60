//! The cells of follows, whose disruptions hit the leader. A follow goes on if the next push still
//! makes a revision.

use crate::follows::settings;
use crate::queue::{Micros, SECOND};
use crate::work::office::{self, Service};
use crate::world::World;
use jaco_model::command::{Command, FollowChange};
use jaco_model::work::{Disruption, Outcome, WorkKind};

/// Two intervals of the schedule, and an election.
const FOLLOW_TIME: Micros = 130 * SECOND;

impl World {
    pub(super) fn observe_follow(
        &mut self,
        kind: WorkKind,
        disruption: Disruption,
    ) -> Result<Outcome, String> {
        self.start_follow(kind)?;
        let leader = self.leader().ok_or("there is no leader")?;
        self.disrupt(disruption, leader)?;
        self.git.head += 1;
        let goes_on = self.pass_time(FOLLOW_TIME, |world| world.has_head(kind))?;
        self.cuts.clear();
        self.wait_for("the disruption to be complete", |world| {
            world.is_complete(disruption, leader)
        })?;
        Ok(if goes_on { Outcome::Continues } else { Outcome::Ended })
    }

    fn start_follow(&mut self, kind: WorkKind) -> Result<(), String> {
        let change = |change| Command::ChangeFollow { deployment: office::name(), change };
        self.wait_for("the replicas to start", |world| world.is_active(Service::Web))?;
        if kind == WorkKind::GitFollow {
            self.command(change(FollowChange::Add(Box::new(settings()))))?;
        }
        self.command(change(FollowChange::Resume))?;
        self.wait_for("the first head to run", |world| {
            world.has_head(kind) && !world.ledger.newest.is_rolling_out(&office::name())
        })
    }

    fn has_head(&self, kind: WorkKind) -> bool {
        let Some(current) = self.ledger.newest.current(&office::name()) else { return false };
        if kind == WorkKind::GitFollow {
            return current.commit == Some(self.git.head.to_string());
        }
        current.images.values().any(|pin| pin.digest == self.git.digest())
    }
}
