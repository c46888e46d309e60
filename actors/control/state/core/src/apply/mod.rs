//! [`apply`]: dispatches committed commands to their handlers.
//!
//! Applying is total and deterministic: all timestamps, random values and ids come from the
//! command. A command either takes effect completely or is rejected and changes no entity, so
//! handlers validate before they write. Scheduler steps and node reports are the exception: each
//! item is validated separately, and a stale one is skipped with [`Event::Dropped`].
//!
//! Audit fields are part of the state hash, so they hold values and no sentences. No handler may
//! branch on the text of a stored error.
//! [`replay`] has what differs for the entries of earlier releases.

mod access;
mod cluster;
mod data;
pub(crate) mod deploy;
mod events;
mod follow;
mod idempotency;
mod jobs;
pub(crate) mod replay;
mod traffic;

pub use access::authorize::require_scope;
pub(crate) use deploy::scale::unknown_service;
pub(crate) use traffic::acme::UNUSED_KEPT;

use crate::State;
use crate::store::Entity;
use access::{authorize, session, token};
use cluster::{
    clock, cluster_backup, incidents, keyring, membership, node, node_maintenance, recovery, rekey,
};
use data::{lost_data, volume};
use deploy::{report, resource, restart, scale, schedule, stop};
use follow::image_follow;
use jaco_model::access::Rights;
use jaco_model::command::{Command, Envelope, Reply};
use jaco_model::entity::{ClusterMeta, Deployment, Instance, InstanceState, Node, PendingRevision};
use jaco_model::event::Event;
use jaco_model::lease::DataLease;
use jaco_model::level::STORED_CODES;
use jaco_model::{DeploymentName, ErrorCode, Fault, Generation, Identity, TokenId, WallMs};
use jobs::runs;
use std::collections::BTreeSet;
use std::sync::Arc;
use traffic::{acme, address, entry, failing_routes};

/// The number of log indexes that a unique number tells apart within one millisecond.
const INDEXES: u64 = 4_096;

/// The result of a command and the events that it caused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    pub result: Result<Reply, Fault>,
    /// Change notifications for watchers; empty if nothing changed.
    pub events: Vec<Event>,
}

/// Applies one committed entry. The same entries in the same order produce the same state and
/// results on every node.
pub fn apply(state: &mut State, index: u64, envelope: &Envelope) -> Applied {
    let mut tx = Tx::begin(state, index, envelope);
    let result = token::authenticate(&mut tx).and_then(|()| run_once(&mut tx, envelope));
    data::groups::reconcile(&mut tx);
    let events = tx.into_events();
    if events.iter().any(|event| matches!(event, Event::NodeChanged(_) | Event::ClusterChanged)) {
        state.update_upgraded_since();
    }
    Applied { result, events }
}

/// Returns a state below the floor as the raise will leave it, whatever its members support.
pub fn preview_floor(state: &State) -> State {
    let floor = jaco_model::level::FLOOR;
    let mut raised = state.clone();
    let envelope = Envelope::offline(state.cluster_time(), Command::raise_level(floor));
    let mut tx = Tx::begin(&mut raised, state.applied_index, &envelope);
    if let Ok(meta) = tx.cluster() {
        cluster::set_level(&mut tx, meta, floor);
        data::groups::reconcile(&mut tx);
    }
    raised.update_upgraded_since();
    raised
}

/// Applies a committed change of the raft configuration. `voters` are raft ids.
pub fn apply_members(state: &mut State, index: u64, voters: &[u64]) -> Vec<Event> {
    state.applied_index = state.applied_index.max(index);
    let changed: Vec<_> = state
        .nodes
        .values()
        .filter(|node| node.voter != voters.contains(&node.raft_id))
        .cloned()
        .collect();
    let mut events = Vec::new();
    for node in changed {
        let id = node.id.clone();
        state.put(Node { voter: !node.voter, ..node.as_ref().clone() });
        events.push(Event::NodeChanged(id));
    }
    events
}

