//! [`State`]: all entities, their indexes and basic lookups.

use crate::apply::replay;
use crate::deleted_deployment::DeletedDeployment;
use crate::free_blocks::FreeBlocks;
use crate::log_erasure::LogErasure;
use crate::record::{AuditLine, Counter, RequestRecord};
use crate::state_hash::DigestSum;
use imbl::{OrdMap, OrdSet};
use ipnet::Ipv4Net;
use jaco_model::entity::{
    AcmeAccount, AcmeDirectoryState, AcmeOrder, AuditEvent, BackupTarget, Block, Certificate,
    ChallengeToken, ClusterBackup, ClusterEvent, ClusterMeta, ClusterNetwork, CopyKey, Credential,
    CredentialKey, DataOperation, Deployment, Entry, EntryNode, EventId, ExposedCertificate,
    ExposedCertificateId, Follow, GroupKey, GroupRecord, ImageFollow, Incident, Instance,
    JoinToken, Keyring, Node, Object, ObjectKey, Quarantine, Recovery, Rekey, Replica,
    RevisionRecord, Rollout, Run, ScheduleKey, ScheduleRecord, Scope, ScopeRecord, SecretSetting,
    Slot, SlotAddress, Standby, StoredImage, Token, Tombstone, Volume, VolumeCopy,
};
use jaco_model::local_backup::{LocalRepository, RepositoryKey};
use jaco_model::retired_deployment::{RetiredDeployment, RetiredKey};
use jaco_model::spec::{DeploymentSpec, EntrySettings, ServiceMode, ServiceSpec};
use jaco_model::{
    DeploymentName, Generation, InstanceId, NodeId, ReplicaId, RequestId, Revision, RunId,
    ServiceName, TokenId, WallMs,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A (deployment, service) pair: the key of counters, rollouts and the replica index.
pub type ServiceKey = (DeploymentName, ServiceName);

/// The replicated state of the cluster at one log index.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    /// The log index of the last applied entry.
    pub applied_index: u64,
    /// Cluster metadata; `None` before `cluster init`.
    pub cluster: Option<Arc<ClusterMeta>>,
    pub nodes: OrdMap<NodeId, Arc<Node>>,
    /// Raft ids of removed and rejoined members. They are never reused.
    pub tombstones: OrdMap<u64, Arc<Tombstone>>,
    /// The rescues and restores that led to this state, by the epoch that each began.
    pub recoveries: OrdMap<u64, Arc<Recovery>>,
    /// Join tokens by the hash of their secret.
    pub join_tokens: OrdMap<String, Arc<JoinToken>>,
    /// Live tokens, and the latest revoked and expired ones.
    pub tokens: OrdMap<TokenId, Arc<Token>>,
    /// Deployments, including those being deleted.
    pub deployments: OrdMap<DeploymentName, Arc<Deployment>>,
    /// Revisions within the history limit, plus older ones that an instance still runs.
    pub revisions: OrdMap<(DeploymentName, Revision), Arc<RevisionRecord>>,
    /// Slots.
    pub replicas: OrdMap<ReplicaId, Arc<Replica>>,
    /// Instances that are not stopped yet.
    pub instances: OrdMap<InstanceId, Arc<Instance>>,
    /// The last rollout of each service.
    pub rollouts: OrdMap<ServiceKey, Arc<Rollout>>,
    /// One more than the highest replica index of each service so far.
    pub counters: OrdMap<ServiceKey, Arc<Counter<u32>>>,
    /// The highest generation among the removed slots of each service. Replica ids are reused, but
    /// generations are not. Below feature level 5 this covers only global services.
    pub floors: OrdMap<ServiceKey, Arc<Counter<Generation>>>,
    /// Named volumes by engine name and node.
    pub volumes: OrdMap<(String, NodeId), Arc<Volume>>,
    /// Scopes that have a block on some node.
    pub scopes: OrdMap<Scope, Arc<ScopeRecord>>,
    /// The block of each scope on each node that has or recently had a replica in it.
    pub blocks: OrdMap<(Scope, NodeId), Arc<Block>>,
    /// Virtual addresses of slots, including slots removed by scaling down.
    pub slot_addresses: OrdMap<(ServiceKey, Scope, Slot), Arc<SlotAddress>>,
    /// Recently released ranges that cannot be allocated yet.
    pub quarantine: OrdMap<Ipv4Net, Arc<Quarantine>>,
    /// ACME accounts by directory and contact.
    pub acme_accounts: OrdMap<(String, String), Arc<AcmeAccount>>,
    /// Registration failures, clock skew and order counts, by directory and contact.
    pub acme_directories: OrdMap<(String, String), Arc<AcmeDirectoryState>>,
    /// The running order of each domain.
    pub acme_orders: OrdMap<String, Arc<AcmeOrder>>,
    /// Responses to ACME challenges, by domain and token.
    pub challenge_tokens: OrdMap<(String, String), Arc<ChallengeToken>>,
    /// Automatic certificates by domain, including those not issued yet.
    pub certificates: OrdMap<String, Arc<Certificate>>,
    /// The certificates from before a rekey that are not revoked yet.
    pub exposed_certificates: OrdMap<ExposedCertificateId, Arc<ExposedCertificate>>,
    /// The last rekey; at most one entry.
    pub rekeys: OrdMap<(), Arc<Rekey>>,
    /// The keyring; at most one entry.
    pub keyrings: OrdMap<(), Arc<Keyring>>,
    /// External secrets and configs.
    pub objects: OrdMap<ObjectKey, Arc<Object>>,
    /// Networks from `jaco network create`, by name.
    pub cluster_networks: OrdMap<String, Arc<ClusterNetwork>>,
    /// Images in the content store, by digest.
    pub images: OrdMap<String, Arc<StoredImage>>,
    /// Registry credentials.
    pub credentials: OrdMap<CredentialKey, Arc<Credential>>,
    /// Results of recent user commands, for deduplication.
    pub requests: OrdMap<RequestId, Arc<RequestRecord>>,
    /// The audit log by sequence number, oldest first.
    pub audit: OrdMap<u64, Arc<AuditLine>>,
    /// The latest [`State::EVENTS_KEPT`] events and some older ones. Empty below feature level 6.
    pub events: OrdMap<EventId, Arc<ClusterEvent>>,
    /// The runs that have not ended, and the history of the others.
    pub runs: OrdMap<RunId, Arc<Run>>,
    /// The schedules of the current revisions.
    pub schedules: OrdMap<ScheduleKey, Arc<ScheduleRecord>>,
    /// The incidents that are open, or whose end is not delivered yet, by id.
    pub incidents: OrdMap<String, Arc<Incident>>,
    /// The deployments that follow a git branch.
    pub follows: OrdMap<DeploymentName, Arc<Follow>>,
    /// The deployments that follow image tags.
    pub image_follows: OrdMap<DeploymentName, Arc<ImageFollow>>,
    /// The places that hold backups of volumes, by name.
    pub backup_targets: OrdMap<String, Arc<BackupTarget>>,
    /// The data groups that have backups, or were restored.
    pub data_groups: OrdMap<GroupKey, Arc<GroupRecord>>,
    /// The backups and restores in progress and the last few that have ended, by id.
    pub data_operations: OrdMap<u64, Arc<DataOperation>>,
    /// The copies that restores have made or replaced.
    pub volume_copies: OrdMap<CopyKey, Arc<VolumeCopy>>,
    /// The data groups that want a standby.
    pub standbys: OrdMap<GroupKey, Arc<Standby>>,
    /// The record of the entry; at most one.
    pub entries: OrdMap<(), Arc<Entry>>,
    /// The reports of the nodes while an entry is set.
    pub entry_nodes: OrdMap<NodeId, Arc<EntryNode>>,
    /// By their keys, such as `notify.ops`.
    pub secret_settings: OrdMap<String, Arc<SecretSetting>>,
    /// Has one record while the cluster has a backup schedule.
    pub cluster_backups: OrdMap<(), Arc<ClusterBackup>>,
    /// The latest deployments that were deleted with their volumes.
    pub log_erasures: OrdMap<DeploymentName, Arc<LogErasure>>,
    /// The deployments that were deleted without their volumes, while something of them is left.
    pub deleted_deployments: OrdMap<DeploymentName, Arc<DeletedDeployment>>,
    /// The nodes' records of their local backups, also of earlier incarnations of a deployment.
    pub local_repositories: OrdMap<RepositoryKey, Arc<LocalRepository>>,
    /// The deployments that were deleted with their volumes, until their nodes have erased those.
    pub retired_deployments: OrdMap<RetiredKey, Arc<RetiredDeployment>>,
    /// Index: runs by service, oldest first.
    pub(crate) runs_by_service: OrdMap<ServiceKey, OrdSet<(u64, RunId)>>,
    /// Index: the runs that have not ended, oldest first.
    pub(crate) active_by_deployment: OrdMap<DeploymentName, OrdSet<(u64, RunId)>>,
    /// Index: slots by service.
    pub(crate) replicas_by_service: OrdMap<ServiceKey, OrdSet<ReplicaId>>,
    /// Index: instances by node.
    pub(crate) instances_by_node: OrdMap<NodeId, OrdSet<InstanceId>>,
    /// Index: the instances that run each revision.
    pub(crate) instances_by_revision: OrdMap<(DeploymentName, Revision), OrdSet<InstanceId>>,
    /// Index: the names of the volumes that each node has to remove.
    pub(crate) removals_by_node: OrdMap<NodeId, OrdSet<String>>,
    /// Index: the scopes that have a block on each node.
    pub(crate) blocks_by_node: OrdMap<NodeId, OrdSet<Scope>>,
    /// Index: idle blocks, oldest first.
    pub(crate) blocks_by_idle: OrdSet<(WallMs, Scope, NodeId)>,
    /// Index: the part of the pool outside the mesh, blocks, slot addresses and quarantine.
    pub(crate) free_blocks: FreeBlocks,
    /// Index: stored results, oldest first.
    pub(crate) requests_by_age: OrdSet<(WallMs, RequestId)>,
    /// Index: stored results of applies and rollbacks, oldest first.
    pub(crate) applies_by_age: OrdSet<(WallMs, RequestId)>,
    /// Index: the spec with the dashboard's route, from the cluster's settings.
    pub(crate) dashboard: Option<Arc<DeploymentSpec>>,
    /// Index: the parsed settings of the entry, if they set one.
    pub(crate) entry_settings: Option<Arc<EntrySettings>>,
    /// Total size of the audit log.
    pub(crate) audit_bytes: u64,
    /// Sum of the digests of all entities.
    pub(crate) sum: DigestSum,
    /// Cluster time since which all nodes support a higher feature level. It is not replicated: a
    /// node that restores a snapshot uses the time of the snapshot.
    pub(crate) upgraded_since: Option<WallMs>,
    /// True for the view of a token that may not read all deployments.
    pub(crate) is_partial: bool,
}

