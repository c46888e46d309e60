//! The deployment `shop`, whose groups the operator moves.
//!
//! | group | services | volumes |
//! |---|---|---|
//! | one | `db`, and a scheduled job that shares one of its volumes | `db` and `wal` |
//! | one for each replica | `ring` | `ring` |

use crate::backups::records::{backup_spec, volume_mount, volume_spec, with_volume};
use crate::client::apply;
use crate::data_moves::{BACKUP, SLOW_STOP};
use crate::random::Random;
use jaco_model::DeploymentName;
use jaco_model::command::{Command, RunChange};
use jaco_model::entity::{ImagePin, ScheduleKey};
use jaco_model::spec::{
    Concurrency, FailureAction, JobSpec, RestartCondition, Schedule, ServiceSpec, VolumeSpec,
};

const DATABASE: &str = "db";
const WAL: &str = "wal";
const RING: &str = "ring";
const RING_REPLICAS: u32 = 2;

pub(super) const N_GROUPS: usize = 1 + RING_REPLICAS as usize;

/// The contents of the deployment.
#[derive(Clone, Debug)]
pub(super) struct Shop {
    /// Each step replaces all containers.
    pub(super) version: u64,
    /// Each step gives all services another image.
    pub(super) image: u64,
    is_singleton: bool,
    stops_slowly: bool,
    /// The seconds of each minute at which the job and the backup are due.
    job_second: u64,
    backup_second: u64,
}

impl Shop {
    pub(super) fn draw(random: &mut Random) -> Shop {
        Shop {
            version: 0,
            image: 0,
            is_singleton: random.chance(300),
            stops_slowly: random.chance(400),
            job_second: random.below(60),
            backup_second: random.below(60),
        }
    }

    pub(super) fn apply(&self) -> Command {
        let mut request = apply(&name(), self.version, self.image, 0, None);
        let image = format!("web:{}", self.image);
        let pin = ImagePin::registry(&image, format!("sha256:{image}"));
        request.images.clear();
        request.spec.services.clear();
        for mut service in [self.database(), self.job(), with_volume(RING, RING_REPLICAS)] {
            service.container.image.clone_from(&image);
            service.container.environment.insert("VERSION".to_owned(), self.version.to_string());
            // A paused rollout would wait for the operator.
            service.update.failure_action = FailureAction::Continue;
            request.images.insert(service.name.clone(), pin.clone());
            request.spec.services.insert(service.name.clone(), service);
        }
        for key in [DATABASE, WAL, RING] {
            let volume = VolumeSpec { per_replica: key == RING, ..volume_spec(&name(), key) };
            request.spec.volumes.insert(key.to_owned(), volume);
        }
        Command::Apply(Box::new(request))
    }

    fn database(&self) -> ServiceSpec {
        let mut spec = with_volume(DATABASE, 1);
        spec.container.mounts.push(volume_mount(WAL));
        spec.singleton = self.is_singleton;
        spec.backup = Some(Box::new(backup_spec(self.backup_second)));
        if self.stops_slowly {
            spec.container.stop_grace_period = SLOW_STOP;
        }
        spec
    }

    fn job(&self) -> ServiceSpec {
        let mut spec = ServiceSpec { name: BACKUP.into(), ..with_volume(DATABASE, 0) };
        spec.job = Some(JobSpec::default());
        spec.restart.condition = RestartCondition::None;
        spec.schedules.push(Schedule {
            name: String::new(),
            expression: format!("{} * * * * *", self.job_second),
            timezone: "UTC".to_owned(),
            concurrency: Concurrency::Allow,
            starting_deadline: None,
            active_deadline: None,
            command: None,
            user: None,
            in_replica: false,
        });
        spec
    }
}

pub(super) fn name() -> DeploymentName {
    DeploymentName::from("shop")
}

/// Builds the command that starts a run of the job.
pub(super) fn run_job() -> Command {
    let schedule = ScheduleKey { deployment: name(), service: BACKUP.into(), name: String::new() };
    Command::ChangeRuns { change: Box::new(RunChange::RunSchedule { schedule }) }
}