/// Runs the command, or returns its stored result.
fn run_once(tx: &mut Tx<'_>, envelope: &Envelope) -> Result<Reply, Fault> {
    match idempotency::lookup(tx, envelope) {
        idempotency::DedupLookup::Untracked => run(tx, &envelope.command),
        idempotency::DedupLookup::Duplicate(result) => result,
        idempotency::DedupLookup::New { digest } => {
            let result = run(tx, &envelope.command);
            let result = result.map(|reply| replay::as_replied(reply, tx.state.feature_level()));
            idempotency::store_result(tx, envelope, digest, &result);
            result
        }
    }
}

#[expect(clippy::too_many_lines, reason = "a table with one arm for each command")]
fn run(tx: &mut Tx<'_>, command: &Command) -> Result<Reply, Fault> {
    authorize::check(tx, command)?;
    match command {
        Command::InitCluster(init) => cluster::init_cluster(tx, init),
        Command::Rescue(rescue) => recovery::rescue(tx, rescue),
        Command::Restore(restore) => recovery::restore(tx, restore),
        Command::Resume => recovery::resume(tx),
        Command::RecordBackup { node, index, encrypted, complete } => {
            recovery::record_backup(tx, node, *index, *encrypted, *complete)
        }
        Command::ReportBackups { node, schedule } => recovery::report_backups(tx, node, schedule),
        Command::Apply(request) => deploy::apply(tx, request),
        Command::Rollback(rollback) => deploy::rollback::roll_back(tx, rollback),
        Command::Delete { deployment, volumes, purge } => {
            deploy::delete(tx, deployment, *volumes || *purge, *purge)
        }
        Command::EraseLogs { deployment } => deploy::erase_logs(tx, deployment),
        Command::Scale { deployment, services } => scale::scale(tx, deployment, services),
        Command::Stop { deployment, services } => stop::stop(tx, deployment, services),
        Command::Start { deployment, services } => stop::start(tx, deployment, services),
        Command::Restart { target, in_place } => restart::restart(tx, target, *in_place),
        Command::ChangeRuns { change } => runs::change(tx, change),
        Command::ChangeFollow { deployment, change } => follow::change(tx, deployment, change),
        Command::ReportFollow { report } => follow::report(tx, report),
        Command::ChangeFollowedTag { change } => Ok(image_follow::change(tx, change)),
        Command::ReportRoutes { node, failing } => failing_routes::report(tx, node, failing),
        Command::ReportRestart { node, restart } => node::report_restart(tx, node, restart),
        Command::ReportLeaderLoss { node, loss } => incidents::report_leader_loss(tx, node, loss),
        Command::ReportExec { node, run, report } => runs::report_exec(tx, node, run, report),
        Command::RecordSession { kind, deployment, instance } => {
            Ok(session::record(tx, *kind, deployment, instance))
        }
        Command::IssueJoinToken { secret_hash, expires_at } => {
            membership::issue_join_token(tx, secret_hash, *expires_at)
        }
        Command::IssueToken(new) => token::issue(tx, new),
        Command::RevokeToken { name, issued } => token::revoke(tx, name, *issued),
        Command::RecordTokenUse => Ok(token::record_use(tx)),
        Command::Rekey(new) => rekey::rekey(tx, new),
        Command::ConfirmRekey { node, rekey } => Ok(rekey::confirm(tx, node, *rekey)),
        Command::RemoveNode { node, leaving } => membership::remove(tx, node, *leaving),
        Command::ManageNode { node, action } => node_maintenance::manage(tx, node, action),
        Command::RemoveVolume { name, node } => volume::remove(tx, name, node.as_ref()),
        Command::AdoptVolume { name, from, to } => lost_data::adopt(tx, name, from, to),
        Command::ChangeData { change } => data::change(tx, change),
        Command::ReportData { node, report } => Ok(data::report(tx, node, report)),
        Command::ChangeSettings { set, remove } => cluster::change_settings(tx, set, remove, &[]),
        Command::ChangeSecretSettings { set, remove, secrets } => {
            cluster::change_settings(tx, set, remove, secrets)
        }
        Command::ReportClusterBackup { due, failure, .. } => {
            Ok(cluster_backup::report(tx, *due, failure.as_deref()))
        }
        Command::ChangeResource { change } => resource::change(tx, change),
        Command::ChangeKeyring { node, change } => keyring::change(tx, node, change),
        Command::JoinNode(join) => membership::join(tx, join),
        Command::RejoinNode { node, old_raft_id, raft_id } => {
            membership::rejoin(tx, node, *old_raft_id, *raft_id)
        }
        Command::RecordCertificate { node, serial, key } => {
            membership::record_certificate(tx, node, serial, key.as_deref())
        }
        Command::EstablishTrust(trust) => membership::establish_trust(tx, trust),
        Command::EstablishAddresses(ipam) => address::establish(tx, *ipam),
        Command::RaiseFeatureLevel { level, keys } => {
            cluster::raise_feature_level(tx, *level, keys)
        }
        Command::ForgetNode { node } => membership::forget(tx, node),
        Command::SetLiveness { node, up, epoch, evidence } => {
            membership::set_liveness(tx, node, *up, *epoch, evidence)
        }
        Command::SetDefects { node, defects } => node::set_defects(tx, node, defects),
        Command::SetPaths { broken, avoided } => Ok(node::set_paths(tx, broken, avoided)),
        Command::Schedule { based_on: _, steps } => Ok(schedule::schedule(tx, steps)),
        Command::Acme(step) => acme::step(tx, step),
        Command::ChangeIncidents { changes } => Ok(incidents::change(tx, changes)),
        Command::ChangeEntry { change } => entry::change(tx, change),
        Command::ReportEntry { node, report } => entry::report(tx, node, report),
        Command::SetClockBack { to } => clock::set_back(tx, *to),
        Command::Witness { node, sight, facts } => node::record_node_event(tx, node, *sight, facts),
        Command::ReportNode { node, status, facts } => node::report_node(tx, node, *status, facts),
        Command::Report { node, instances, volumes } => {
            Ok(report::report(tx, node, instances, volumes))
        }
    }
}

