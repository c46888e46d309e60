//! The deployment `forum`.
//!
//! | service | data |
//! |---|---|
//! | `db` | PostgreSQL in a volume, with a health check |
//! | `app` | a volume and a host directory |
//! | `search` | a volume; the service may come later, and may stay out of the project's group |
//! | `web` | none |

use crate::backups::records::{backup_spec, volume_spec, with_slow_check, with_volume};
use crate::client::{apply, service};
use crate::random::Random;
use jaco_model::command::Command;
use jaco_model::entity::ImagePin;
use jaco_model::spec::{
    BackupSpec, Failover, FailureAction, Mount, MountKind, ProjectData, ServiceSpec, StandbySpec,
};
use jaco_model::{DeploymentName, Millis, ServiceName};
use jaco_state::{DataGroup, State};

pub(super) const DATABASE: &str = "jaco_forum_db";
const UPLOADS: &str = "/srv/forum/uploads";

/// The names of all parts.
pub(super) const PARTS: [&str; 4] = [DATABASE, UPLOADS, "jaco_forum_app", "jaco_forum_search"];

/// It is shorter than a manifest allows, so that the wait for the lease decides.
const SHORT_AFTER: Millis = Millis::secs(15);

/// The contents of the deployment.
#[derive(Clone, Debug)]
pub(super) struct Forum {
    /// Each step replaces the containers of `web`, and each second one those of `app`.
    pub(super) version: u64,
    /// The keys `standby` and `backup` are at the top level. Otherwise each service has them.
    pub(super) is_joined: bool,
    pub(super) search: Search,
    pub(super) standby: StandbySpec,
    backup: BackupSpec,
}

/// The relation of the service `search` to the project's group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Search {
    Absent,
    Member,
    Separate,
}

impl Forum {
    /// Returns a project that is one group with `auto`.
    pub(super) fn plain(random: &mut Random) -> Forum {
        Forum {
            version: 0,
            is_joined: true,
            search: if random.chance(500) { Search::Member } else { Search::Absent },
            standby: StandbySpec {
                after: StandbySpec::MIN_AFTER,
                ..StandbySpec::new(Failover::Auto)
            },
            backup: backup_spec(random.below(60)),
        }
    }

    pub(super) fn draw(random: &mut Random) -> Forum {
        let mut forum = Forum::plain(random);
        forum.is_joined = random.chance(800);
        forum.standby.after = SHORT_AFTER;
        if random.chance(200) {
            forum.standby.failover = Failover::Manual;
        }
        forum
    }

    pub(super) fn apply(&self) -> Command {
        let mut request = apply(&name(), self.version, 0, 0, None);
        let mut project = ProjectData {
            standby: Some(self.standby.clone()),
            backup: Some(self.backup.clone()),
            ..ProjectData::default()
        };
        if self.search == Search::Separate {
            project.separate.insert("search".into());
        }
        let mut services = self.data_services();
        for service in &mut services {
            let key = service.name.as_str();
            request.spec.volumes.insert(key.to_owned(), volume_spec(&name(), key));
            if !self.is_joined || project.separate.contains(&service.name) {
                service.standby = Some(self.standby.clone());
                service.backup = Some(Box::new(self.backup.clone()));
            }
        }
        services.push(with_version(service(0, 1), self.version));
        for mut service in services {
            // A paused rollout would wait for the operator.
            service.update.failure_action = FailureAction::Continue;
            request
                .images
                .insert(service.name.clone(), ImagePin::registry("web:0", "sha256:web:0"));
            request.spec.services.insert(service.name.clone(), service);
        }
        request.spec.project_data = self.is_joined.then(|| Box::new(project));
        Command::Apply(Box::new(request))
    }

    fn data_services(&self) -> Vec<ServiceSpec> {
        let mut app = with_version(with_volume("app", 1), self.version / 2);
        let kind = MountKind::Bind {
            source: UPLOADS.to_owned(),
            create_host_path: true,
            propagation: None,
            recursive: None,
            selinux: None,
            observed: None,
        };
        app.container.mounts.push(Mount { kind, target: "/uploads".to_owned(), read_only: false });
        let mut services = vec![with_slow_check(with_volume("db", 1)), app];
        if self.search != Search::Absent {
            services.push(with_volume("search", 1));
        }
        services
    }
}

fn with_version(mut service: ServiceSpec, version: u64) -> ServiceSpec {
    service.container.environment.insert("VERSION".to_owned(), version.to_string());
    service
}

pub(super) fn name() -> DeploymentName {
    DeploymentName::from("forum")
}

pub(super) fn group_of(state: &State, service: &ServiceName) -> Option<DataGroup> {
    state.groups_of(&name()).into_iter().find(|group| group.services.contains(service))
}

pub(super) fn database_group(state: &State) -> Option<DataGroup> {
    group_of(state, &"db".into())
}
