//! Finds the services that data links, also through a third one.
//!
//! Two services are linked if one mounts a part of the other ([`DataUse::links`]). The first slot
//! of each service decides. The state splits these groups by slot and node.

use super::{DataSource, DataUse, declared_data};
use crate::ServiceName;
use crate::spec::{Capture, DeploymentSpec, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::Path;

/// Two services that belong to one group.
pub type Link<'a> = (&'a ServiceName, &'a ServiceName);

/// Splits all services into groups. The first service of a group names it: one with `backup`, else
/// one with `standby`, else the first by name.
pub fn groups(spec: &DeploymentSpec) -> Vec<Vec<&ServiceSpec>> {
    let uses = spec.services.values().flat_map(|service| declared_data(spec, service));
    let mut groups = connected_services(spec.services.values(), links_among(&Vec::from_iter(uses)));
    for group in &mut groups {
        group.sort_by_key(|service| {
            (service.backup.is_none(), service.standby.is_none(), &service.name)
        });
    }
    groups
}

/// Returns links that connect the same services as [`DataUse::links`] does for all pairs of `uses`.
pub fn links_among<'a>(uses: &[DataUse<'a>]) -> Vec<Link<'a>> {
    let mut classes: BTreeMap<Class<'_>, Vec<&DataUse<'a>>> = BTreeMap::new();
    for used in uses {
        if let Some(class) = Class::of(used) {
            classes.entry(class).or_default().push(used);
        }
    }
    let mut links = Vec::new();
    let mut linked_classes = BTreeSet::new();
    for (class, own) in &classes {
        for candidate in class.candidates() {
            if let Some(others) = classes.get(&candidate)
                && own[0].links(others[0])
            {
                links.push((&own[0].service.name, &others[0].service.name));
                linked_classes.extend([*class, candidate]);
            }
        }
    }
    for all in linked_classes.iter().map(|class| &classes[class]) {
        links.extend(all.iter().map(|used| (&all[0].service.name, &used.service.name)));
    }
    links
}

/// All that [`DataUse::links`] reads of a use, so one use of a class can stand for the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Class<'a> {
    name: &'a OsStr,
    is_directory: bool,
    is_part: bool,
}

impl<'a> Class<'a> {
    /// Returns `None` for data that no other service can reach.
    fn of(used: &'a DataUse<'_>) -> Option<Class<'a>> {
        let (DataSource::Volume { name, .. } | DataSource::Directory(name)) =
            used.shared_source()?
        else {
            return None;
        };
        let is_directory = used.source.is_directory();
        Some(Class { name: name.as_ref(), is_directory, is_part: used.is_part() })
    }

    /// Returns the classes of the same name and of the directories above. Those below find this one.
    fn candidates(self) -> impl Iterator<Item = Class<'a>> {
        Path::new(self.name).ancestors().flat_map(move |outer| {
            [false, true].map(|is_part| Class { name: outer.as_os_str(), is_part, ..self })
        })
    }
}

/// Splits services into the sets that `links` connect, in the order of their lowest names.
pub fn connected_services<'a>(
    services: impl Iterator<Item = &'a ServiceSpec>,
    links: Vec<Link<'a>>,
) -> Vec<Vec<&'a ServiceSpec>> {
    let mut neighbours: BTreeMap<&ServiceName, Vec<&ServiceName>> = BTreeMap::new();
    for (one, other) in links {
        neighbours.entry(one).or_default().push(other);
        neighbours.entry(other).or_default().push(one);
    }
    let mut rest = BTreeMap::from_iter(services.map(|service| (&service.name, service)));
    let mut groups = Vec::new();
    while let Some((first, _)) = rest.first_key_value() {
        let mut group = Vec::new();
        let mut open = vec![*first];
        while let Some(name) = open.pop() {
            group.extend(rest.remove(name));
            open.extend(neighbours.remove(name).unwrap_or_default());
        }
        groups.push(group);
    }
    groups
}

/// Returns the groups that declare a part, a backup or a standby.
pub fn linked_services(spec: &DeploymentSpec) -> Vec<Vec<&ServiceSpec>> {
    let has_data = |service: &&ServiceSpec| {
        service.backup.is_some()
            || service.standby.is_some()
            || declared_data(spec, service).iter().any(DataUse::is_part)
    };
    let mut groups = groups(spec);
    groups.retain(|group| group.iter().any(has_data));
    groups
}

/// Returns `first` and the `others` that it is linked to, the nearest ones first.
pub fn linked_to<'a>(
    spec: &'a DeploymentSpec,
    first: &'a ServiceSpec,
    others: impl Iterator<Item = &'a ServiceSpec>,
) -> Vec<&'a ServiceSpec> {
    let with_uses = |service: &'a ServiceSpec| (service, declared_data(spec, service));
    let mut rest = Vec::from_iter(others.filter(|other| other.name != first.name).map(with_uses));
    rest.sort_by_key(|(service, _)| &service.name);
    let mut group = vec![with_uses(first)];
    let mut next = 0;
    while let Some((_, uses)) = group.get(next) {
        let linked = Vec::from_iter(rest.extract_if(.., |(_, theirs)| {
            uses.iter().any(|own| theirs.iter().any(|other| own.links(other)))
        }));
        group.extend(linked);
        next += 1;
    }
    group.into_iter().map(|(service, _)| service).collect()
}

/// Returns the services that conflict with the backup of one of the [`groups`]. A group has one
/// backup, and the commands of that backup run in the service that has it.
pub fn rivals_of_backup<'a>(group: &[&'a ServiceSpec]) -> Vec<&'a ServiceSpec> {
    let Some((first, others)) = group.split_first() else { return Vec::new() };
    if first.backup.is_none() {
        return Vec::new();
    }
    let is_rival = |service: &&ServiceSpec| {
        service.backup.is_some() || matches!(service.capture, Some(Capture::Tar { .. }))
    };
    others.iter().copied().filter(is_rival).collect()
}
