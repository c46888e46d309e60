//! The list of all types of entity. Storage, the state hash, snapshots and the correction of
//! timestamps follow from it.
//!
//! A new type needs a field in [`State`], a row here and an [`Entity`] implementation. A released
//! row never changes, and rows keep their order, which is that of the sections of a snapshot.

mod data;
mod follow;
mod rekey;
mod settings;

use crate::record::{AuditLine, Counter, RequestRecord};
use crate::state_hash::DigestSum;
use crate::store::{Entity, Stored, Table, Visit, index_insert, index_remove};
use crate::{DeletedDeployment, LogErasure, ServiceKey, State};
use imbl::OrdMap;
use ipnet::Ipv4Net;
use jaco_model::entity::{
    AcmeAccount, AcmeDirectoryState, AcmeOrder, BackupTarget, Block, Certificate, ChallengeToken,
    ClusterBackup, ClusterEvent, ClusterNetwork, CopyKey, Credential, CredentialKey, DataOperation,
    Deployment, Entry, EntryNode, EventId, ExposedCertificate, ExposedCertificateId, Follow,
    GroupKey, GroupRecord, ImageFollow, Incident, Instance, JoinToken, Keyring, Node, Object,
    ObjectKey, Promise, Quarantine, Recovery, Rekey, Replica, RevisionRecord, Rollout, Run,
    ScheduleKey, ScheduleRecord, Scope, ScopeRecord, SecretSetting, Slot, SlotAddress, Standby,
    StoredImage, Token, Tombstone, Volume, VolumeCopy,
};
use jaco_model::error::Facts;
use jaco_model::local_backup::{LocalRepository, RepositoryKey};
use jaco_model::retired_deployment::{RetiredDeployment, RetiredKey};
use jaco_model::{
    DeploymentName, Generation, InstanceId, NodeId, ReplicaId, RequestId, Revision, RunId, TokenId,
};
use std::sync::Arc;

/// Implements [`Stored`] for each row, and lists the rows in `TABLES`.
macro_rules! entities {
    ($($entity:ty: $tag:literal, $section:literal, $since:literal,
        $field:ident[$key:ty] = |$value:pat_param| $key_of:expr;)*) => {
        $(impl Stored for $entity {
            const TAG: u8 = $tag;
            type Key = $key;

            fn key(&self) -> $key {
                let $value = self;
                $key_of
            }
            fn map(state: &State) -> &OrdMap<$key, Arc<Self>> {
                &state.$field
            }
            fn map_mut(state: &mut State) -> &mut OrdMap<$key, Arc<Self>> {
                &mut state.$field
            }
        })*

        /// All types of entity.
        pub(crate) const TABLES: &[Table] = &[$(Table::of::<$entity>($section, $since)),*];
    };
}

