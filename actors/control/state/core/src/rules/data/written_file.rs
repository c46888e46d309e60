//! Queries for written files: the nodes' copies of uploaded files that containers have changed.
//!
//! A written file is data. It is recorded as a [`Volume`], and so outlives its deployment until it
//! is removed explicitly.

use crate::{State, host_of};
use jaco_model::entity::{Instance, Volume};
use jaco_model::spec::{DeploymentSpec, FileMount, ServiceSpec};
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault, NodeId};
use std::path::Path;

impl State {
    /// Returns the written files of all deployments, except those that are being removed.
    pub fn written_files(&self) -> impl Iterator<Item = &Volume> {
        self.volumes.values().map(AsRef::as_ref).filter(|volume: &&Volume| is_kept(volume))
    }

    /// Returns the written copies, on any node, of the files that a service mounts.
    pub fn written_files_of(
        &self,
        deployment: &DeploymentName,
        service: &ServiceSpec,
    ) -> Vec<&Volume> {
        let mut copies = Vec::new();
        for name in service.container.files.iter().filter_map(|file| file.copy_name(deployment)) {
            let from = self.volumes.range((name.clone(), NodeId::new(""))..);
            let named = from.map(|(_, copy)| copy.as_ref()).take_while(|copy| copy.name == name);
            copies.extend(named.filter(|copy| is_kept(copy)));
        }
        copies
    }

    /// Returns the instances that mount a written file.
    pub fn users_of_file<'a>(&'a self, copy: &'a Volume) -> impl Iterator<Item = &'a Instance> {
        self.instances_on(&copy.node).map(AsRef::as_ref).filter(move |instance: &&Instance| {
            let mut files =
                self.spec_of(instance).into_iter().flat_map(|service| &service.container.files);
            files.any(|file| is_copy_of(copy, &instance.deployment, file))
        })
    }

    /// Returns the written files in whose place the containers of `spec` would see other content.
    pub fn files_replaced_by(&self, spec: &DeploymentSpec) -> Vec<&Volume> {
        let current = self.current(&spec.name).map(|record| &*record.spec);
        let is_replaced = |copy: &&Volume| {
            let wanted = provision(spec, copy);
            let changes =
                wanted.is_some() && wanted != current.and_then(|current| provision(current, copy));
            copy.deployment == spec.name
                && !mounts_file(spec, copy)
                && (changes || current.is_some_and(|current| covers_target(current, spec, copy)))
        };
        self.written_files().filter(is_replaced).collect()
    }

    /// Returns the error for a revision that replaces these written files, if there are any.
    pub fn loss_of(&self, replaced: &[&Volume]) -> Option<Fault> {
        let first = replaced.first()?;
        let files: Vec<String> = replaced.iter().map(|copy| self.describe_file(copy)).collect();
        let message = format!("this would lose what containers wrote to {}", files.join(", "));
        let hint = "copy it into the project with `docker cp` on that host, then pass \
                    --discard-writes";
        let fault = Fault::new(ErrorCode::InUse, message).with("kind", "file");
        Some(fault.with_name(&first.key).with("hint", hint))
    }

    /// Describes a written file, as in `./users.txt on node-2`.
    pub fn describe_file(&self, copy: &Volume) -> String {
        format!("{} on {}", copy.key, host_of(self, &copy.node))
    }
}

fn is_kept(volume: &Volume) -> bool {
    volume.is_written_file() && !volume.removing
}

fn is_copy_of(copy: &Volume, deployment: &DeploymentName, file: &FileMount) -> bool {
    file.copy_name(deployment).is_some_and(|name| name == copy.name)
}

/// Returns true if a revision mounts the version from which a file was written.
pub(crate) fn mounts_file(spec: &DeploymentSpec, copy: &Volume) -> bool {
    spec.files().any(|file| is_copy_of(copy, &spec.name, file))
}

/// The way in which a revision gives a project path to its containers.
#[derive(PartialEq, Eq)]
enum Provision<'a> {
    Uploaded(&'a ContentId),
    InPlace,
}

/// Returns how a revision provides the path of a written file, alone or within a directory.
fn provision<'a>(spec: &'a DeploymentSpec, copy: &Volume) -> Option<Provision<'a>> {
    let path = Path::new(copy.written_path()?);
    let is_upload = |file: &&FileMount| {
        file.source.project_path().is_some_and(|uploaded| path.starts_with(uploaded))
    };
    let uploaded = spec.files().find(is_upload).map(|file| Provision::Uploaded(&file.content));
    let is_bound = spec.bound_paths().keys().any(|bound| path.starts_with(bound));
    uploaded.or(is_bound.then_some(Provision::InPlace))
}

/// Returns true if a service mounts something else where it has had the written file.
fn covers_target(current: &DeploymentSpec, spec: &DeploymentSpec, copy: &Volume) -> bool {
    current.services.values().any(|old| {
        let Some(new) = spec.services.get(&old.name).map(|service| &service.container) else {
            return false;
        };
        let mut files =
            old.container.files.iter().filter(|file| is_copy_of(copy, &spec.name, file));
        files.any(|file| {
            let mounts = new.mounts.iter().map(|mount| &mount.target);
            let mut targets = mounts.chain(new.files.iter().map(|other| &other.target));
            targets.any(|target| *target == file.target)
        })
    })
}
