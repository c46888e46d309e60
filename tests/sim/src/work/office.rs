//! The deployment `office`, which has a service for each kind of work, and the commands for it.

use crate::activity::ONE_OFF_PROGRAM;
use crate::backups::records;
use crate::client::{apply, service};
use jaco_model::command::{Command, DataChange, NewRun, RunChange};
use jaco_model::entity::{ImagePin, ScheduleKey};
use jaco_model::spec::{
    BackupSpec, Concurrency, Failover, FollowImage, JobSpec, PlacementPolicy, RestartCondition,
    RunOptions, Schedule, ServiceMode, ServiceSpec, StandbySpec, UpdateOrder,
};
use jaco_model::work::WorkKind;
use jaco_model::{DeploymentName, Millis, ServiceName};
use jaco_state::{DataGroup, State};

/// The name of the `cron` entry of [`Service::Web`].
const CRON_ENTRY: &str = "tidy";

/// A service of the deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    /// Has the replicas, their commands and the one-off runs.
    Web,
    Singleton,
    Job,
    Scheduled,
    /// Has a volume with backups. It is global, because a drain refuses other replicas with data.
    Store,
    /// Has a volume that can move. Only the cells of a move have it.
    Archive,
    /// Has a volume with a standby. Only the cells of a standby have it.
    Ledger,
    /// Follows its tag. Only the cells of such a follow have it.
    Followed,
}

/// The contents of the deployment.
#[derive(Clone, Debug)]
pub(super) struct Office {
    pub(super) services: Vec<Service>,
    pub(super) n_web_replicas: u32,
    /// The times of its schedules and backups.
    pub(super) times: String,
}

impl Service {
    /// The services of the random scenario.
    pub(super) const ALL: [Service; 5] =
        [Service::Web, Service::Singleton, Service::Job, Service::Scheduled, Service::Store];

    /// Returns the service that has work of this kind.
    pub(super) fn of(kind: WorkKind) -> Service {
        match kind {
            WorkKind::Replica
            | WorkKind::OneOffRun
            | WorkKind::ReplicaCommand
            | WorkKind::Entry
            | WorkKind::GitFollow
            | WorkKind::Session => Service::Web,
            WorkKind::ImageFollow => Service::Followed,
            WorkKind::Singleton => Service::Singleton,
            WorkKind::Job => Service::Job,
            WorkKind::ScheduledRun => Service::Scheduled,
            WorkKind::Backup | WorkKind::Restore => Service::Store,
            WorkKind::Move => Service::Archive,
            WorkKind::Standby => Service::Ledger,
        }
    }

    pub(super) fn name(self) -> ServiceName {
        ServiceName::from(match self {
            Service::Web => "web",
            Service::Singleton => "lock",
            Service::Job => "migrate",
            Service::Scheduled => "report",
            Service::Store => "store",
            Service::Archive => "archive",
            Service::Ledger => "ledger",
            Service::Followed => "followed",
        })
    }

    /// Returns true if it has replicas that never end by themselves.
    pub(super) fn is_lasting(self) -> bool {
        match self {
            Service::Web
            | Service::Singleton
            | Service::Store
            | Service::Archive
            | Service::Ledger
            | Service::Followed => true,
            Service::Job | Service::Scheduled => false,
        }
    }
}

impl Office {
    /// Builds the apply of a version, in which every service has changed.
    pub(super) fn apply(&self, version: u64) -> Command {
        let mut request = apply(&name(), version, version, 0, None);
        request.images.clear();
        request.spec.services.clear();
        for kind in &self.services {
            let mut spec = self.spec(*kind);
            if matches!(kind, Service::Archive | Service::Followed) {
                // Another image would fail the move, or begin another follow.
                spec.container.environment.insert("VERSION".to_owned(), version.to_string());
            } else {
                spec.container.image = format!("web:{version}");
            }
            let image = &spec.container.image;
            request
                .images
                .insert(kind.name(), ImagePin::registry(image, format!("sha256:{image}")));
            request.spec.services.insert(kind.name(), spec);
            if matches!(kind, Service::Store | Service::Archive | Service::Ledger) {
                let key = kind.name().to_string();
                request.spec.volumes.insert(key.clone(), records::volume_spec(&name(), &key));
            }
        }
        Command::Apply(Box::new(request))
    }

