//! The services in a backup of a project's group, and the selection of the data of some of them.

use crate::ServiceName;
use crate::entity::{Contents, Part, PartKind};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub type Members = BTreeMap<ServiceName, Member>;

/// One service in a backup of a project's group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    pub image: String,
    pub image_digest: String,
    /// The name of the file in the directory `dumps/<service>`.
    pub dump: Option<String>,
    /// The other services that shared data with it. A part names only one of its users.
    pub linked: Vec<ServiceName>,
}

/// The services whose data is wanted from a backup of a project's group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// The one that a user has named comes first.
    pub services: Vec<ServiceName>,
    /// The keys of their volumes, which a service of another name may have had.
    pub volumes: Vec<String>,
    /// Set if only the data of this replica is wanted.
    pub replica: Option<u32>,
}

/// The files of a backup that an export outputs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExportForm {
    Tar,
    /// A tar of only these directories.
    TarOf(Vec<String>),
    /// The file with this path below `dumps`.
    Dump(String),
}

impl Contents {
    /// Returns false for a part that was added after the backup. A dump alone stands for all.
    pub fn covers(&self, part: &Part) -> bool {
        self.parts.is_empty()
            || self.parts.iter().any(|saved| saved.directory() == part.directory())
    }

    /// Returns the paths of all dumps below the directory `dumps`, in the order of the tree.
    pub fn dumps(&self) -> Vec<String> {
        let of_members = self.members.keys().filter_map(|service| self.dump_of(service));
        self.dump.clone().into_iter().chain(of_members).collect()
    }

    /// Returns the path of a member's dump below the directory `dumps`.
    pub fn dump_of(&self, service: &ServiceName) -> Option<String> {
        let name = self.members.get(service)?.dump.as_ref()?;
        Some(format!("{service}/{name}"))
    }

    /// Leaves out one of [`Contents::dumps`].
    pub fn remove_dump(&mut self, path: &str) {
        self.dump.take_if(|name| name == path);
        for (service, member) in &mut self.members {
            member.dump.take_if(|name| format!("{service}/{name}") == path);
        }
    }

    /// Returns true if a part belongs to a member, or to a service that shares its data.
    pub fn has_files_of(&self, service: &ServiceName) -> bool {
        let Some(member) = self.members.get(service) else { return false };
        self.parts
            .iter()
            .any(|part| part.service == *service || member.linked.contains(&part.service))
    }

    /// Leaves what the selected services would have in a backup of their own.
    pub fn narrow(&mut self, selection: &Selection) {
        let named = || selection.services.iter().filter_map(|name| self.members.get(name));
        let linked = named().flat_map(|member| &member.linked);
        let services = BTreeSet::from_iter(selection.services.iter().chain(linked).cloned());
        let first = named().next().cloned().unwrap_or_default();
        self.image = first.image;
        self.image_digest = first.image_digest;
        self.members.retain(|name, _| services.contains(name));
        self.parts.retain(|part| {
            services.contains(&part.service)
                || matches!(&part.kind, PartKind::Volume(key) if selection.volumes.contains(key))
        });
        if let Some(index) = selection.replica {
            self.parts.retain(|part| part.replica == index);
            // Dumps are made in the first replica.
            if index > 0 {
                self.members.clear();
            }
        }
    }

    /// Returns the directories with the parts, and with the dumps and single files of the members.
    pub fn directories(&self) -> Vec<String> {
        let mut directories = Vec::from_iter(self.parts.iter().map(Part::directory));
        for service in self.members.keys() {
            directories.extend([format!("dumps/{service}"), format!("mounts/{service}")]);
        }
        directories
    }
}
