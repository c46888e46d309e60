//! Queries for secrets, configs, cluster networks, images and content, and for their users.

use crate::State;
use jaco_model::entity::{Keyring, Object, ObjectKey, RevisionRecord, Scope, StoredImage};
use jaco_model::spec::{DeploymentSpec, NetworkSpec, ObjectRef};
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault, WallMs, image};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl State {
    /// Returns the wrapped data keys, or `None` until the content store is first used.
    pub fn keyring(&self) -> Option<&Keyring> {
        self.keyrings.get(&()).map(AsRef::as_ref)
    }

    /// Returns a secret or config, or a `not_found` error.
    pub fn object(&self, key: &ObjectKey) -> Result<&Object, Fault> {
        self.objects.get(key).map(AsRef::as_ref).ok_or_else(|| {
            let ObjectKey { kind, name, .. } = key;
            let fault = Fault::new(ErrorCode::NotFound, format!("there is no {kind} \"{name}\""));
            fault.with("kind", kind).with("name", name)
        })
    }

    /// Resolves an external reference. An object of the deployment shadows one of the cluster.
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

    /// Returns the current revisions that mount an object.
    pub fn current_users<'a>(
        &'a self,
        key: &'a ObjectKey,
    ) -> impl Iterator<Item = &'a Arc<RevisionRecord>> {
        let alive = self.deployments.values().filter(|it| it.deleting.is_none());
        alive.filter_map(|it| self.current(&it.name)).filter(|record| self.uses(&record.spec, key))
    }

    /// Returns all content that the state refers to. Other content can be garbage-collected.
    pub fn live_content(&self) -> BTreeSet<&ContentId> {
        let mounted = self.revisions.values().flat_map(|record| record.spec.files());
        mounted
            .map(|file| &file.content)
            .chain(self.objects.values().map(|it| &it.content))
            .chain(self.images.values().map(|it| &it.content))
            .chain(self.credentials.values().map(|it| &it.content))
            .collect()
    }

    /// Returns the stored image with this reference.
    pub fn image_by_reference(&self, reference: &str) -> Option<&StoredImage> {
        let reference = image::canonical_reference(reference);
        self.images
            .values()
            .map(AsRef::as_ref)
            .find(|it: &&StoredImage| it.references.contains(&reference))
    }

    /// Returns the deployments with a retained revision that uses the image.
    pub fn image_users(&self, digest: &str) -> BTreeSet<&DeploymentName> {
        let users = self
            .revisions
            .values()
            .filter(|it| it.images.values().flat_map(|pin| pin.digests()).any(|it| it == digest));
        users.map(|it| &it.spec.name).collect()
    }

    /// Returns the images stored before `before` that no retained revision uses. A pushed image
    /// that still has a name may be waiting for its first apply, so it is included only with `all`.
    pub fn unused_images(&self, before: WallMs, all: bool) -> Vec<String> {
        let old = self
            .images
            .values()
            .filter(|it| it.stored_at < before && (all || !it.pushed || it.references.is_empty()));
        old.map(|it| it.digest.clone()).filter(|it| self.image_users(it).is_empty()).collect()
    }

    /// Returns the cluster networks that were created or are in use, each with its deployments.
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

    /// Returns a network as its owner declares it.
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