    fn spec(&self, kind: Service) -> ServiceSpec {
        let mut spec = ServiceSpec { name: kind.name(), ..service(0, 1) };
        match kind {
            Service::Web => {
                spec.mode = ServiceMode::Replicated { replicas: self.n_web_replicas };
                spec.schedules.push(Schedule {
                    name: CRON_ENTRY.to_owned(),
                    command: Some(vec![CRON_ENTRY.to_owned()]),
                    in_replica: true,
                    ..self.schedule()
                });
            }
            Service::Singleton => {
                spec.singleton = true;
                for policy in [&mut spec.update, &mut spec.rollback] {
                    (policy.order, policy.max_unavailable) = (UpdateOrder::StopFirst, 1);
                }
            }
            Service::Job => make_job(&mut spec),
            Service::Scheduled => {
                make_job(&mut spec);
                spec.mode = ServiceMode::Replicated { replicas: 0 };
                spec.schedules.push(self.schedule());
            }
            Service::Store => {
                spec = records::with_volume(kind.name().as_str(), 1);
                spec.mode = ServiceMode::Global;
                spec.placement.policy = PlacementPolicy::Global;
                spec.backup = Some(Box::new(BackupSpec {
                    schedule: self.times.clone(),
                    timeout: Millis::secs(600),
                    ..records::backup_spec(0)
                }));
            }
            Service::Archive => spec = records::with_volume(kind.name().as_str(), 1),
            Service::Followed => {
                spec.container.image = "registry.test/app:1".to_owned();
                spec.follow_image = Some(FollowImage {
                    schedule: "@every 1m".to_owned(),
                    timezone: "UTC".to_owned(),
                    notify: false,
                });
            }
            Service::Ledger => {
                spec = records::with_volume(kind.name().as_str(), 1);
                spec.standby = Some(StandbySpec::new(Failover::Manual));
            }
        }
        spec
    }

    fn schedule(&self) -> Schedule {
        Schedule {
            name: String::new(),
            expression: self.times.clone(),
            timezone: "UTC".to_owned(),
            concurrency: Concurrency::Allow,
            starting_deadline: None,
            active_deadline: None,
            command: None,
            user: None,
            in_replica: false,
        }
    }
}

/// Gives the service one attempt.
fn make_job(spec: &mut ServiceSpec) {
    spec.job = Some(JobSpec::default());
    spec.restart.condition = RestartCondition::None;
}

pub(super) fn name() -> DeploymentName {
    DeploymentName::from("office")
}

/// Builds the stop of these services, or of all.
pub(super) fn stop(services: impl IntoIterator<Item = Service>) -> Command {
    Command::Stop {
        deployment: name(),
        services: services.into_iter().map(Service::name).collect(),
    }
}

pub(super) fn delete() -> Command {
    Command::Delete { deployment: name(), volumes: true, purge: false }
}

/// Builds the command that starts work of a kind, a backup or restore that of `group`. Returns `None`
/// for the kinds that no such command starts, and for a move, which needs a second node.
pub(super) fn start(kind: WorkKind, state: &State, group: Option<&DataGroup>) -> Option<Command> {
    let service = Service::of(kind).name();
    let run_schedule = |entry: &str| {
        let schedule =
            ScheduleKey { deployment: name(), service: service.clone(), name: entry.to_owned() };
        RunChange::RunSchedule { schedule }
    };
    let change = match kind {
        WorkKind::Replica
        | WorkKind::Singleton
        | WorkKind::Job
        | WorkKind::Session
        | WorkKind::Move
        | WorkKind::Entry
        | WorkKind::GitFollow
        | WorkKind::ImageFollow
        | WorkKind::Standby => return None,
        WorkKind::ScheduledRun => run_schedule(""),
        WorkKind::ReplicaCommand => run_schedule(CRON_ENTRY),
        WorkKind::OneOffRun => RunChange::Start(NewRun {
            deployment: name(),
            service: service.clone(),
            revision: state.current(&name())?.number,
            image: None,
            options: RunOptions {
                command: Some(vec![ONE_OFF_PROGRAM.to_owned()]),
                ..RunOptions::default()
            },
            node: None,
            active_deadline: None,
        }),
        WorkKind::Backup => {
            return Some(records::change(DataChange::BackUp { group: group?.key.clone() }));
        }
        WorkKind::Restore => {
            let group = group?;
            return Some(records::restore(state, group, group.node.clone()?));
        }
    };
    Some(Command::ChangeRuns { change: Box::new(change) })
}
