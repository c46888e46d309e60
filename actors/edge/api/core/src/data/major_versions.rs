//! Finds each PostgreSQL whose image would get another major version than its data has.
//!
//! The version is read from the data, through the mounts of the current revision. That revision's image
//! may have the wrong one too, after a failed rollout or the restore of an old backup.

use super::changes::NextRevision;
use super::layouts;
use crate::facts::{Facts, Need, Undecided, VersionQuery};
use jaco_model::data::{ImageLayout, MountTable, declared_parts};
use jaco_model::entity::{DataDirectory, PartKind, RevisionRecord};
use jaco_model::image::canonical_reference;
use jaco_model::name::repository;
use jaco_model::spec::ServiceSpec;
use jaco_model::{ErrorCode, Fault, NodeId, ServiceName};
use jaco_postgres::Major;
use jaco_postgres::container::{DATA_VARIABLE, never_upgrades};
use jaco_postgres::upgrade::commands::server_arguments;
use std::path::Path;

/// The result of the comparison for one service whose image changes.
#[derive(Debug)]
pub(super) enum Finding {
    Mismatch(Box<Mismatch>),
    /// Only the next image finds data in the volume at `mount`, as after the restore of an old backup.
    Fitting {
        service: ServiceName,
        mount: String,
    },
    /// An image or the data could not be read.
    Unread(Fault),
    /// The two images have other versions, but JACO cannot make a copy of the data.
    OutOfReach(Fault),
}

/// Data that the next image of its service cannot read.
#[derive(Debug)]
pub(super) struct Mismatch {
    pub(super) service: ServiceName,
    pub(super) node: NodeId,
    /// The name of the copies of the volume or host directory, and its source in a compose file.
    pub(super) name: String,
    pub(super) source: Option<String>,
    pub(super) data_version: Major,
    /// `None` if the current image does not name one.
    pub(super) current_version: Option<Major>,
    pub(super) next_version: Major,
    pub(super) old: DataDirectory,
    /// `None` if the next `PGDATA` is in another volume or directory, or in none.
    pub(super) new: Option<DataDirectory>,
    /// The next revision still has the data in its containers, or loses it without a change of mounts.
    pub(super) keeps_mount: bool,
    /// The next `PGDATA` is another directory, which has data of the next version.
    pub(super) has_fitting_data: bool,
    pub(super) is_known_to_fail: bool,
    /// The place at which the next image expects its volume.
    pub(super) expected_mount: Option<String>,
}

/// Compares the services with data whose image changes. It asks nodes only about a PostgreSQL.
pub(super) fn compare(facts: &Facts, next: &NextRevision<'_>) -> Result<Vec<Finding>, Undecided> {
    let state = &*facts.state;
    let Some(current) = state.current(&next.spec.name) else { return Ok(Vec::new()) };
    let [old, new] = layouts::read(facts, current, next)?;
    let mut findings = Vec::new();
    for (name, service) in &next.spec.services {
        if current.images.get(name) == next.images.get(name) {
            continue;
        }
        let (old_layout, new_layout) = (old.layouts.get(name), new.layouts.get(name));
        if let Some((old_layout, new_layout)) = old_layout.zip(new_layout) {
            let images = Images { current, next, service, old_layout, new_layout };
            findings.extend(images.compare(facts)?);
        } else if old_layout.or(new_layout).is_none_or(|layout| major_of(layout).is_some())
            && let Some(fault) = new.failures.get(name).or(old.failures.get(name))
        {
            findings.push(Finding::Unread(fault.clone()));
        }
    }
    Ok(findings)
}

/// Returns the services and mounts whose change leaves no data behind: the next image finds it, or it is
/// that of a `handled` mismatch, which is converted or taken back, or else stops the command.
pub(super) fn settled_mounts<'a>(
    found: &'a [Finding],
    handled: &[&'a Mismatch],
) -> Vec<(&'a ServiceName, &'a Path)> {
    let mut mounts =
        Vec::from_iter(handled.iter().map(|own| (&own.service, Path::new(&own.old.mount))));
    for finding in found {
        if let Finding::Fitting { service, mount } = finding {
            mounts.push((service, Path::new(mount)));
        }
    }
    mounts
}

fn major_of(layout: &ImageLayout) -> Option<Major> {
    Major::parse(layout.postgres_major.as_deref()?)
}

/// The two images of one service.
struct Images<'a> {
    current: &'a RevisionRecord,
    next: &'a NextRevision<'a>,
    /// As in the next revision.
    service: &'a ServiceSpec,
    old_layout: &'a ImageLayout,
    new_layout: &'a ImageLayout,
}