// type: tag in the state hash, snapshot section, first snapshot format (8 for every new type),
//     field of `State`[type of its key] = key of an entity;
entities! {
    Node: 16, "nodes", 1, nodes[NodeId] = |node| node.id.clone();
    Deployment: 17, "deployments", 1, deployments[DeploymentName] = |record| record.name.clone();
    RevisionRecord: 18, "revisions", 1,
        revisions[(DeploymentName, Revision)] = |record| (record.spec.name.clone(), record.number);
    Replica: 19, "replicas", 1, replicas[ReplicaId] = |replica| replica.id.clone();
    Instance: 20, "instances", 1, instances[InstanceId] = |instance| instance.id.clone();
    Rollout: 21, "rollouts", 1,
        rollouts[ServiceKey] = |rollout| (rollout.deployment.clone(), rollout.service.clone());
    Counter<u32>: 2, "counters", 1, counters[ServiceKey] = |counter| counter.service_key();
    Counter<Generation>: 3, "floors", 1, floors[ServiceKey] = |floor| floor.service_key();
    Volume: 22, "volumes", 1,
        volumes[(String, NodeId)] = |volume| (volume.name.clone(), volume.node.clone());
    RequestRecord: 23, "requests", 1, requests[RequestId] = |request| request.id;
    AuditLine: 24, "audit", 1, audit[u64] = |line| line.number;

    Tombstone: 25, "tombstones", 2, tombstones[u64] = |tombstone| tombstone.raft_id;
    JoinToken: 26, "join_tokens", 2, join_tokens[String] = |token| token.secret_hash.clone();

    ScopeRecord: 27, "scopes", 3, scopes[Scope] = |record| record.scope.clone();
    Block: 28, "blocks", 3,
        blocks[(Scope, NodeId)] = |block| (block.scope.clone(), block.node.clone());
    Quarantine: 29, "quarantine", 3, quarantine[Ipv4Net] = |quarantine| quarantine.net;

    AcmeAccount: 30, "acme_accounts", 4,
        acme_accounts[(String, String)] =
            |account| (account.directory.clone(), account.contact.clone());
    AcmeOrder: 31, "acme_orders", 4, acme_orders[String] = |order| order.domain.clone();
    ChallengeToken: 32, "challenge_tokens", 4,
        challenge_tokens[(String, String)] = |token| (token.domain.clone(), token.token.clone());
    Certificate: 33, "certificates", 4,
        certificates[String] = |certificate| certificate.domain.clone();

    AcmeDirectoryState: 34, "acme_standings", 5,
        acme_directories[(String, String)] =
            |known| (known.directory.clone(), known.contact.clone());

    SlotAddress: 35, "slot_addresses", 6, slot_addresses[(ServiceKey, Scope, Slot)] =
        |address| {
            let service = (address.deployment.clone(), address.service.clone());
            (service, address.scope.clone(), address.slot.clone())
        };

    Keyring: 36, "keyring", 7, keyrings[()] = |_| ();
    Object: 37, "objects", 7, objects[ObjectKey] = |object| object.key.clone();
    ClusterNetwork: 38, "cluster_networks", 7,
        cluster_networks[String] = |network| network.name.clone();
    StoredImage: 39, "images", 7, images[String] = |image| image.digest.clone();
    Credential: 40, "credentials", 7,
        credentials[CredentialKey] = |credential| credential.key.clone();

    Token: 41, "tokens", 8, tokens[TokenId] = |token| token.id();
    Recovery: 42, "recoveries", 8, recoveries[u64] = |recovery| recovery.lineage.epoch;
    ClusterEvent: 43, "events", 8, events[EventId] = |event| event.id;
    Run: 44, "runs", 8, runs[RunId] = |run| run.id.clone();
    ScheduleRecord: 45, "schedules", 8, schedules[ScheduleKey] = |schedule| schedule.key.clone();
    Incident: 46, "incidents", 8, incidents[String] = |incident| incident.id.clone();
    BackupTarget: 47, "backup_targets", 8, backup_targets[String] = |target| target.name.clone();
    GroupRecord: 48, "data_groups", 8, data_groups[GroupKey] = |record| record.key.clone();
    DataOperation: 49, "data_operations", 8, data_operations[u64] = |operation| operation.id;
    VolumeCopy: 50, "volume_copies", 8, volume_copies[CopyKey] = |copy| copy.key.clone();
    Standby: 51, "standbys", 8, standbys[GroupKey] = |standby| standby.group.clone();
    Entry: 52, "entry", 8, entries[()] = |_| ();
    EntryNode: 53, "entry_nodes", 8, entry_nodes[NodeId] = |record| record.node.clone();
    SecretSetting: 54, "secret_settings", 8,
        secret_settings[String] = |setting| setting.key.clone();
    ClusterBackup: 55, "cluster_backup", 8, cluster_backups[()] = |_| ();
    Rekey: 56, "rekey", 8, rekeys[()] = |_| ();
    ExposedCertificate: 57, "exposed_certificates", 8,
        exposed_certificates[ExposedCertificateId] = |exposed| exposed.id();
    Follow: 58, "follows", 8, follows[DeploymentName] = |follow| follow.deployment.clone();
    ImageFollow: 59, "image_follows", 8,
        image_follows[DeploymentName] = |follow| follow.deployment.clone();
    LogErasure: 60, "log_erasures", 8,
        log_erasures[DeploymentName] = |erasure| erasure.deployment.clone();
    DeletedDeployment: 61, "deleted_deployments", 8,
        deleted_deployments[DeploymentName] = |deleted| deleted.name.clone();
    LocalRepository: 62, "local_repositories", 8,
        local_repositories[RepositoryKey] = |repository| repository.key.clone();
    RetiredDeployment: 63, "retired_deployments", 8,
        retired_deployments[RetiredKey] = |retired| retired.key.clone();
}

impl Entity for ScopeRecord {}
impl Entity for Keyring {}
impl Entity for ClusterNetwork {}
impl Entity for Recovery {}

impl Entity for RevisionRecord {
    const FACTS: Facts = Facts::Rollout;

    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.applied_at);
        if let Some(new_code) = &mut self.new_code {
            new_code.awaited_since.iter_mut().for_each(&mut *visit);
        }
        self.file_times.values_mut().for_each(visit);
    }
}

impl Entity for Replica {
    const FACTS: Facts = Facts::Replica;

