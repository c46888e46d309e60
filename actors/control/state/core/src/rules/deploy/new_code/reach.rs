//! The data that new code can reach.
//!
//! | a service with new code | reaches |
//! |---|---|
//! | declares no `depends_on`, and is no known database | all data of its deployment |
//! | any other | its own data, and that of the services which it uses, also through a third one |
//!
//! A service uses its prerequisites, and the services that its environment names. Both revisions count,
//! because the new one may rename a service, or drop a mount or a dependency.

use crate::LocalData;
use jaco_model::ServiceName;
use jaco_model::data::declared_data;
use jaco_model::database::Database;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use std::collections::BTreeSet;

/// Returns those of the `previous` revision's `data` that the `changed` services of `next` can reach.
pub(crate) fn reached_data(
    mut data: Vec<LocalData>,
    previous: &DeploymentSpec,
    next: &DeploymentSpec,
    changed: &BTreeSet<ServiceName>,
) -> Vec<LocalData> {
    let may_reach_all =
        |service: &ServiceSpec| service.depends_on.is_empty() && !is_database(next, service);
    if changed.iter().filter_map(|name| next.services.get(name)).any(may_reach_all) {
        return data;
    }
    let used = used_services([previous, next], changed);
    let used_specs = used.iter().filter_map(|name| next.services.get(name));
    let mounts = Vec::from_iter(used_specs.flat_map(|service| declared_data(next, service)));
    data.retain(|LocalData { group, .. }| {
        group.services.iter().any(|service| used.contains(service))
            || group.parts.iter().any(|(_, part)| mounts.iter().any(|mount| mount.reaches(part)))
    });
    data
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
