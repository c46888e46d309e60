//! The deployment `till`, which has one PostgreSQL with one volume. In some seeds it is a project's
//! group, in which a second service with a health check stores uploads.

use crate::backups::records::{volume_spec, with_slow_check, with_volume};
use crate::client::apply;
use crate::random::Random;
use crate::world::World;
use jaco_model::Millis;
use jaco_model::command::Command;
use jaco_model::entity::{GroupKey, ImagePin, Slot};
use jaco_model::spec::{Failover, FailureAction, ProjectData, StandbySpec};

const DATABASE: &str = "db";
const UPLOADER: &str = "web";
pub(super) const UPLOADS: &str = "jaco_till_web";

/// The contents of the deployment.
#[derive(Clone, Debug)]
pub(super) struct Till {
    /// Each step replaces the container.
    pub(super) version: u64,
    after: Millis,
    /// Per mille of the ticks with an upload, if there are any.
    pub(super) upload_rate: Option<u64>,
}

impl Till {
    /// The expectations of a quiet seed hold for the default of `after`.
    pub(super) fn draw(is_quiet: bool, upload_rate: Option<u64>, random: &mut Random) -> Till {
        let is_hasty = !is_quiet && random.chance(500);
        let after = if is_hasty { Millis(0) } else { StandbySpec::SYNC_AFTER };
        Till { version: 0, after, upload_rate }
    }

    pub(super) fn apply(&self, failover: Failover) -> Command {
        let name = self.group().deployment;
        let mut request = apply(&name, self.version, 0, 0, None);
        let standby = Some(StandbySpec { after: self.after, ..StandbySpec::new(failover) });
        let mut services = vec![with_volume(DATABASE, 1)];
        if self.upload_rate.is_some() {
            services.push(with_slow_check(with_volume(UPLOADER, 1)));
            request.spec.project_data =
                Some(Box::new(ProjectData { standby, ..ProjectData::default() }));
        } else {
            services[0].standby = standby;
        }
        request.images.clear();
        request.spec.services.clear();
        for mut service in services {
            let key = service.name.clone();
            service.container.environment.insert("VERSION".to_owned(), self.version.to_string());
            // A paused rollout would wait for a user.
            service.update.failure_action = FailureAction::Continue;
            request.images.insert(key.clone(), ImagePin::registry("web:0", "sha256:web:0"));
            request.spec.volumes.insert(key.to_string(), volume_spec(&name, key.as_str()));
            request.spec.services.insert(key, service);
        }
        Command::Apply(Box::new(request))
    }

    fn group(&self) -> GroupKey {
        if self.upload_rate.is_some() {
            return GroupKey::of_project("till".into());
        }
        GroupKey { deployment: "till".into(), service: DATABASE.into(), slot: Slot::Index(0) }
    }
}

/// Returns the group that has the database.
pub(crate) fn database(world: &World) -> GroupKey {
    world.sync.as_ref().expect("only this scenario has that group").till.group()
}
