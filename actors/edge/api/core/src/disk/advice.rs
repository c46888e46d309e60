//! Says what each occupant of a disk is, and how to free its space.
//!
//! Data that a service needs gets no command. Each other command comes with its cost, and none has
//! `--yes` or removes more than its own item, as `docker system prune` would.

use super::report::{Container, Image, Occupant, known_directories};
use jaco_endpoints::view::{DiskItem, DiskItemKind as Kind, FreeCommand};
use jaco_kit_core::shell_quote;
use jaco_model::entity::{Instance, Node, Role, Slot, Volume, VolumeCopy};
use jaco_model::retired_deployment::SET_ASIDE_PREFIX;
use jaco_model::{DeploymentName, WallMs};
use jaco_state::State;
use std::collections::BTreeMap;

const WORK_VOLUME_PREFIX: &str = "jaco-work-";
/// The repository of images from other nodes. Each tag is a digest, with `-` for its `:`.
const LOADED_PREFIX: &str = "jaco-cache:";
/// The repositories of the images that the daemon makes for itself.
const OWN_IMAGES: [&str; 2] = ["jaco-volume-agent", "jaco-trial"];
const SHORT_ID: usize = 12;

const WORK_FILES: &str = "the spools, caches and WAL of backups, moves and standbys; JACO removes \
                          them when it no longer needs them";
const RETIRED: &str = "data of a deleted deployment; it expires, and goes first if space is short";
const SHRINK: &str =
    "delete files through its service, or use `jaco move` and remove the retired copy";

pub(super) struct Adviser<'a> {
    pub(super) state: &'a State,
    pub(super) node: &'a Node,
    pub(super) room: Room,
}

/// The node's room for a new container, and for its entry in the Raft log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Room {
    Enough,
    OnlyWithoutItem,
    /// A container that was removed could not be replaced.
    None,
}

