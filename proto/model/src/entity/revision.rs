//! Deployments, their retained revisions, and volumes.

use crate::data::{DataSource, GroupIndex, ImageLayout, MountTable};
use crate::indexed::Derived;
use crate::local_backup::Incarnation;
use crate::new_code::NewCode;
use crate::spec::{DeploymentSpec, ServiceSpec, UpdateOrder};
use crate::undo::{AbandonedContainer, ReplacedPart};
use crate::{
    DeploymentName, Fault, Identity, Millis, NodeId, ReplicaId, Revision, ServiceName, WallMs,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{ImagePin, Promise, RevisionSummary, Slot};

/// A deployment. Its spec is in the current [`RevisionRecord`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    pub name: DeploymentName,
    /// The current revision.
    pub revision: Revision,
    /// The previous revision, if retained.
    pub previous: Option<Revision>,
    /// Overrides set by `jaco scale`.
    pub scale: BTreeMap<ServiceName, ScaleOverride>,
    /// The services that `jaco stop` has stopped. They keep their slots.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stopped: BTreeSet<ServiceName>,
    /// Set by `delete`; `Some(true)` removes the volumes as well.
    pub deleting: Option<bool>,
    /// Origin of the last apply.
    pub origin: Origin,
    /// Time of the last change by a user.
    pub updated_at: WallMs,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub retired: BTreeMap<ServiceName, RetiredService>,
    /// At most one for each replica and node, with the latest last.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub former_homes: BTreeMap<ReplicaId, Vec<FormerHome>>,
    /// The digests that a person has rolled back and that have not run since, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rolled_back_images: Vec<String>,
    /// The digest that the last rollback has taken away from an image reference, by that reference. An
    /// apply that finds the tag still there keeps the image that runs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rejected_images: BTreeMap<String, String>,
    /// Written by the leader, from feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promise: Option<Promise>,
    /// The latest revision that began with data of another major version of PostgreSQL. An earlier one
    /// may be unable to read that, so no automatic rollback restores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_changed_in: Option<Revision>,
    /// The time of the first revision, set when the history drops that, from
    /// feature level 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_applied_at: Option<WallMs>,
    #[serde(default, skip_serializing_if = "Incarnation::is_default")]
    pub incarnation: Incarnation,
    /// The last requests for a local backup, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backup_requests: Vec<crate::local_backup::LocalBackupRequest>,
    /// Each stays until the first revision after the return or removal of its node.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub abandoned: BTreeSet<AbandonedContainer>,
}

/// A node on which a replica has left anonymous volumes, by its removal or by its placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerHome {
    pub service: ServiceName,
    pub slot: Slot,
    pub node: NodeId,
    /// The revision in which the replica left its previous home, or 0.
    pub entered_in: Revision,
    pub left_in: Revision,
}

/// A service that a revision or a deletion has removed, and whose anonymous volumes stay for its return.
/// A database also has this record for the replicas that it has lost by scaling down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredService {
    pub removed_at: WallMs,
    /// The node that has the volumes of each replica.
    pub homes: BTreeMap<ReplicaId, NodeId>,
    /// The volumes have the files of a known database.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_database: bool,
    /// The paths of the volumes and host directories with which that database has last run, if it has not
    /// used its anonymous volumes then. It does not return to them while it has all these mounts.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub replaced_at: BTreeSet<String>,
}

impl RetiredService {
    pub const DAYS_KEPT: u64 = 7;

    /// Returns `None` while it has the volumes of a database, which only a user removes.
    pub fn expires_at(&self) -> Option<WallMs> {
        if self.is_database && !self.homes.is_empty() {
            return None;
        }
        Some(self.removed_at.after(Millis::secs(RetiredService::DAYS_KEPT * 86_400)))
    }
}

/// A replica count set by `jaco scale`. It applies until the count in the manifest changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleOverride {
    /// The manifest's replica count when the override was set.
    pub file: u32,
    /// The desired replica count.
    pub replicas: u32,
}

/// The directory and user of an apply. Used to detect two projects that share a name by mistake.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Origin {
    /// Directory of the first compose file on the client.
    pub directory: String,
    /// `user@host` on the client.
    pub user: String,
    /// Host and path of the git remote `origin`, plus the subdirectory; empty outside a repository.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub repository: String,
}

/// The resolved documents of a revision, as sent by the client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Documents {
    /// The compose document after merge, interpolation and env files.
    pub compose: String,
    /// The overlay after interpolation; empty without one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub jaco: String,
}

