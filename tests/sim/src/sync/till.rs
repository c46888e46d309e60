//! The deployment `till`, which has one PostgreSQL with one volume.

use crate::backups::records::{volume_spec, with_volume};
use crate::client::apply;
use crate::random::Random;
use jaco_model::Millis;
use jaco_model::command::Command;
use jaco_model::entity::{GroupKey, ImagePin, Slot};
use jaco_model::spec::{Failover, FailureAction, StandbySpec};

const DATABASE: &str = "db";

/// The contents of the deployment.
#[derive(Clone, Debug)]
pub(super) struct Till {
    /// Each step replaces the container.
    pub(super) version: u64,
    after: Millis,
}

impl Till {
    /// The expectations of a quiet seed hold for the default of `after`.
    pub(super) fn draw(is_quiet: bool, random: &mut Random) -> Till {
        let is_hasty = !is_quiet && random.chance(500);
        Till { version: 0, after: if is_hasty { Millis(0) } else { StandbySpec::SYNC_AFTER } }
    }

    pub(super) fn apply(&self, failover: Failover) -> Command {
        let name = database().deployment;
        let mut service = with_volume(DATABASE, 1);
        service.container.environment.insert("VERSION".to_owned(), self.version.to_string());
        // A paused rollout would wait for a user.
        service.update.failure_action = FailureAction::Continue;
        service.standby = Some(StandbySpec { after: self.after, ..StandbySpec::new(failover) });
        let mut request = apply(&name, self.version, 0, 0, None);
        request.images = [(DATABASE.into(), ImagePin::registry("web:0", "sha256:web:0"))].into();
        request.spec.services = [(DATABASE.into(), service)].into();
        request.spec.volumes.insert(DATABASE.to_owned(), volume_spec(&name, DATABASE));
        Command::Apply(Box::new(request))
    }
}

pub(crate) fn database() -> GroupKey {
    GroupKey { deployment: "till".into(), service: DATABASE.into(), slot: Slot::Index(0) }
}