impl Images<'_> {
    fn compare(&self, facts: &Facts) -> Result<Option<Finding>, Undecided> {
        let state = &*facts.state;
        let name = &self.service.name;
        let spec = &*self.current.spec;
        let Some(next_version) = major_of(self.new_layout) else { return Ok(None) };
        let current_version = major_of(self.old_layout);
        // A minor update depends on no answer of a node.
        if current_version == Some(next_version) {
            return Ok(None);
        }
        let table = spec.services.get(name).map(|old| MountTable::of(spec, old, self.old_layout));
        let Some(old) = table.and_then(|table| table.data_directory()) else { return Ok(None) };
        let Some((part, source)) = state.part_of_server(spec, name, &old) else {
            return Ok(Some(Finding::OutOfReach(out_of_reach(name))));
        };
        let node = state.find_group(&spec.name, name, None).ok().and_then(|group| group.node);
        let Some(node) = node.filter(|node| state.nodes.contains_key(node)) else {
            return Ok(None);
        };
        let copy_name = source.copy_name(&part);
        let new = MountTable::of(self.next.spec, self.service, self.new_layout).data_directory();
        let new = new.filter(|new| {
            let part = state.part_of_server(self.next.spec, name, new);
            part.is_some_and(|(part, source)| source.copy_name(&part) == copy_name)
        });

        let query = |directory: &DataDirectory| VersionQuery {
            node: node.clone(),
            name: copy_name.clone(),
            copy: None,
            directory: directory.clone(),
        };
        let queries = Vec::from_iter([&old].into_iter().chain(&new).map(query));
        let answers = facts.versions.get_all(&queries, Need::Versions)?;
        let versions: Vec<Option<Major>> = match answers.into_iter().cloned().collect() {
            Ok(versions) => versions,
            Err(cause) => return Ok(Some(Finding::Unread(unread(name, &cause)))),
        };
        let has_fitting_data = versions.get(1) == Some(&Some(next_version));
        if has_fitting_data && versions[0].is_none() {
            return Ok(Some(Finding::Fitting { service: name.clone(), mount: old.mount }));
        }
        let Some(data_version) = versions[0].filter(|version| *version != next_version) else {
            return Ok(None);
        };

        let mut next_parts = declared_parts(self.next.spec, self.service).into_iter();
        let is_mounted =
            new.is_some() || next_parts.any(|(part, source)| source.copy_name(&part) == copy_name);
        let meets_old_data = self.meets_old_data(&old, new.as_ref(), next_version, is_mounted);
        let source = match part.kind {
            PartKind::Volume(key) => Some(key),
            PartKind::Directory => Some(self.as_written(&copy_name)),
            PartKind::Anonymous => None,
        };
        Ok(Some(Finding::Mismatch(Box::new(Mismatch {
            service: name.clone(),
            keeps_mount: is_mounted || source.is_none(),
            node,
            name: copy_name,
            source,
            data_version,
            current_version,
            next_version,
            old,
            new,
            has_fitting_data,
            is_known_to_fail: meets_old_data && !has_fitting_data && self.is_stock(),
            expected_mount: self.expected_mount(),
        }))))
    }

    /// Returns true if a stock image would find the old data, and refuse to start.
    fn meets_old_data(
        &self,
        old: &DataDirectory,
        new: Option<&DataDirectory>,
        next_version: Major,
        is_mounted: bool,
    ) -> bool {
        // `initdb` also refuses a directory that has the old one below it.
        let is_in_the_way = new.is_some_and(|new| Path::new(&old.below).starts_with(&new.below));
        let is_searched = next_version.has_own_directory() && !self.sets_pgdata() && is_mounted;
        is_in_the_way || is_searched
    }

    fn sets_pgdata(&self) -> bool {
        self.service.container.environment.contains_key(DATA_VARIABLE)
    }

    /// Returns true if nothing in the image or the service is known to run before the server.
    fn is_stock(&self) -> bool {
        let container = &self.service.container;
        never_upgrades(repository(&canonical_reference(&container.image)))
            && container.entrypoint.is_none()
            && server_arguments(container.command.as_deref().unwrap_or_default()).is_some()
    }

    /// Returns the volume of the next image that has its `PGDATA`, or else that directory itself.
    fn expected_mount(&self) -> Option<String> {
        let own = self.service.container.environment.get(DATA_VARIABLE);
        let pgdata = own.or(self.new_layout.pgdata.as_ref())?;
        let mut volumes = self.new_layout.volumes.iter();
        Some(
            volumes.rfind(|volume| Path::new(pgdata).starts_with(volume)).unwrap_or(pgdata).clone(),
        )
    }

    /// Returns a host directory as `./pgdata` if the project has it so.
    fn as_written(&self, path: &str) -> String {
        let mut bound = self.service.placement.bound_paths.iter();
        let own =
            bound.find(|(name, place)| Path::new(&place.directory).join(name) == Path::new(path));
        own.map_or_else(|| path.to_owned(), |(name, _)| format!("./{name}"))
    }
}

fn out_of_reach(service: &ServiceName) -> Fault {
    let message = format!(
        "the data of {service} cannot be upgraded, because it has several replicas or none, or is \
         on network storage"
    );
    let hint = "give it one replica with a local volume, or dump and load it by hand";
    Fault::new(ErrorCode::ValidationFailed, message).with_service(service).with("hint", hint)
}

fn unread(service: &ServiceName, cause: &Fault) -> Fault {
    let message = format!(
        "cannot tell which version of PostgreSQL the data of {service} has: {}",
        cause.message
    );
    Fault::new(cause.code, message).with_service(service)
}
