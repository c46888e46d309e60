//! The data that new code can reach.
//!
//! | a service with new code | reaches |
//! |---|---|
//! | declares no `depends_on`, and is no known database | all data of its deployment |
//! | any other | its own data, and that of the services which it uses, also through a third one |
//!
//! A service uses its prerequisites, and the services that its environment names. Both revisions count,
//! because the new one may rename a service, or drop a mount or a dependency.

use crate::DataGroup;
use jaco_model::ServiceName;
use jaco_model::data::{DataSource, DataUse, declared_data};
use jaco_model::database::Database;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use std::collections::BTreeSet;

/// The reach of some services with new code.
#[derive(Debug)]
pub(crate) struct Reach<'a> {
    /// `None` stands for all services of both revisions.
    used: Option<BTreeSet<ServiceName>>,
    /// The mounts of those services in the new revision.
    mounts: Vec<DataUse<'a>>,
}

impl<'a> Reach<'a> {
    /// Finds that of the `changed` services of `next`, which follows `previous`.
    pub(crate) fn of(
        previous: &DeploymentSpec,
        next: &'a DeploymentSpec,
        changed: &BTreeSet<ServiceName>,
    ) -> Reach<'a> {
        let may_reach_all =
            |service: &ServiceSpec| service.depends_on.is_empty() && !is_database(next, service);
        let used = if changed.iter().filter_map(|name| next.services.get(name)).any(may_reach_all) {
            None
        } else {
            Some(used_services([previous, next], changed))
        };
        let mut mounts = Vec::new();
        for service in next.services.values() {
            if used.as_ref().is_none_or(|used| used.contains(&service.name)) {
                mounts.extend(declared_data(next, service));
            }
        }
        Reach { used, mounts }
    }

    /// Returns true if it has a group of an earlier revision.
    pub(crate) fn has_group(&self, group: &DataGroup) -> bool {
        let Some(used) = &self.used else { return true };
        let is_mounted = |part: &DataSource| self.mounts.iter().any(|mount| mount.reaches(part));
        group.services.iter().any(|service| used.contains(service))
            || group.parts.iter().any(|(_, part)| is_mounted(part))
    }

    /// Returns true if one of its services can write to data outside the groups.
    pub(crate) fn has_ungrouped(&self, source: &DataSource) -> bool {
        self.mounts.iter().any(|mount| mount.is_writable && mount.source == *source)
    }
}

/// Returns the `changed` services and all that they use.
fn used_services(
    specs: [&DeploymentSpec; 2],
    changed: &BTreeSet<ServiceName>,
) -> BTreeSet<ServiceName> {
    let mut used = BTreeSet::new();
    let mut open = Vec::from_iter(changed.iter().cloned());
    while let Some(name) = open.pop() {
        if !used.insert(name.clone()) {
            continue;
        }
        for spec in specs {
            let Some(service) = spec.services.get(&name) else { continue };
            open.extend(service.prerequisites().cloned());
            // A database has names such as `POSTGRES_DB=app`, and connects to none of them.
            if !is_database(spec, service) {
                open.extend(named_in_environment(spec, service));
            }
        }
    }
    used
}

/// Returns the services whose names are words of a variable, as `db` is in `postgres://db:5432/shop`.
fn named_in_environment(spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<ServiceName> {
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"-_".contains(letter);
    let words = service.container.environment.values().flat_map(|value| value.split(is_separator));
    words.filter_map(|word| spec.services.get(word)).map(|named| named.name.clone()).collect()
}

/// A job with a database's image is a client, such as one that loads a schema.
fn is_database(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    Database::of_image(&service.container.image).is_some() && spec.job(service).is_none()
}