    fn visit_times(&mut self, visit: Visit<'_>) {
        self.past.iter_mut().for_each(|ended| ended.visit_times(visit));
        if let Some(crashes) = &mut self.crashes {
            visit(&mut crashes.last.at);
            crashes.serving_since.iter_mut().for_each(visit);
        }
    }
    fn index(&self, state: &mut State) {
        let key = (self.deployment.clone(), self.service.clone());
        index_insert(&mut state.replicas_by_service, key, self.id.clone());
    }
    fn unindex(&self, state: &mut State) {
        let key = (self.deployment.clone(), self.service.clone());
        index_remove(&mut state.replicas_by_service, &key, &self.id);
    }
}

impl Entity for Instance {
    const FACTS: Facts = Facts::Replica;

    fn visit_times(&mut self, visit: Visit<'_>) {
        let status = &mut self.status;
        visit(&mut self.created_at);
        visit(&mut status.since);
        status.started_at.iter_mut().for_each(&mut *visit);
        status.last_health_at.iter_mut().chain(&mut status.memory_killed_at).for_each(&mut *visit);
        status.history.iter_mut().for_each(|step| visit(&mut step.ts));
    }
    fn index(&self, state: &mut State) {
        index_insert(&mut state.instances_by_node, self.node.clone(), self.id.clone());
        let revision = (self.deployment.clone(), self.revision);
        index_insert(&mut state.instances_by_revision, revision, self.id.clone());
    }
    fn unindex(&self, state: &mut State) {
        index_remove(&mut state.instances_by_node, &self.node, &self.id);
        let revision = (self.deployment.clone(), self.revision);
        index_remove(&mut state.instances_by_revision, &revision, &self.id);
    }
}

// The times of a schedule are external, so they do not follow a clock that is set back.
impl Entity for ScheduleRecord {}

impl Entity for Run {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.created_at);
        let times = [&mut self.start_by, &mut self.started_at, &mut self.finished_at];
        times.into_iter().flatten().for_each(visit);
    }
    fn index(&self, state: &mut State) {
        let name = self.deployment.clone();
        let entry = (self.number, self.id.clone());
        if !self.state.has_ended() {
            index_insert(&mut state.active_by_deployment, name.clone(), entry.clone());
        }
        index_insert(&mut state.runs_by_service, (name, self.service.clone()), entry);
    }
    fn unindex(&self, state: &mut State) {
        let name = self.deployment.clone();
        let entry = (self.number, self.id.clone());
        index_remove(&mut state.active_by_deployment, &name, &entry);
        index_remove(&mut state.runs_by_service, &(name, self.service.clone()), &entry);
    }
}

impl Entity for Incident {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.since);
        self.end.iter_mut().for_each(|(at, _)| visit(at));
    }
}

impl Entity for Entry {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.since);
        self.withdrawn.values_mut().for_each(visit);
    }
}

impl Entity for EntryNode {
    fn visit_times(&mut self, visit: Visit<'_>) {
        self.serving_since.iter_mut().chain(&mut self.failed_at).for_each(visit);
    }
}

impl Entity for Rollout {
    const FACTS: Facts = Facts::Rollout;

    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.started_at);
    }
}

impl Entity for Counter<u32> {
    fn digest(&self, _level: u32) -> DigestSum {
        DigestSum::of_json(Self::TAG, &self.hashed_json())
    }
}

impl Entity for Counter<Generation> {
    fn digest(&self, _level: u32) -> DigestSum {
        DigestSum::of_json(Self::TAG, &self.hashed_json())
    }
}

impl Entity for Volume {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.created_at);
    }
    fn index(&self, state: &mut State) {
        if self.removing {
            index_insert(&mut state.removals_by_node, self.node.clone(), self.name.clone());
        }
    }
    fn unindex(&self, state: &mut State) {
        index_remove(&mut state.removals_by_node, &self.node, &self.name);
    }
}

impl Entity for RequestRecord {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.at);
    }
    fn index(&self, state: &mut State) {
        state.requests_by_age.insert((self.at, self.id));
        if self.is_apply() {
            state.applies_by_age.insert((self.at, self.id));
        }
    }
    fn unindex(&self, state: &mut State) {
        state.requests_by_age.remove(&(self.at, self.id));
        state.applies_by_age.remove(&(self.at, self.id));
    }
}

impl Entity for AuditLine {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.event.ts);
    }
    fn index(&self, state: &mut State) {
        state.audit_bytes += self.size();
    }
    fn unindex(&self, state: &mut State) {
        state.audit_bytes -= self.size();
    }
}

impl Entity for ClusterEvent {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.ts);
    }
    /// No decision depends on events, so versions may differ in those that they record.
    fn digest(&self, _level: u32) -> DigestSum {
        DigestSum::default()
    }
}

