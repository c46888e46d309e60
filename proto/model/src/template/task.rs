//! Expands the templates of a service for one replica.
//!
//! Code that identifies data by its path takes mounts and volumes from here, so that it sees the
//! paths that the engine gets.

use super::{HOSTNAME, LABEL_PREFIX, SLOT, expand, service_value};
use crate::DeploymentName;
use crate::entity::{Instance, Node, Slot};
use crate::spec::{ContainerSpec, DeploymentSpec, ServiceSpec, VolumeSpec};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The source of the placeholders' values. A placeholder whose source is `None` stays in the text.
#[derive(Clone, Copy, Debug)]
pub struct Task<'a> {
    pub deployment: &'a DeploymentName,
    pub service: &'a ServiceSpec,
    pub slot: &'a Slot,
    pub node: Option<&'a Node>,
    pub instance: Option<&'a Instance>,
}

impl<'a> Task<'a> {
    /// Describes a slot without its node and instance.
    pub fn of_slot(spec: &'a DeploymentSpec, service: &'a ServiceSpec, slot: &'a Slot) -> Task<'a> {
        Task { deployment: &spec.name, service, slot, node: None, instance: None }
    }

    /// Returns the service's container with its mounts expanded.
    pub fn with_mounts(&self) -> Cow<'a, ContainerSpec> {
        let mut container = Cow::Borrowed(&self.service.container);
        if container.expands_mounts {
            let ContainerSpec { mounts, files, .. } = container.to_mut();
            let targets = files.iter_mut().map(|file| &mut file.target);
            for text in mounts.iter_mut().flat_map(|mount| mount.paths_mut()).chain(targets) {
                *text = self.storage_text(text);
            }
        }
        container
    }

    /// Returns a volume that the service mounts, with its driver options and labels expanded. Its
    /// name comes from [`VolumeSpec::name_for`].
    pub fn volume<'v>(&self, volume: &'v VolumeSpec) -> Cow<'v, VolumeSpec> {
        let mut volume = Cow::Borrowed(volume);
        if self.service.container.expands_mounts {
            let VolumeSpec { driver_opts, labels, .. } = volume.to_mut();
            for text in driver_opts.values_mut().chain(labels.values_mut()) {
                *text = self.storage_text(text);
            }
        }
        volume
    }

    /// Expands a hostname or the value of an environment variable.
    pub fn text(&self, text: &str) -> String {
        expand(text, |name| match name {
            // Stack files look this one up in DNS, as in `tasks.{{.Service.Name}}`.
            ".Service.Name" => Some(self.service.name.to_string()),
            ".Service.ID" => Some(format!("{}-{}", self.deployment, self.service.name)),
            _ => self.value(name).or_else(|| name.starts_with(LABEL_PREFIX).then(String::new)),
        })
    }

    /// Expands a path of a mount, or an option or label of a volume.
    pub fn storage_text(&self, text: &str) -> String {
        if self.service.container.expands_mounts {
            expand(text, |name| self.value(name))
        } else {
            text.to_owned()
        }
    }

    fn value(&self, name: &str) -> Option<String> {
        Some(match name {
            SLOT => self.slot.task_slot(),
            ".Task.Name" => self.instance?.id.replica.to_string(),
            ".Task.ID" => self.instance?.id.to_string().replace('.', "-"),
            HOSTNAME => self.node?.name.to_string(),
            ".Node.ID" => self.node?.id.to_string(),
            ".Node.Platform.OS" => self.node?.facts.platform.os.clone(),
            ".Node.Platform.Architecture" => self.node?.facts.platform.arch.clone(),
            _ => service_value(self.deployment, &self.service.name, &self.service.labels, name)?,
        })
    }
}

/// Returns the texts with templates that [`Task::with_mounts`] and [`Task::volume`] cover.
pub fn storage_texts(service: &ServiceSpec, volumes: &BTreeMap<String, VolumeSpec>) -> Vec<String> {
    let mut mounts = service.container.mounts.clone();
    let paths = mounts.iter_mut().flat_map(|mount| mount.paths_mut()).map(|path| &*path);
    let targets = service.container.files.iter().map(|file| &file.target);
    let mounted = service.mounted_volumes().filter_map(|key| volumes.get(key));
    let options =
        mounted.flat_map(|volume| volume.driver_opts.values().chain(volume.labels.values()));
    paths.chain(targets).chain(options).filter(|text| text.contains("{{")).cloned().collect()
}
