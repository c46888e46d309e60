//! The part of the state that a token may read.
//!
//! The view starts empty, so a new type of entity is hidden until it is added here.

use crate::store::Entity;
use crate::{AuditLine, DeletedDeployment, State};
use jaco_model::access::Rights;
use jaco_model::entity::{
    AcmeOrder, AddressStatus, AuditEvent, BackupTarget, Block, Certificate, ClusterNetwork,
    DataOperation, Deployment, Entry, EntryNode, Follow, GroupRecord, ImageFollow, Incident,
    Instance, Node, Object, Replica, RevisionRecord, Rollout, Run, ScheduleRecord, Scope,
    ScopeRecord, SlotAddress, Standby, StoredImage, Token, Tombstone, Volume, VolumeCopy,
};
use jaco_model::local_backup::LocalRepository;
use jaco_model::retired_deployment::RetiredDeployment;
use jaco_model::view::Problem;
use jaco_model::{ContentId, DeploymentName, Fault};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl State {
    /// Returns the state as the holder of `rights` may see it. The result serves queries only: its
    /// hash is wrong, and it must not be used for a decision that concerns other deployments.
    pub fn visible_to(self: &Arc<State>, rights: &Rights) -> Arc<State> {
        if rights.deploys_all() {
            return self.clone();
        }
        let mut view = if rights.reads_all() { State::clone(self) } else { self.part_of(rights) };
        view.hide_labels(rights);
        view.hide_target_secrets();
        view.hide_earlier_incarnations();
        view.hide_retired_deployments(self, rights);
        view.hide_one_off_errors(rights);
        Arc::new(view)
    }

    /// Returns true for the view of a token that may not read all deployments.
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Returns the nodes, the deployments that `rights` name, and what those use.
    fn part_of(&self, rights: &Rights) -> State {
        let mut view = State {
            applied_index: self.applied_index,
            cluster: self.cluster.clone(),
            acme_directories: self.acme_directories.clone(),
            // A retry is recognised by its random id, and no query lists these.
            requests: self.requests.clone(),
            upgraded_since: self.upgraded_since,
            is_partial: true,
            ..State::default()
        };
        let is_own = |name: &DeploymentName| rights.reads(name);
        view.copy_nodes(self, is_own);
        view.copy_entry(self);
        view.copy(self, |deployment: &Deployment| is_own(&deployment.name));
        view.copy(self, |deleted: &DeletedDeployment| is_own(&deleted.name));
        view.copy(self, |record: &RevisionRecord| is_own(&record.spec.name));
        view.copy(self, |replica: &Replica| is_own(&replica.deployment));
        view.copy(self, |instance: &Instance| is_own(&instance.deployment));
        view.copy(self, |rollout: &Rollout| is_own(&rollout.deployment));
        view.copy(self, |volume: &Volume| is_own(&volume.deployment));
        view.copy(self, |address: &SlotAddress| is_own(&address.deployment));
        view.copy(self, |run: &Run| is_own(&run.deployment));
        view.copy(self, |schedule: &ScheduleRecord| is_own(&schedule.key.deployment));
        view.copy_follows(self, is_own);
        view.copy_incidents(self, is_own);
        view.copy_backups(self, is_own);
        view.copy_used(self, is_own);
        view.free_blocks = self.free_blocks.clone();
        view
    }

    fn copy_nodes(&mut self, whole: &State, is_own: impl Fn(&DeploymentName) -> bool) {
        for (id, node) in &whole.nodes {
            let mut node = Node::clone(node);
            node.directories.retain(|directory| is_own(&directory.deployment));
            node.failing_routes.retain(|route| is_own(&route.deployment));
            // The error of a backup may name any deployment.
            node.backups = None;
            self.nodes.insert(id.clone(), Arc::new(node));
        }
        for (id, tombstone) in &whole.tombstones {
            let mut tombstone = Tombstone::clone(tombstone);
            tombstone.directories.retain(|directory| is_own(&directory.deployment));
            self.tombstones.insert(*id, Arc::new(tombstone));
        }
    }

    /// Adds the entry, without the output of its command and the answers of its provider.
    fn copy_entry(&mut self, whole: &State) {
        const HIDDEN: &str = "the cause is shown to tokens with the scope read";
        self.entry_settings.clone_from(&whole.entry_settings);
        if let Some(entry) = whole.entry() {
            let message = format!("the records of the entry are not in place: {HIDDEN}");
            let hide = |fault: &Fault| Fault::new(fault.code, message);
            let names_problem = entry.names_problem.as_ref().map(hide);
            self.entries.insert((), Arc::new(Entry { names_problem, ..entry.clone() }));
        }
        for (id, record) in &whole.entry_nodes {
            let mut record = EntryNode::clone(record);
            let status = record.report.address.as_mut().map(|report| &mut report.status);
            if let Some(AddressStatus::Failed { cause }) = status {
                HIDDEN.clone_into(cause);
            }
            self.entry_nodes.insert(id.clone(), Arc::new(record));
        }
    }

    /// Adds the open incidents of the view's deployments, without their causes, which may name others.
    fn copy_incidents(&mut self, whole: &State, is_own: impl Fn(&DeploymentName) -> bool) {
        for (id, incident) in &whole.incidents {
            let Incident { problem, since, end, .. } = &**incident;
            let deployment = problem.deployment.as_deref();
            if end.is_none() && deployment.is_some_and(|name| is_own(&name.into())) {
                let problem = Problem { summary: String::new(), hint: None, ..problem.clone() };
                let incident = Incident::new(id.clone(), problem, *since);
                self.incidents.insert(id.clone(), Arc::new(incident));
            }
        }
    }

    /// Adds the follows, and the tokens on which their states depend.
    fn copy_follows(&mut self, whole: &State, is_own: impl Fn(&DeploymentName) -> bool) {
        self.copy(whole, |follow: &Follow| is_own(&follow.deployment));
        self.copy(whole, |follow: &ImageFollow| is_own(&follow.deployment));
        let used =
            BTreeSet::from_iter(self.follows.values().filter_map(|follow| follow.token.clone()));
        self.copy(whole, |token: &Token| used.contains(&token.id()));
    }

    /// Adds the backups and copies of the view's deployments. Of the targets that they name, it adds
    /// neither the place nor the repositories of others.
    fn copy_backups(&mut self, whole: &State, is_own: impl Fn(&DeploymentName) -> bool) {
        self.copy(whole, |record: &GroupRecord| is_own(&record.key.deployment));
        self.copy(whole, |operation: &DataOperation| is_own(&operation.group.deployment));
        self.copy(whole, |copy: &VolumeCopy| is_own(&copy.group.deployment));
        self.copy(whole, |standby: &Standby| is_own(&standby.group.deployment));
        self.copy(whole, |repository: &LocalRepository| is_own(&repository.key.deployment));
        let current = whole.deployments.keys().filter(|name| is_own(name));
        let specs = current.filter_map(|name| whole.current(name)).map(|record| &record.spec);
        let backups = specs.flat_map(|spec| spec.backups());
        for target in backups.filter_map(|backup| whole.backup_targets.get(&backup.to)) {
            let mut target =
                BackupTarget { url: String::new(), host_key: None, ..BackupTarget::clone(target) };
            target.repositories.retain(|repository| {
                repository.split_once('/').is_some_and(|(deployment, _)| is_own(&deployment.into()))
            });
            self.backup_targets.insert(target.name.clone(), Arc::new(target));
        }
    }

    /// Removes the local backups of the deployments that have had a name before, perhaps for another user.
    fn hide_earlier_incarnations(&mut self) {
        for key in self.local_repositories.clone().keys() {
            if self.incarnation_of(&key.deployment) != Some(key.incarnation) {
                self.local_repositories.remove(key);
            }
        }
    }

    /// Leaves only the tasks for which a deletion or a start waits, and nothing of what is retired.
    fn hide_retired_deployments(&mut self, whole: &State, rights: &Rights) {
        self.retired_deployments.clear();
        for (key, retired) in &whole.retired_deployments {
            let mut pending = retired.pending.clone();
            pending.retain(|_, pending| pending.task.uses_plain_names());
            if rights.reads(&key.deployment) && !pending.is_empty() {
                let empty =
                    RetiredDeployment::new(key.clone(), retired.retired_at, retired.expires_at);
                let progress = RetiredDeployment { pending, ..empty };
                self.retired_deployments.insert(key.clone(), Arc::new(progress));
            }
        }
    }

    fn hide_target_secrets(&mut self) {
        for (name, target) in self.backup_targets.clone() {
            let target =
                BackupTarget { secret: ContentId::new(""), ..BackupTarget::clone(&target) };
            self.backup_targets.insert(name, Arc::new(target));
        }
    }

    /// Adds the networks, certificates, secrets, images and audit events of the view's revisions.
    fn copy_used(&mut self, whole: &State, is_own: impl Fn(&DeploymentName) -> bool) {
        let own = self.clone();
        let specs = || own.revisions.values().map(|record| &record.spec);
        let joined: BTreeSet<Scope> =
            specs().flat_map(|spec| spec.networks.keys().map(|key| spec.scope_of(key))).collect();
        let is_joined = |scope: &Scope| is_own(&scope.deployment) || joined.contains(scope);
        self.copy(whole, |record: &ScopeRecord| is_joined(&record.scope));
        self.copy(whole, |block: &Block| is_joined(&block.scope));
        let is_used = |network: &ClusterNetwork| is_joined(&Scope::of_cluster(&network.name));
        self.copy(whole, is_used);

        // A domain of an earlier revision may belong to another deployment by now.
        let current = own.deployments.keys().filter_map(|name| own.current(name));
        let routes = current.flat_map(|record| &record.spec.routes);
        let domains: BTreeSet<&str> = routes.map(|route| route.domain.as_str()).collect();
        self.copy(whole, |certificate: &Certificate| domains.contains(certificate.domain.as_str()));
        self.copy(whole, |order: &AcmeOrder| domains.contains(order.domain.as_str()));

        let is_used = |object: &Object| match &object.key.deployment {
            Some(name) => is_own(name),
            None => specs().any(|spec| whole.uses(spec, &object.key)),
        };
        self.copy(whole, is_used);
        self.copy(whole, |image: &StoredImage| !own.image_users(&image.digest).is_empty());

        let is_about_own = |AuditEvent { payload, .. }: &AuditEvent| match payload.get("deployment")
        {
            Some(name) => is_own(&name.as_str().into()),
            None => {
                payload.get("replica").is_some_and(|id| own.replicas.contains_key(id.as_str()))
                    || payload.get("domain").is_some_and(|domain| domains.contains(domain.as_str()))
            }
        };
        self.copy(whole, |line: &AuditLine| is_about_own(&line.event));
    }

    /// Adds the selected entities of one type, with their indexes.
    fn copy<E: Entity>(&mut self, whole: &State, is_selected: impl Fn(&E) -> bool) {
        for (key, entity) in E::map(whole).iter().filter(|(_, entity)| is_selected(entity)) {
            entity.index(self);
            E::map_mut(self).insert(key.clone(), entity.clone());
        }
    }

    /// Removes the labels of secrets, configs and networks that the holder does not deploy.
    fn hide_labels(&mut self, rights: &Rights) {
        for (key, object) in self.objects.clone() {
            if !key.deployment.as_ref().is_some_and(|name| rights.deploys(name)) {
                let labels = BTreeMap::new();
                self.objects.insert(key, Arc::new(Object { labels, ..Object::clone(&object) }));
            }
        }
        for (name, network) in self.cluster_networks.clone() {
            let network = ClusterNetwork { labels: BTreeMap::new(), ..(*network).clone() };
            self.cluster_networks.insert(name, Arc::new(network));
        }
    }
}