/// A revision in a deployment's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionRecord {
    pub number: Revision,
    /// Shared by all instances of this revision.
    pub spec: Arc<DeploymentSpec>,
    /// The documents from which `spec` was compiled.
    pub documents: Arc<Documents>,
    /// The pinned image of each service.
    pub images: BTreeMap<ServiceName, ImagePin>,
    /// Hash of each service's container spec, used to find outdated instances.
    pub hashes: BTreeMap<ServiceName, String>,
    pub applied_at: WallMs,
    /// The identity that applied the revision.
    pub identity: Identity,
    /// The local user behind that identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub os_user: Option<String>,
    pub status: RevisionStatus,
    /// For a rollback, the revision whose content was restored.
    pub restored_from: Option<Revision>,
    /// The reason why its rollout failed, with service, instance and host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Fault>,
    pub summary: RevisionSummary,
    /// Services whose containers have anonymous volumes. Nodes report this, because images can
    /// declare such volumes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub with_anonymous_volumes: BTreeSet<ServiceName>,
    /// Jobs that count as done without a run, because a rollback has restored their spec.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub skipped_jobs: BTreeSet<ServiceName>,
    /// The modification time that every node gives to the files of each mounted content.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub file_times: BTreeMap<crate::ContentId, WallMs>,
    /// The git commit that has its files, if a follow has applied or compared them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// Set if it changes an image or runs a job in a deployment with data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_code: Option<NewCode>,
    /// The data that it has replaced, if it is an undo.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced_data: Vec<ReplacedPart>,
    /// Follows from `spec` and `with_anonymous_volumes`. Change those only in a clone of the record.
    #[serde(skip)]
    pub group_index: Derived<GroupIndex>,
}

impl RevisionRecord {
    /// Returns true for a rollback that has also taken the data back.
    pub fn is_undo(&self) -> bool {
        !self.replaced_data.is_empty()
    }

    /// Returns its new code while that waits for backups.
    pub fn pending_code(&self) -> Option<&NewCode> {
        self.new_code.as_ref().filter(|code| code.awaits_backups())
    }

    /// Returns its new code unless that has got a container.
    pub fn unrun_code(&self) -> Option<&NewCode> {
        self.new_code.as_ref().filter(|code| !code.has_run)
    }

    /// Returns the failure's details plus `revision`, `code` and `message`; empty if there is no
    /// failure.
    pub fn failure_details(&self) -> BTreeMap<String, String> {
        let Some(fault) = &self.failure else { return BTreeMap::new() };
        fault
            .clone()
            .with("revision", self.number)
            .with("code", fault.code)
            .with("message", &fault.message)
            .details
    }

    /// Returns the digest of each service whose image has this canonical reference.
    pub fn digests_of(&self, reference: &str) -> BTreeMap<&ServiceName, &str> {
        let services = self.spec.services_with_image(reference).into_iter();
        let pins = services.filter_map(|service| self.images.get_key_value(&service.name));
        pins.map(|(service, pin)| (service, pin.digest.as_str())).collect()
    }

    /// Returns true if the service mounts data, or its image has given it a volume.
    pub fn has_data(&self, service: &ServiceSpec) -> bool {
        self.with_anonymous_volumes.contains(&service.name)
            || MountTable::of(&self.spec, service, &ImageLayout::default()).has_data()
    }

    /// Returns true if the service's old containers must stop before the new ones start.
    pub fn is_stop_first(&self, service: &ServiceName) -> bool {
        self.spec.services.get(service).is_some_and(|spec| {
            let policy = if self.restored_from.is_some() { &spec.rollback } else { &spec.update };
            // The new container inherits anonymous volumes, so the two must not overlap.
            policy.order == UpdateOrder::StopFirst || self.with_anonymous_volumes.contains(service)
        })
    }
}

/// The status of a revision in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RevisionStatus {
    /// The current revision.
    Active,
    /// Replaced by a later revision.
    Superseded,
    /// The rollout failed and was paused.
    Failed,
    /// The rollout failed and the previous revision was restored.
    RolledBack,
}

impl RevisionStatus {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            RevisionStatus::Active => "active",
            RevisionStatus::Superseded => "superseded",
            RevisionStatus::Failed => "failed",
            RevisionStatus::RolledBack => "rolled_back",
        }
    }
}

/// A named volume on one node. It outlives its deployment unless it is removed explicitly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Name of the volume in the engine.
    pub name: String,
    pub node: NodeId,
    /// The deployment that created the volume.
    pub deployment: DeploymentName,
    /// Compose key within the deployment.
    pub key: String,
    pub driver: String,
    /// Time of the first report.
    pub created_at: WallMs,
    /// The node must remove it (`delete --volumes`, `volume rm`).
    pub removing: bool,
    /// The slot that used the volume last. It keeps the data, even across `delete` and `apply`.
    /// `None` for volumes created at feature level 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slot: Option<Slot>,
    /// The volume was created outside JACO, which therefore never deletes its data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopted: bool,
}

impl Volume {
    /// The `driver` of a written file.
    pub const FILE_DRIVER: &str = "file";

    /// Returns true for a node's copy of a project file that a container has written to. Its key is
    /// the path, such as `./users.txt`, and the engine has no such volume.
    pub fn is_written_file(&self) -> bool {
        self.written_path().is_some()
    }

    /// Returns the project path of a written file.
    pub fn written_path(&self) -> Option<&str> {
        DataSource::written_path(&self.key)
    }
}
