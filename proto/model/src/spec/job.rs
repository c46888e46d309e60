//! Work that ends: jobs, schedules, and the spec of a run beside the replicas.

use super::{DeploymentSpec, Healthcheck, HealthcheckTest, RestartCondition, ServiceSpec};
use crate::Millis;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The settings of `x-jaco.job`. The number of attempts is part of the restart policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// Maximum number of replicas that run at once; `None` means all.
    pub max_concurrent: Option<u32>,
    /// A run that takes longer is stopped, and has failed.
    pub active_deadline: Option<Millis>,
    /// Number of ended runs to keep, besides the newest failed one.
    pub history: u32,
    /// Run at every apply, also if nothing has changed.
    pub always: bool,
    /// Overrides the decision whether a rollback runs the restored job.
    pub runs_on_rollback: Option<bool>,
    /// Run under a lease, and repeat on another node if this one is lost.
    pub retries_on_node_loss: bool,
}

impl Default for JobSpec {
    fn default() -> JobSpec {
        JobSpec {
            max_concurrent: None,
            active_deadline: None,
            history: 20,
            always: false,
            runs_on_rollback: None,
            retries_on_node_loss: false,
        }
    }
}

/// The `schedule` of a service, or one entry of its `cron`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The name of a `cron` entry; empty for the service's own `schedule`.
    pub name: String,
    /// The times, as the user wrote them.
    pub expression: String,
    /// A name of the time zone database.
    pub timezone: String,
    pub concurrency: Concurrency,
    /// The latest start after a time; `None` means half the interval, and at most six hours.
    pub starting_deadline: Option<Millis>,
    /// A run of this `cron` entry that takes longer is stopped, and has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_deadline: Option<Millis>,
    /// Replaces the service's command.
    pub command: Option<Vec<String>>,
    /// Replaces the service's user.
    pub user: Option<String>,
    /// Run the command in a ready replica instead of a new container.
    pub in_replica: bool,
}

/// The action at a time of a schedule whose previous run has not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Concurrency {
    /// Skip the new run.
    #[default]
    Forbid,
    /// Run both.
    Allow,
    /// Cancel the previous run first.
    Replace,
}

/// The differences between a run and the replicas of its service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunOptions {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    /// As in Compose, it also clears the service's command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub working_dir: Option<String>,
    /// Added to the service's environment.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub environment: BTreeMap<String, String>,
    /// Allocate a terminal.
    pub tty: bool,
    /// The container starts only once a client is attached to its streams.
    pub attached: bool,
}

impl DeploymentSpec {
    /// Returns the job settings of a service that is declared as a job, or that another one waits
    /// for with `service_completed_successfully`.
    pub fn job(&self, service: &ServiceSpec) -> Option<JobSpec> {
        service.job.or_else(|| self.services.is_awaited(&service.name).then(JobSpec::default))
    }

    /// Returns true for a job without a backup, whose anonymous volumes are only scratch space.
    pub fn has_scratch_volumes(&self, service: &ServiceSpec) -> bool {
        self.job(service).is_some() && service.backup.is_none()
    }

    /// Returns the enabled services, and then the disabled ones.
    pub fn all_services(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.services.values().chain(self.disabled.values())
    }

    /// Returns a service that `jaco run` can start, which includes those of disabled profiles.
    pub fn runnable(&self, service: &str) -> Option<&ServiceSpec> {
        self.services.get(service).or_else(|| self.disabled.get(service))
    }

    /// Returns an enabled service that has the image and the platform of `service`.
    pub fn with_image_of(&self, service: &ServiceSpec) -> Option<&ServiceSpec> {
        let wanted = (&service.container.image, &service.container.platform);
        self.services
            .values()
            .find(|other| (&other.container.image, &other.container.platform) == wanted)
    }

    /// Removes a service of a disabled profile, and the implicit network if no other one joins it.
    pub fn remove_disabled(&mut self, service: &str) {
        const IMPLICIT: &str = "_default";
        let joins = |service: &ServiceSpec| {
            service.container.networks.iter().any(|attachment| attachment.network == IMPLICIT)
        };
        if self.disabled.remove(service).as_ref().is_some_and(joins)
            && !self.services.values().chain(self.disabled.values()).any(joins)
        {
            self.networks.remove(IMPLICIT);
        }
    }
}

impl ServiceSpec {
    /// Returns true if the service has a `schedule` of its own, and so no replicas.
    pub fn is_scheduled(&self) -> bool {
        self.schedule("").is_some()
    }

    /// Returns the schedule with this [name](Schedule::name).
    pub fn schedule(&self, name: &str) -> Option<&Schedule> {
        self.schedules.iter().find(|schedule| schedule.name == name)
    }

    /// Returns the spec of a run beside the replicas. It has no port, alias or check, and only the
    /// unchanged command of a scheduled service keeps its further attempts.
    #[must_use]
    pub fn for_run(&self, options: &RunOptions) -> ServiceSpec {
        let mut run = self.clone();
        let container = &mut run.container;
        if options.entrypoint.is_some() {
            (container.entrypoint, container.command) = (options.entrypoint.clone(), None);
        }
        let is_replaced = options.command.is_some() || options.entrypoint.is_some();
        if is_replaced {
            (container.post_start, container.pre_stop) = (Vec::new(), Vec::new());
        }
        container.command = options.command.clone().or(container.command.take());
        container.user = options.user.clone().or(container.user.take());
        container.working_dir = options.working_dir.clone().or(container.working_dir.take());
        container.environment.extend(options.environment.clone());
        (container.tty, container.stdin_open) = (options.tty, options.attached);
        container.healthcheck = Some(Healthcheck {
            test: HealthcheckTest::Disabled,
            interval: None,
            timeout: None,
            retries: None,
            start_period: None,
            start_interval: None,
        });
        container.mac_address = None;
        for network in &mut container.networks {
            (network.aliases, network.mac_address) = (Vec::new(), None);
        }
        if !self.is_scheduled() || options.attached || is_replaced {
            run.restart.condition = RestartCondition::None;
        }
        (run.probe, run.singleton, run.partition_grace) = (None, false, None);
        (run.ports, run.schedules) = (Vec::new(), Vec::new());
        (run.capture, run.backup) = (None, None);
        run.job = Some(self.job.unwrap_or_default());
        run
    }
}