impl Adviser<'_> {
    /// Returns the item without its size.
    pub(super) fn item(&self, occupant: &Occupant) -> DiskItem {
        match occupant {
            // Their names are only for the scopes that can recover them.
            Occupant::Volume { name, deployment: None, is_abandoned: false }
            | Occupant::WorkFiles { volume: name, deployment: None }
                if name.starts_with(SET_ASIDE_PREFIX) =>
            {
                item(Kind::Volume, "retired", None, RETIRED)
            }
            Occupant::Volume { name, deployment, is_abandoned } => {
                self.volume(name, deployment.as_ref(), *is_abandoned)
            }
            Occupant::WorkFiles { volume, deployment } => DiskItem {
                deployment: self.volume(volume, deployment.as_ref(), false).deployment,
                ..item(Kind::WorkFiles, volume, None, WORK_FILES)
            },
            Occupant::Directory { path } => self.directory(path),
            Occupant::Layer(container) => {
                let detail = "the files that it has written outside its volumes";
                self.container(Kind::Container, container, detail)
            }
            Occupant::Log(container) => {
                let detail = "the container's log; `max-size` in `logging.options` limits it";
                self.container(Kind::Log, container, detail)
            }
            Occupant::Image(image) => self.image(image),
            Occupant::KeptLogs { deployment } => kept_logs(deployment),
            Occupant::Target { name } => {
                let detail = "a backup target; a lower `keep` frees space after the next backup";
                item(Kind::Backups, name, None, detail)
            }
            Occupant::ClusterBackups { path } => {
                let detail = "the backups of the cluster; `backup.keep` limits their number";
                item(Kind::Backups, path, None, detail)
            }
            Occupant::Store { name, path } => self.store(name, path),
            Occupant::Engine { path } => {
                let detail = "the layers that images share, the build cache and all other files; \
                              `docker builder prune` on the node frees the build cache";
                item(Kind::Docker, path, None, detail)
            }
        }
    }

    fn volume(&self, name: &str, label: Option<&DeploymentName>, is_abandoned: bool) -> DiskItem {
        if let Some(copy) = self.spare_copy_at(name) {
            return self.copy(copy);
        }
        let primary = self.copies().find(|copy| copy.location() == name);
        let plain_name = primary.map_or(name, |copy| &copy.key.name);
        if let Some(volume) = self.state.volumes.get(&(plain_name.to_owned(), self.node.id.clone()))
        {
            return self.recorded_volume(volume);
        }
        let owner = primary.map(|copy| &copy.group.deployment).or(label);
        if let Some(deployment) = owner.or_else(|| self.declarer_of(name)) {
            let detail = format!("data of {deployment}; delete files through its service");
            return item(Kind::Volume, name, Some(deployment), detail);
        }
        if name.starts_with(WORK_VOLUME_PREFIX) {
            return item(Kind::WorkFiles, name, None, WORK_FILES);
        }
        let mut item = item(Kind::Volume, name, None, "no deployment of this cluster has it");
        if is_abandoned {
            let cost =
                "deletes its data without asking; a Compose project that is down may need it";
            item.free = losing(format!("docker volume rm {}", shell_quote(name)), cost);
        }
        item
    }

    fn recorded_volume(&self, volume: &Volume) -> DiskItem {
        let Volume { name, deployment, key, .. } = volume;
        let described = |detail: String| item(Kind::Volume, name, Some(deployment), detail);
        let current = self.state.current(deployment);
        let is_declared = current.is_some_and(|record| record.spec.volumes.contains_key(key));
        if volume.removing {
            return described("it is being removed".to_owned());
        }
        if is_declared || self.declarer_of(name).is_some() {
            return described(format!("data of {deployment}; {SHRINK}"));
        }
        if self.state.is_adopted(volume) {
            return described(format!("{deployment} no longer has it, and JACO did not create it"));
        }
        let command = format!("jaco volume rm {} --node {}", shell_quote(name), self.node.name);
        DiskItem {
            free: losing(command, "deletes the data, which may have no other copy"),
            ..described(format!("{deployment} no longer has it"))
        }
    }

    /// Returns a deployment whose files name the volume, even if it is stopped.
    fn declarer_of(&self, volume: &str) -> Option<&DeploymentName> {
        self.state.deployments.keys().find(|name| {
            let current = self.state.current(name);
            let mut declared = current.into_iter().flat_map(|record| record.spec.volumes.values());
            declared.any(|spec| spec.name_for(&Slot::Index(0)) == volume)
        })
    }

    fn directory(&self, path: &str) -> DiskItem {
        if let Some(copy) = self.spare_copy_at(path) {
            return self.copy(copy);
        }
        let owner = known_directories(self.state, &self.node.id).remove(path);
        let detail = "a directory of the host that a service has written to; JACO never empties it";
        item(Kind::Directory, path, owner.as_ref(), detail)
    }

    fn copies(&self) -> impl Iterator<Item = &VolumeCopy> {
        let all = self.state.volume_copies.values().map(AsRef::as_ref);
        all.filter(|copy: &&VolumeCopy| copy.key.node == self.node.id)
    }

    /// Returns the copy at a location, unless containers mount it.
    fn spare_copy_at(&self, location: &str) -> Option<&VolumeCopy> {
        self.copies().find(|copy| copy.role != Role::Primary && copy.location() == location)
    }

    fn copy(&self, copy: &VolumeCopy) -> DiskItem {
        let (name, number) = (&copy.key.name, copy.key.number);
        let host = &self.node.name;
        let remove = format!("jaco volume rm {} --copy {number} --node {host}", shell_quote(name));
        let (kind, detail, free) = match copy.role {
            Role::Standby => {
                let detail = "it takes over if the primary's node is lost; an apply without \
                              `standby` gives that up";
                (Kind::Standby, detail, None)
            }
            Role::Retired => {
                let cost = if copy.precedes_unclean_boot {
                    "deletes the data from before an unclean shutdown"
                } else {
                    "deletes the data from before a restore, move or takeover"
                };
                (Kind::Copy, "a retired copy; `jaco cp --copy` reads it", losing(remove, cost))
            }
            Role::Diverged => {
                let cost = "deletes any writes that the primary lacks";
                (Kind::Copy, "a diverged copy; `jaco cp --copy` reads it", losing(remove, cost))
            }
            Role::Filling => (Kind::Copy, "a restore, a move or a standby is filling it", None),
            Role::Removing => (Kind::Copy, "it is being removed", None),
            Role::Primary => (Kind::Volume, SHRINK, None),
        };
        let name = format!("{name} (copy {number})");
        DiskItem { free, ..item(kind, &name, Some(&copy.group.deployment), detail) }
    }

    /// Docker frees the layer and the log of a container only together.
    fn container(&self, kind: Kind, container: &Container, detail: &str) -> DiskItem {
        let cost = "deletes the files that the container has written outside its volumes";
        let mut instances = self.state.instances_on(&self.node.id);
        let Some(instance) =
            instances.find(|instance| instance.status.container_id.as_ref() == Some(&container.id))
        else {
            let mut item = item(kind, &container.name, None, format!("of no replica: {detail}"));
            if container.is_abandoned {
                let command = format!("docker rm {}", shell_quote(&container.name));
                item.free = losing(command, &format!("{cost}, and its log"));
            }
            return item;
        };
        let Instance { id, deployment, .. } = instance.as_ref();
        // A new container would run a job again.
        let free = if self.state.run_of(instance).is_some() || self.room == Room::None {
            None
        } else if self.room == Room::OnlyWithoutItem {
            let cost = format!("{cost}, and its log; it is killed, and JACO starts a new one");
            losing(format!("docker rm --force {id}"), &cost)
        } else {
            let cost = format!("{cost}; `jaco cp` saves those that you need");
            losing(format!("jaco restart {}", id.replica), &cost)
        };
        DiskItem { free, ..item(kind, &id.to_string(), Some(deployment), detail) }
    }

    fn image(&self, image: &Image) -> DiskItem {
        let short_id: String =
            image.id.trim_start_matches("sha256:").chars().take(SHORT_ID).collect();
        let tags = Vec::from_iter(image.names.iter().filter(|name| !name.contains('@')));
        let users = self.users_of(image);
        if let Some((first, reference)) = users.first_key_value() {
            let names = Vec::from_iter(users.keys().map(|name| name.as_str())).join(", ");
            let detail =
                format!("in use or kept for a rollback by {names}; a lower `history` keeps fewer");
            let owner = if users.len() == 1 { Some(*first) } else { None };
            return item(Kind::Image, &format!("{reference} ({short_id})"), owner, detail);
        }
        let name = tags.first().copied().unwrap_or(&short_id);
        if OWN_IMAGES.contains(&jaco_model::name::repository(name)) {
            return item(Kind::Image, name, None, "JACO needs it for its own containers");
        }
        if image.has_container {
            return item(Kind::Image, name, None, "a container uses it");
        }
        // Docker refuses the id of an image that has several tags.
        let words = Vec::from_iter(tags.iter().map(|tag| shell_quote(tag))).join(" ");
        let words = if tags.is_empty() { &short_id } else { &words };
        let cost = "you must pull or build it again if you need it";
        DiskItem {
            free: harmless(format!("docker image rm {words}"), cost),
            ..item(Kind::Image, name, None, "no container and no kept revision uses it")
        }
    }

    /// Returns the deployments that have pinned the image, each with a reference in its files.
    fn users_of(&self, image: &Image) -> BTreeMap<&DeploymentName, &str> {
        let digests = image.names.iter().filter_map(|name| match name.split_once('@') {
            Some((_, digest)) => Some(digest.to_owned()),
            None => name.strip_prefix(LOADED_PREFIX).map(|tag| tag.replace('-', ":")),
        });
        let digests = Vec::from_iter(digests.chain([image.id.clone()]));
        let mut pins = Vec::new();
        for record in self.state.revisions.values() {
            pins.extend(record.images.values().map(|pin| (&record.spec.name, pin)));
        }
        for apply in self.state.pending_applies() {
            pins.extend(apply.images.values().map(|pin| (&apply.spec.name, pin)));
        }
        pins.extend(self.state.active_runs().map(|run| (&run.deployment, &run.image)));
        pins.retain(|(_, pin)| pin.digests().any(|pinned| digests.contains(pinned)));
        pins.into_iter().map(|(deployment, pin)| (deployment, pin.reference.as_str())).collect()
    }

    fn store(&self, name: &str, path: &str) -> DiskItem {
        if name == "local-backups" {
            let detail = "the local backups of this node's data; JACO keeps them for a week within a \
                          fifth of the disk, and removes them when it fills; `backup: false` ends them";
            return item(Kind::Backups, path, None, detail);
        }
        let mut free = None;
        let detail = match name {
            "raft" => "the Raft log and its snapshots, which JACO keeps small; never delete them",
            "content" => {
                if !self.state.unused_images(WallMs(u64::MAX), true).is_empty() {
                    let cost = "you must push these images again before you apply them";
                    free = harmless("jaco image prune --all-unused".to_owned(), cost);
                }
                "the stored images, project files and secrets; a lower `history` keeps fewer"
            }
            "mounts" => "the project files and configs that containers mount",
            "changed-files" => {
                "project files that services had changed before an apply replaced them"
            }
            "usage" => "the samples of the dashboard's charts, which have a fixed size",
            _ if name.starts_with("raft.before-") => {
                let cost = "deletes the cluster's state from before then";
                free = losing(format!("sudo rm -r {}", shell_quote(path)), cost);
                "an old Raft log that a rejoin, rescue or restore has set aside"
            }
            _ => "other files of JACO",
        };
        DiskItem { free, ..item(Kind::Store, path, None, detail) }
    }
}

fn kept_logs(deployment: &DeploymentName) -> DiskItem {
    let detail = "the logs of its removed containers; `jaco cluster set logs.max_size=SIZE` \
                  deletes the oldest ones on all nodes";
    item(Kind::KeptLogs, deployment.as_str(), Some(deployment), detail)
}

fn item(
    kind: Kind,
    name: &str,
    deployment: Option<&DeploymentName>,
    detail: impl Into<String>,
) -> DiskItem {
    DiskItem {
        kind,
        name: name.to_owned(),
        deployment: deployment.map(ToString::to_string),
        detail: detail.into(),
        ..DiskItem::default()
    }
}

fn harmless(command: String, cost: &str) -> Option<FreeCommand> {
    let on_node = !command.starts_with("jaco ");
    Some(FreeCommand { command, on_node, cost: cost.to_owned(), loses_data: false })
}

fn losing(command: String, cost: &str) -> Option<FreeCommand> {
    harmless(command, cost).map(|free| FreeCommand { loses_data: true, ..free })
}
