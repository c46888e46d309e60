//! Secrets, configs, networks of the cluster, images and content: which exist, and who uses them.

use crate::State;
use jaco_model::entity::{Keyring, Object, ObjectKey, RevisionRecord, Scope, StoredImage};
use jaco_model::spec::{DeploymentSpec, NetworkSpec, ObjectRef};
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault, WallMs, image};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl State {
    /// The wrapped data keys; `None` until the content store is first used.
    pub fn keyring(&self) -> Option<&Keyring> {
        self.keyrings.get(&()).map(AsRef::as_ref)
    }

    /// One secret or config, or `not_found`.
    pub fn object(&self, key: &ObjectKey) -> Result<&Object, Fault> {
        self.objects.get(key).map(AsRef::as_ref).ok_or_else(|| {
            let ObjectKey { kind, name, .. } = key;
            let fault = Fault::new(ErrorCode::NotFound, format!("there is no {kind} \"{name}\""));
            fault.with("kind", kind).with("name", name)
        })
    }

    /// The object that an external reference means: the deployment's own, else the cluster's.
    pub fn resolve_object(
        &self,
        deployment: &DeploymentName,
        wanted: &ObjectRef,
    ) -> Option<&Object> {
        let get = |deployment| {
            self.objects.get(&ObjectKey {
                kind: wanted.kind,
                name: wanted.name.clone(),
                deployment,
            })
        };
        get(Some(deployment.clone())).or_else(|| get(None)).map(AsRef::as_ref)
    }

    pub(crate) fn uses(&self, spec: &DeploymentSpec, key: &ObjectKey) -> bool {
        let used = spec
            .files()
            .filter_map(|file| self.resolve_object(&spec.name, file.source.external()?));
        used.into_iter().any(|object| object.key == *key)
    }

    /// The current revisions that mount an object.
    pub fn current_users<'a>(
        &'a self,
        key: &'a ObjectKey,
    ) -> impl Iterator<Item = &'a Arc<RevisionRecord>> {
        let alive = self.deployments.values().filter(|it| it.deleting.is_none());
        alive.filter_map(|it| self.current(&it.name)).filter(|record| self.uses(&record.spec, key))
    }

    /// All content that the state refers to. The rest is garbage.
    pub fn live_content(&self) -> BTreeSet<&ContentId> {
        let mounted = self.revisions.values().flat_map(|record| record.spec.files());
        mounted
            .map(|file| &file.content)
            .chain(self.objects.values().map(|it| &it.content))
            .chain(self.images.values().map(|it| &it.content))
            .chain(self.credentials.values().map(|it| &it.content))
            .collect()
    }

    /// The stored image that a reference stands for.
    pub fn image_called(&self, reference: &str) -> Option<&StoredImage> {
        let reference = image::canonical_reference(reference);
        self.images
            .values()
            .map(AsRef::as_ref)
            .find(|it: &&StoredImage| it.references.contains(&reference))
    }

    /// The deployments with a kept revision that runs an image.
    pub fn image_users(&self, digest: &str) -> BTreeSet<&DeploymentName> {
        let users =
            self.revisions.values().filter(|it| it.images.values().any(|pin| pin.digest == digest));
        users.map(|it| &it.spec.name).collect()
    }

    /// The images stored before a time that no kept revision runs. A pushed one that still has a name
    /// may be waiting for its first apply, so it counts only with `all`.
    pub fn unused_images(&self, before: WallMs, all: bool) -> Vec<String> {
        let old = self
            .images
            .values()
            .filter(|it| it.stored_at < before && (all || !it.pushed || it.references.is_empty()));
        old.map(|it| it.digest.clone()).filter(|it| self.image_users(it).is_empty()).collect()
    }

    /// The networks of the cluster, created or in use, with the deployments that join each.
    pub fn cluster_network_users(&self) -> BTreeMap<String, BTreeSet<&DeploymentName>> {
        let mut users: BTreeMap<_, _> =
            self.cluster_networks.keys().map(|name| (name.clone(), BTreeSet::new())).collect();
        let current = self.deployments.keys().filter_map(|name| self.current(name));
        let running = self.instances_by_revision.keys().filter_map(|key| self.revisions.get(key));
        for record in current.chain(running) {
            for scope in record.spec.cluster_networks() {
                users.entry(scope.network).or_default().insert(&record.spec.name);
            }
        }
        users
    }

    /// A network as its owner declares it.
    pub fn network_spec(&self, scope: &Scope) -> Option<NetworkSpec> {
        if !scope.is_of_cluster() {
            return self.current(&scope.deployment)?.spec.networks.get(scope.key()).cloned();
        }
        let created = self.cluster_networks.get(&scope.network);
        let (internal, labels) =
            created.map(|it| (it.internal, it.labels.clone())).unwrap_or_default();
        Some(NetworkSpec { internal, labels, ..NetworkSpec::default() })
    }
}
