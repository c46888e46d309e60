//! Reads the images whose `VOLUME` or `PGDATA` may decide whether a path keeps its data, and
//! compares their C libraries.

use super::changes::NextRevision;
use crate::decision::Findings;
use crate::facts::{ConfigQuery, Facts, LayoutQuery, Need, Pull, Undecided};
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::Warning;
use jaco_model::data::{ImageLayout, MountTables, mount_tables};
use jaco_model::entity::{ImagePin, RevisionRecord};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, ServiceName};
use std::collections::BTreeMap;

/// Returns the containers of the current revision, and those of the new one.
///
/// A needed image that cannot be read delays a follow. A person is told, and a new image is then
/// taken to be like the old one.
pub(super) fn read_tables(
    facts: &Facts,
    current: &RevisionRecord,
    next: &NextRevision<'_>,
    findings: &mut Findings,
) -> Result<[MountTables; 2], Undecided> {
    let [mut old, new] = read(facts, current, next)?;
    findings.warn(WarningKind::Collation, collation_changes(&old, &new));
    // Without anonymous volumes, the old image can only tell that `PGDATA` has changed.
    old.failures.retain(|name, _| {
        let has_pgdata = new.layouts.get(name).is_some_and(|layout| layout.pgdata.is_some());
        has_pgdata || current.with_anonymous_volumes.contains(*name)
    });
    for failure in old.failures.into_values().chain(new.failures.into_values()) {
        if next.pull == Pull::Required {
            return Err(failure.into());
        }
        findings.warn(WarningKind::Image, [failure]);
    }
    let old_layout = |name: &ServiceName| old.layouts.get(name).copied();
    let new_layout = |name: &ServiceName| new.layouts.get(name).copied().or(old_layout(name));
    Ok([mount_tables(&current.spec, old_layout), mount_tables(next.spec, new_layout)])
}

/// Another major version has its own steps, and an upgrade builds all indexes anew.
fn collation_changes(old: &Readings<'_>, new: &Readings<'_>) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (&service, before) in &old.layouts {
        if let Some(after) = new.layouts.get(service)
            && before.postgres_major == after.postgres_major
            && let Some(message) = before.collation_change(after, service)
        {
            warnings.push(Fault::new(ErrorCode::ValidationFailed, message).with_service(service));
        }
    }
    warnings
}

/// Returns the answers about the images of the current revision, and about those of the new one.
pub(super) fn read<'a>(
    facts: &'a Facts,
    current: &'a RevisionRecord,
    next: &NextRevision<'a>,
) -> Result<[Readings<'a>; 2], Undecided> {
    let services = services_to_compare(current, next);
    let old_queries = queries(&services, &current.spec, &current.images, next.pull);
    let new_queries = queries(&services, next.spec, next.images, next.pull);
    // One need for all, so that their time limits run side by side.
    let all = Vec::from_iter(old_queries.values().chain(new_queries.values()).cloned());
    facts.layouts.get_all(&all, Need::Layouts)?;
    Ok([Readings::of(facts, &old_queries), Readings::of(facts, &new_queries)])
}

/// The answers about the images of one revision.
#[derive(Default)]
pub(super) struct Readings<'a> {
    pub(super) layouts: BTreeMap<&'a ServiceName, &'a ImageLayout>,
    pub(super) failures: BTreeMap<&'a ServiceName, Warning>,
}

impl<'a> Readings<'a> {
    fn of(facts: &'a Facts, queries: &BTreeMap<&'a ServiceName, LayoutQuery>) -> Readings<'a> {
        let mut readings = Readings::default();
        for (&name, query) in queries {
            match facts.layouts.get(query).expect("all queries are answered") {
                Ok(layout) => {
                    readings.layouts.insert(name, layout);
                }
                Err(cause) => {
                    readings.failures.insert(name, unread(name, &query.image.pin, cause));
                }
            }
        }
        readings
    }
}

/// Returns the services with data whose image or mounts change. If one of them is removed, the new
/// services with data follow, because one may be the same under another name.
fn services_to_compare<'a>(
    current: &'a RevisionRecord,
    next: &NextRevision<'a>,
) -> Vec<&'a ServiceName> {
    let before = mount_tables(&current.spec, |_| None);
    let after = mount_tables(next.spec, |_| None);
    let mut services = Vec::new();
    for (name, service) in &current.spec.services {
        let is_same = before.get(name) == after.get(name)
            && current.images.get(name) == next.images.get(name);
        if !is_same && current.has_data(service) {
            services.push(name);
        }
    }
    if services.iter().any(|name| !after.contains_key(*name)) {
        let added = next.spec.services.keys().filter(|name| !before.contains_key(*name));
        services.extend(added.filter(|name| after[*name].has_data()));
    }
    services
}

fn queries<'a>(
    services: &[&'a ServiceName],
    spec: &DeploymentSpec,
    images: &BTreeMap<ServiceName, ImagePin>,
    pull: Pull,
) -> BTreeMap<&'a ServiceName, LayoutQuery> {
    let mut queries = BTreeMap::new();
    for &name in services {
        if let Some((service, pin)) = spec.services.get(name).zip(images.get(name)) {
            queries.insert(name, LayoutQuery { image: ConfigQuery::of(service, pin), pull });
        }
    }
    queries
}

fn unread(service: &ServiceName, pin: &ImagePin, cause: &Fault) -> Warning {
    let message = format!(
        "cannot tell where {} keeps the data of {service}: {}",
        pin.reference, cause.message
    );
    Fault::new(ErrorCode::ImagePullFailed, message).with_service(service).with_image(&pin.reference)
}
