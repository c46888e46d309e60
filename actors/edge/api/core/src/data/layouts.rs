//! Reads the images whose `VOLUME` or `PGDATA` may decide whether a path keeps its data.

use crate::decision::Findings;
use crate::facts::{ConfigQuery, Facts, LayoutQuery, Need, Pull, Undecided};
use crate::request::Request;
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::Warning;
use jaco_model::command::ApplyDeployment;
use jaco_model::data::{MountTables, mount_tables};
use jaco_model::entity::{ImagePin, RevisionRecord};
use jaco_model::spec::ServiceSpec;
use jaco_model::{ErrorCode, Fault, ServiceName};
use std::collections::BTreeMap;

/// Returns the containers of the current revision, and those of the new one.
///
/// An image that cannot be read stops a follow. A person is told, and the image is taken to be like
/// the other one of its service.
pub(super) fn read_tables(
    request: &Request,
    facts: &Facts,
    current: &RevisionRecord,
    command: &ApplyDeployment,
    findings: &mut Findings,
) -> Result<[MountTables; 2], Undecided> {
    let pull = if request.options.is_unattended { Pull::Required } else { Pull::Brief };
    let mut old = BTreeMap::new();
    let mut new = BTreeMap::new();
    for name in services_to_compare(current, command) {
        // Without anonymous volumes, the old image can only tell its `PGDATA`.
        let old_pull =
            if current.with_anonymous_volumes.contains(name) { pull } else { Pull::Never };
        for (layouts, spec, images, pull) in [
            (&mut old, &*current.spec, &current.images, old_pull),
            (&mut new, &command.spec, &command.images, pull),
        ] {
            let Some((service, pin)) = spec.services.get(name).zip(images.get(name)) else {
                continue;
            };
            match facts.layouts.get_all(&[query(service, pin, pull)], Need::Layouts)?[0] {
                Ok(layout) => _ = layouts.insert(name, layout),
                Err(cause) => match pull {
                    Pull::Never => {}
                    Pull::Brief => findings.warn(WarningKind::Image, [unread(name, pin, cause)]),
                    Pull::Required => return Err(unread(name, pin, cause).into()),
                },
            }
        }
    }
    Ok([
        mount_tables(&current.spec, |name| old.get(name).copied()),
        mount_tables(&command.spec, |name| new.get(name).or(old.get(name)).copied()),
    ])
}

/// Returns the services with data whose image or mounts change. If one of them is removed, the new
/// services with data follow, because one may be the same under another name.
fn services_to_compare<'a>(
    current: &'a RevisionRecord,
    command: &'a ApplyDeployment,
) -> Vec<&'a ServiceName> {
    let before = mount_tables(&current.spec, |_| None);
    let after = mount_tables(&command.spec, |_| None);
    let mut services = Vec::new();
    for (name, service) in &current.spec.services {
        let is_same = before.get(name) == after.get(name)
            && current.images.get(name) == command.images.get(name);
        if !is_same && current.has_data(service) {
            services.push(name);
        }
    }
    if services.iter().any(|name| !after.contains_key(*name)) {
        let added = command.spec.services.keys().filter(|name| !before.contains_key(*name));
        services.extend(added.filter(|name| after[*name].has_data()));
    }
    services
}

fn query(service: &ServiceSpec, pin: &ImagePin, pull: Pull) -> LayoutQuery {
    LayoutQuery { image: ConfigQuery::of(service, pin), pull }
}

fn unread(service: &ServiceName, pin: &ImagePin, cause: &Fault) -> Warning {
    let message = format!(
        "cannot tell where {} keeps the data of {service}: {}",
        pin.reference, cause.message
    );
    Fault::new(ErrorCode::ImagePullFailed, message)
        .with("service", service)
        .with("image", &pin.reference)
}