impl Entity for Block {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.since);
        self.idle_since.iter_mut().for_each(visit);
    }
    fn index(&self, state: &mut State) {
        index_insert(&mut state.blocks_by_node, self.node.clone(), self.scope.clone());
        if let Some(since) = self.idle_since {
            state.blocks_by_idle.insert((since, self.scope.clone(), self.node.clone()));
        }
        state.free_blocks.take(self.net);
    }
    fn unindex(&self, state: &mut State) {
        index_remove(&mut state.blocks_by_node, &self.node, &self.scope);
        if let Some(since) = self.idle_since {
            state.blocks_by_idle.remove(&(since, self.scope.clone(), self.node.clone()));
        }
        state.free_blocks.release(self.net);
    }
}

impl Entity for Quarantine {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.until);
    }
    fn index(&self, state: &mut State) {
        state.free_blocks.take(self.net);
    }
    fn unindex(&self, state: &mut State) {
        state.free_blocks.release(self.net);
    }
}

impl Entity for SlotAddress {
    fn index(&self, state: &mut State) {
        state.free_blocks.take(self.address.into());
    }
    fn unindex(&self, state: &mut State) {
        state.free_blocks.release(self.address.into());
    }
}

impl Entity for Node {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.joined_at);
        self.liveness_since.iter_mut().for_each(&mut *visit);
        self.engine_since.iter_mut().for_each(&mut *visit);
        self.paths.changed_at.iter_mut().for_each(&mut *visit);
        self.steadiness.times_mut().for_each(visit);
    }
}

impl Entity for Tombstone {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.removed_at);
    }
}

impl Entity for JoinToken {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.issued_at);
        visit(&mut self.expires_at);
        self.used.iter_mut().for_each(|used| visit(&mut used.at));
    }
}

impl Entity for Token {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.issued_at);
        let times = [&mut self.expires_at, &mut self.revoked_at, &mut self.last_used_at];
        times.into_iter().flatten().for_each(visit);
    }
}

impl Entity for Deployment {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.updated_at);
        self.first_applied_at.iter_mut().for_each(&mut *visit);
        self.retired.values_mut().for_each(|service| visit(&mut service.removed_at));
        if let Some(Promise::Broken { since, .. }) = &mut self.promise {
            visit(since);
        }
    }
}

impl Entity for AcmeAccount {
    fn visit_times(&mut self, visit: Visit<'_>) {
        if let Some(change) = &mut self.key_change {
            rekey::visit_failure(&mut change.failure, visit);
        }
        self.held_until.iter_mut().for_each(visit);
    }
}

impl Entity for AcmeDirectoryState {
    fn visit_times(&mut self, visit: Visit<'_>) {
        if let Some(failure) = &mut self.failure {
            visit(&mut failure.since);
            visit(&mut failure.retry_at);
        }
        self.clock.iter_mut().for_each(|clock| visit(&mut clock.cluster));
        self.orders.iter_mut().for_each(visit);
    }
}

impl Entity for AcmeOrder {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.started_at);
        self.not_before.iter_mut().for_each(visit);
    }
}

impl Entity for ChallengeToken {
    fn visit_times(&mut self, visit: Visit<'_>) {
        self.expires_at.iter_mut().for_each(visit);
    }
}

impl Entity for Certificate {
    fn visit_times(&mut self, visit: Visit<'_>) {
        self.issued.iter_mut().for_each(|issued| visit(&mut issued.issued_at));
        if let Some(advice) = &mut self.ari {
            visit(&mut advice.of);
            visit(&mut advice.next_poll);
        }
        if let Some(failure) = &mut self.failure {
            visit(&mut failure.since);
            visit(&mut failure.retry_at);
        }
        self.counted.iter_mut().for_each(&mut *visit);
        self.staged_at.iter_mut().for_each(&mut *visit);
        self.unused_since.iter_mut().for_each(visit);
    }
}

impl Entity for Object {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.created_at);
        visit(&mut self.updated_at);
    }
}

impl Entity for StoredImage {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.stored_at);
    }
}

impl Entity for Credential {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.updated_at);
    }
}

#[cfg(test)]
mod tests {
    use super::TABLES;
    use crate::state_hash::CLUSTER_TAG;
    use std::collections::BTreeSet;

    #[test]
    fn tags_and_sections_are_unique() {
        let tags = TABLES.iter().map(|table| table.tag).chain([CLUSTER_TAG]);
        assert_eq!(tags.collect::<BTreeSet<_>>().len(), TABLES.len() + 1);
        let sections = TABLES.iter().map(|table| table.section).chain(["state", "cluster"]);
        assert_eq!(sections.collect::<BTreeSet<_>>().len(), TABLES.len() + 2);
    }
}
