//! The details about the things that a fault is about.

use crate::Fault;

texts! {
    /// The name of the node.
    "host": with_host, host;
    /// The name of the service.
    "service": with_service, service;
    /// The name of the deployment.
    "deployment": with_deployment, deployment;
    /// The id of the instance.
    "instance": with_instance, instance;
    /// The id of the run.
    "run": with_run, run;
    /// The key of the schedule.
    "schedule": with_schedule, schedule;
    /// The name that is unknown, taken or in use.
    "name": with_name, name;
    /// The name of the deployment whose deletion is in the way.
    "deleted_deployment": with_deleted_deployment, deleted_deployment;
    /// The name of the volume whose removal is in the way.
    "removed_volume": with_removed_volume, removed_volume;
    /// The published port.
    "port": with_port, port;
    /// The domain of a route.
    "domain": with_domain, domain;
    /// The other party of a conflict, such as `deployment` or `deployment/service`.
    "owner": with_owner, owner;
    /// The path of a file, or of a value in a document.
    "path": with_path, path;
}

marks! {
    /// The thing that is unknown or in use is a node.
    "kind" = "node": about_node, is_about_node;
    /// The thing that is unknown or in use is the data of a service.
    "kind" = "data": about_data, is_about_data;
}

impl Fault {
    /// Describes the deletion that is in the way, without advice.
    pub fn deletion(&self) -> String {
        match (self.deleted_deployment(), self.removed_volume()) {
            (Some(name), _) => format!("deployment \"{name}\" is being deleted"),
            (None, Some(name)) => format!("volume \"{name}\" is being removed"),
            (None, None) => self.message.clone(),
        }
    }

    /// Removes the other party of a conflict, for a caller who may not see it.
    pub fn remove_owner(&mut self) {
        self.details.remove("owner");
    }

    /// Copies the details that say which replica has failed, where and how.
    #[must_use]
    pub fn with_replica_of(mut self, cause: &Fault) -> Fault {
        for key in ["service", "replica", "instance", "host", "exit_code", "output"] {
            if let Some(value) = cause.detail(key) {
                self = self.with(key, value);
            }
        }
        self
    }
}