/// Context of the command being applied: the state, the caller, the time and the emitted events.
struct Tx<'a> {
    state: &'a mut State,
    index: u64,
    now: WallMs,
    identity: &'a Identity,
    os_user: Option<&'a str>,
    token: Option<&'a TokenId>,
    rights: Rights,
    events: Vec<Event>,
    changed: BTreeSet<DeploymentName>,
}

impl<'a> Tx<'a> {
    /// Advances the applied index and the cluster time. Neither decreases, even if the entry has an
    /// earlier timestamp.
    fn begin(state: &'a mut State, index: u64, envelope: &'a Envelope) -> Tx<'a> {
        state.applied_index = state.applied_index.max(index);
        let mut now = envelope.at;
        if let Some(cluster) = state.cluster.clone() {
            now = now.max(cluster.cluster_time);
            if now > cluster.cluster_time {
                let mut cluster = cluster.as_ref().clone();
                cluster.cluster_time = now;
                state.put_cluster(cluster);
            }
        }
        Tx {
            state,
            index,
            now,
            identity: &envelope.identity,
            os_user: envelope.os_user.as_deref(),
            token: envelope.token.as_ref(),
            // `token::authenticate` sets the rights of a token.
            rights: if envelope.token.is_some() { Rights::default() } else { Rights::local() },
            events: Vec::new(),
            changed: BTreeSet::new(),
        }
    }

    fn token(&self) -> Option<&'a TokenId> {
        self.token
    }

    fn rights(&self) -> &Rights {
        &self.rights
    }

    /// Returns the events, followed by one `DeploymentChanged` per changed deployment.
    fn into_events(self) -> Vec<Event> {
        let mut events = self.events;
        events.extend(self.changed.into_iter().map(Event::DeploymentChanged));
        events
    }

    /// Undoes `change` if it fails. This is for checks that need the result of earlier writes.
    fn atomically<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let state = self.state.clone();
        let n_events = self.events.len();
        let changed = self.changed.clone();
        let result = change(self);
        if result.is_err() {
            (*self.state, self.changed) = (state, changed);
            self.events.truncate(n_events);
        }
        result
    }

    /// Returns the context of a pending command, which has its own sender, for a copy of the state.
    fn on_behalf_of<'b>(&self, pending: &'b PendingRevision, state: &'b mut State) -> Tx<'b> {
        Tx {
            state,
            index: self.index,
            now: self.now,
            identity: &pending.identity,
            os_user: pending.os_user.as_deref(),
            token: None,
            rights: pending.rights.clone(),
            events: Vec::new(),
            changed: BTreeSet::new(),
        }
    }

    fn mark_changed(&mut self, deployment: &DeploymentName) {
        if !self.changed.contains(deployment) {
            self.changed.insert(deployment.clone());
        }
    }

    /// Stores an entity of a deployment in which the state machine words a text.
    ///
    /// Members may have stored that text in other words, and so disagree on whether it has changed.
    /// New words alone therefore reach the watchers, but the deployment is not reconciled for them.
    fn put_worded<E: Entity>(&mut self, deployment: &DeploymentName, entity: E) {
        let earlier_sum = self.state.sum;
        if !self.state.put(entity) {
            return;
        }
        if self.state.sum == earlier_sum && self.state.feature_level() >= STORED_CODES {
            self.events.push(Event::DeploymentChanged(deployment.clone()));
        } else {
            self.mark_changed(deployment);
        }
    }

    /// Returns a number above 0 that no other entry gets. The time alone repeats after a correction of the
    /// clock, and the index alone after a rescue.
    fn unique_number(&self) -> u64 {
        self.now.0.wrapping_mul(INDEXES).wrapping_add(self.index % INDEXES).max(1)
    }

    /// Returns the time of the entry that has made a [`Tx::unique_number`].
    fn time_of_number(number: u64) -> WallMs {
        WallMs(number / INDEXES)
    }

    fn emit_dropped(&mut self, fault: Fault) {
        self.events.push(Event::Dropped { fault });
    }

    /// Stores an instance and emits an event if it changed. `from` is its previous state, if any.
    fn put_instance(&mut self, mut instance: Instance, from: Option<InstanceState>) -> bool {
        // The node gets the lease together with a new instance, so it need not confirm it.
        if from.is_none() && self.state.needs_data_lease(&instance) {
            instance.status.data_lease = Some(DataLease { number: self.index, is_held: true });
        }
        runs::record_progress(self, &mut instance);
        let id = instance.id.clone();
        let to = instance.status.state;
        events::instance(self, &instance);
        let changed = self.state.put(instance);
        if changed {
            self.events.push(Event::InstanceChanged { id, from, to });
        }
        changed
    }

    /// Returns a copy of the cluster's metadata.
    fn cluster(&self) -> Result<ClusterMeta, Fault> {
        let missing = || Fault::new(ErrorCode::ClusterUninitialized, "there is no cluster yet");
        self.state.cluster.as_deref().cloned().ok_or_else(missing)
    }

    /// Returns a deployment that exists and is not being deleted.
    fn live_deployment(&self, name: &DeploymentName) -> Result<Arc<Deployment>, Fault> {
        let Some(deployment) = self.state.deployments.get(name) else {
            return Err(self.unknown_deployment(name));
        };
        if deployment.deleting.is_some() {
            return Err(crate::being_deleted(name));
        }
        Ok(deployment.clone())
    }

    fn unknown_deployment(&self, name: &DeploymentName) -> Fault {
        let message = format!("there is no deployment \"{name}\"");
        let fault =
            Fault::new(ErrorCode::DeploymentNotFound, message).with_deployment(name.as_str());
        let known = self.state.deployments.keys().filter(|other| self.rights().reads(other));
        fault.suggesting(name.as_str(), known.map(DeploymentName::as_str))
    }
}

/// Returns the next generation, or `None` on overflow.
fn next_generation(generation: Generation) -> Option<Generation> {
    generation.0.checked_add(1).map(Generation)
}
