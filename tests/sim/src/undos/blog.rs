//! The deployment `blog`, whose code has versions.
//!
//! | service | has | new image in each version |
//! |---|---|---|
//! | `db`, `files` | a volume, to which the code writes | `files` in some seeds |
//! | `wiki` | a volume that the code does not use, in some seeds | no |
//! | `web` | two replicas without mounts | yes |
//! | `migrate` | a job without mounts | yes |

use crate::backups::records::{volume_spec, with_volume};
use crate::client::{apply, service};
use crate::engine::Origin;
use crate::random::Random;
use jaco_model::command::ApplyDeployment;
use jaco_model::entity::{ImagePin, RevisionRecord};
use jaco_model::spec::{
    Condition, Dependency, FailureAction, JobSpec, RestartCondition, ServiceSpec, UpdateOrder,
};
use jaco_model::{DeploymentName, Millis};

/// The services whose data the code writes to.
pub(super) const USED_STORES: [&str; 2] = ["db", FILES];
pub(super) const WEB: &str = "web";
pub(super) const JOB: &str = "migrate";
const FILES: &str = "files";
const WIKI: &str = "wiki";

/// The image of the code, without its version.
const CODE: &str = "blog:";

/// Long enough for a rollout to meet the end of a process that crashes.
const MONITOR: Millis = Millis::secs(3);

/// The number of an image. Each deploy has a new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version(pub(super) u64);

/// The contents of the deployment.
#[derive(Clone, Debug)]
pub(super) struct Blog {
    pub(super) version: Version,
    /// Each step replaces the containers of `web` with the same code.
    pub(super) setting: u64,
    /// Without `depends_on`, the code can reach all data.
    pub(super) has_dependencies: bool,
    has_wiki: bool,
    has_code_in_files: bool,
    order: UpdateOrder,
    failure_action: FailureAction,
}

impl Blog {
    pub(super) fn draw(random: &mut Random) -> Blog {
        Blog {
            version: Version::default(),
            setting: 0,
            has_dependencies: random.chance(700),
            has_wiki: random.chance(500),
            has_code_in_files: random.chance(300),
            order: [UpdateOrder::StartFirst, UpdateOrder::StopFirst][random.weighted(&[3, 1])],
            failure_action: [FailureAction::Rollback, FailureAction::Pause]
                [random.weighted(&[2, 1])],
        }
    }

    pub(super) fn apply(&self) -> ApplyDeployment {
        let mut request = apply(&name(), self.version.0, 0, 0, None);
        request.images.clear();
        request.spec.services.clear();
        let mut services = vec![self.web(), self.job()];
        for store in self.stores() {
            request.spec.volumes.insert(store.to_owned(), volume_spec(&name(), store));
            // Stores of one image avoid each other's nodes.
            let mut spec = with_volume(store, 1);
            if store == FILES && self.has_code_in_files {
                spec.container.image = self.image();
            }
            services.push(spec);
        }
        for mut spec in services {
            spec.update.failure_action = self.failure_action;
            let image = &spec.container.image;
            let pin = ImagePin::registry(image, format!("sha256:{image}"));
            request.images.insert(spec.name.clone(), pin);
            request.spec.services.insert(spec.name.clone(), spec);
        }
        request
    }

    pub(super) fn stores(&self) -> Vec<&'static str> {
        USED_STORES.into_iter().chain(self.has_wiki.then_some(WIKI)).collect()
    }

    fn web(&self) -> ServiceSpec {
        let mut spec = self.code(WEB, 2);
        spec.container.environment.insert("SETTING".to_owned(), self.setting.to_string());
        if self.has_dependencies {
            spec.depends_on.push(dependency(JOB, Condition::ServiceCompletedSuccessfully));
        }
        for policy in [&mut spec.update, &mut spec.rollback] {
            // A rollout that pauses leaves both versions running.
            policy.parallelism = 1;
            policy.monitor = MONITOR;
            policy.order = self.order;
            policy.max_unavailable = (self.order == UpdateOrder::StopFirst).into();
        }
        spec
    }

    fn job(&self) -> ServiceSpec {
        let mut spec = self.code(JOB, 1);
        spec.job = Some(JobSpec::default());
        spec.restart.condition = RestartCondition::None;
        spec
    }

    fn code(&self, name: &str, replicas: u32) -> ServiceSpec {
        let mut spec = ServiceSpec { name: name.into(), ..service(0, replicas) };
        spec.container.image = self.image();
        if self.has_dependencies {
            spec.depends_on.extend(
                USED_STORES.into_iter().map(|store| dependency(store, Condition::ServiceStarted)),
            );
        }
        spec
    }

    fn image(&self) -> String {
        format!("{CODE}{}", self.version.0)
    }
}

impl Version {
    /// Returns `None` for a container without the code.
    pub(super) fn of_container(origin: &Origin) -> Option<Version> {
        Version::of_service(origin.spec.services.get(&origin.service)?)
    }

    pub(super) fn of_revision(record: &RevisionRecord) -> Option<Version> {
        Version::of_service(record.spec.services.get(WEB)?)
    }

    fn of_service(service: &ServiceSpec) -> Option<Version> {
        service.container.image.strip_prefix(CODE)?.parse().ok().map(Version)
    }
}

pub(super) fn name() -> DeploymentName {
    DeploymentName::from("blog")
}

fn dependency(service: &str, condition: Condition) -> Dependency {
    Dependency { service: service.into(), condition, required: true, restart: false }
}