impl State {
    /// The number of the latest events, which the cluster keeps without exception.
    pub const EVENTS_KEPT: usize = 4_000;

    /// Returns the timestamp of the latest command, a lower bound for the next one. Zero before
    /// `cluster init`.
    pub fn cluster_time(&self) -> WallMs {
        self.cluster.as_ref().map_or(WallMs(0), |cluster| cluster.cluster_time)
    }

    /// Returns the current revision of a deployment.
    pub fn current(&self, deployment: &DeploymentName) -> Option<&Arc<RevisionRecord>> {
        let revision = self.deployments.get(deployment)?.revision;
        self.revision(deployment, revision)
    }

    /// Returns the time of a deployment's earliest known revision. Those of a deleted deployment of
    /// the same name were before it.
    pub fn first_applied_at(&self, name: &DeploymentName) -> Option<WallMs> {
        let recorded = self.deployments.get(name)?.first_applied_at;
        recorded.or_else(|| self.revisions_of(name).next().map(|oldest| oldest.applied_at))
    }

    /// Returns the kept revisions of a deployment, oldest first.
    pub fn revisions_of<'a>(
        &'a self,
        name: &DeploymentName,
    ) -> impl DoubleEndedIterator<Item = &'a RevisionRecord> + use<'a> {
        let all = (name.clone(), Revision(0))..=(name.clone(), Revision(u64::MAX));
        self.revisions.range(all).map(|(_, record)| &**record)
    }

    /// Returns a revision if it is still retained.
    pub fn revision(
        &self,
        deployment: &DeploymentName,
        revision: Revision,
    ) -> Option<&Arc<RevisionRecord>> {
        self.revisions.get(&(deployment.clone(), revision))
    }

    /// Returns the spec that an instance runs, or `None` if its revision no longer exists.
    pub fn spec_of<'a>(&'a self, instance: &'a Instance) -> Option<&'a ServiceSpec> {
        self.specs_of(instance).map(|(_, service)| service)
    }

    /// Returns the deployment spec and service spec of the instance's revision.
    pub fn specs_of<'a>(
        &'a self,
        instance: &'a Instance,
    ) -> Option<(&'a DeploymentSpec, &'a ServiceSpec)> {
        let record = self.revision(&instance.deployment, instance.revision)?;
        Some((&record.spec, instance.spec_in(&record.spec)?))
    }

    /// Like [`State::specs_of`], but from the current revision. Use it for policies, which change
    /// without replacing instances. A run keeps its own spec.
    pub fn current_specs_of<'a>(
        &'a self,
        instance: &'a Instance,
    ) -> Option<(&'a DeploymentSpec, &'a ServiceSpec)> {
        if instance.run.is_some() {
            return self.specs_of(instance);
        }
        let record = self.current(&instance.deployment)?;
        Some((&record.spec, record.spec.services.get(&instance.service)?))
    }

    /// Returns the slots of a service, sorted by id.
    pub fn replicas_of<'a>(
        &'a self,
        key: &ServiceKey,
    ) -> impl Iterator<Item = &'a Arc<Replica>> + use<'a> {
        let ids = self.replicas_by_service.get(key);
        ids.into_iter().flatten().filter_map(|id| self.replicas.get(id))
    }

    /// Returns the instances of a service, sorted by id.
    pub fn instances_of_service<'a>(
        &'a self,
        key: &ServiceKey,
    ) -> impl Iterator<Item = &'a Arc<Instance>> + use<'a> {
        self.replicas_of(key).flat_map(|replica| self.instances_of(&replica.id))
    }

    /// Returns the instances of a deployment, including those of runs.
    pub fn instances_in<'a>(
        &'a self,
        name: &DeploymentName,
    ) -> impl Iterator<Item = &'a Arc<Instance>> + use<'a> {
        let all = (name.clone(), Revision(0))..=(name.clone(), Revision(u64::MAX));
        let ids = self.instances_by_revision.range(all).flat_map(|(_, ids)| ids);
        ids.filter_map(|id| self.instances.get(id))
    }

    /// Returns the services that have slots, including those removed from the current revision.
    pub fn services_with_replicas(&self, deployment: &DeploymentName) -> Vec<ServiceName> {
        let first = (deployment.clone(), ServiceName::new(""));
        let of_deployment = |entry: &(&ServiceKey, _)| entry.0.0 == *deployment;
        let range = self.replicas_by_service.range(first..).take_while(of_deployment);
        range.map(|((_, service), _)| service.clone()).collect()
    }

    /// Returns one more than the highest replica index of a service so far.
    pub fn index_counter(&self, key: &ServiceKey) -> u32 {
        self.counters.get(key).map_or(0, |counter| counter.value)
    }

    /// Returns the unused slot numbers of a service in ascending order.
    pub fn next_indexes(&self, key: &ServiceKey) -> impl Iterator<Item = u32> + use<> {
        let first = if self.predates(replay::INDEX_REUSE) { self.index_counter(key) } else { 0 };
        let index = |replica: &Arc<Replica>| match replica.slot {
            Slot::Index(index) => Some(index),
            Slot::Node(_) => None,
        };
        let used: BTreeSet<u32> = self.replicas_of(key).filter_map(index).collect();
        (first..=u32::MAX).filter(move |index| !used.contains(index))
    }

    /// Returns the generation at which a new slot starts, so that it does not repeat the instance
    /// ids of a removed slot.
    pub fn generation_before(&self, key: &ServiceKey, slot: &Slot) -> Generation {
        if replay::is_used_once(self, slot) {
            return Generation::default();
        }
        self.floors.get(key).map(|floor| floor.value).unwrap_or_default()
    }

    /// Returns the volumes with this name, sorted by node.
    pub fn volumes_named<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        let first = (name.to_owned(), NodeId::new(""));
        let volumes = self.volumes.range(first..).map(|(_, volume)| volume);
        volumes.take_while(move |volume| volume.name == name)
    }

    /// Returns the newest instance that a slot has, or the last one of an empty slot.
    pub fn present_or_last_instance<'a>(&'a self, replica: &'a Replica) -> Option<&'a Instance> {
        let newest = self.instances_of(&replica.id).last();
        newest.map(AsRef::as_ref).or(replica.past.last())
    }

    /// Returns the instances of a slot, oldest first.
    pub fn instances_of<'a>(
        &'a self,
        replica: &ReplicaId,
    ) -> impl Iterator<Item = &'a Arc<Instance>> + use<'a> {
        let first = jaco_model::name::instance_id(replica, Generation(0));
        let replica = replica.clone();
        self.instances
            .range(first..)
            .take_while(move |(id, _)| id.replica == replica)
            .map(|(_, instance)| instance)
    }

    /// Returns the instances on a node, sorted by id.
    pub fn instances_on<'a>(
        &'a self,
        node: &NodeId,
    ) -> impl Iterator<Item = &'a Arc<Instance>> + use<'a> {
        let ids = self.instances_by_node.get(node);
        ids.into_iter().flatten().filter_map(|id| self.instances.get(id))
    }

    /// Returns the audit events, oldest first.
    pub fn audit(&self) -> impl DoubleEndedIterator<Item = &AuditEvent> {
        self.audit.values().map(|line| &line.event)
    }

    /// Returns the desired number of replicas, including a `jaco scale` override, or `None` for a
    /// global service.
    pub fn wanted_replicas(&self, deployment: &Deployment, service: &ServiceSpec) -> Option<u32> {
        let ServiceMode::Replicated { replicas } = service.mode else { return None };
        let scale = deployment.scale.get(&service.name);
        Some(scale.filter(|scale| scale.file == replicas).map_or(replicas, |s| s.replicas))
    }
}
