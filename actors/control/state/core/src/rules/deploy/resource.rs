//! Queries for secrets, configs, cluster networks, images and content, and for their users.

use crate::State;
use jaco_model::entity::{
    Instance, Keyring, Object, ObjectKey, ObjectUser, RevisionRecord, Scope, StoredImage,
};
use jaco_model::spec::{DeploymentSpec, FileMount, NetworkSpec, ObjectRef};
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
            fault.with("kind", kind).with_name(name)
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
        let alive = self.deployments.values().filter(|deployment| deployment.deleting.is_none());
        alive
            .filter_map(|deployment| self.current(&deployment.name))
            .filter(|record| self.uses(&record.spec, key))
    }

    /// Returns the content that those of a deployment's `files` have which mount an object.
    pub(crate) fn mounted_content<'a>(
        &self,
        deployment: &DeploymentName,
        files: impl Iterator<Item = &'a FileMount>,
        object: &Object,
    ) -> Vec<&'a ContentId> {
        let is_mount = |file: &&FileMount| {
            let found = file
                .source
                .external()
                .and_then(|external| self.resolve_object(deployment, external));
            found.is_some_and(|found| found.key == object.key)
        };
        files.filter(is_mount).map(|file| &file.content).collect()
    }

    /// Returns the deployments that mount an object, with the versions that they use.
    pub fn object_users(&self, object: &Object) -> Vec<ObjectUser> {
        let user = |current: &Arc<RevisionRecord>| {
            let deployment = &current.spec.name;
            let wanted = self.mounted_content(deployment, current.spec.files(), object);
            let mut versions: BTreeSet<_> =
                wanted.iter().map(|content| object.version_of(content)).collect();
            for service in self.services_with_replicas(deployment) {
                for instance in self.instances_of_service(&(deployment.clone(), service)) {
                    versions.extend(self.running_versions(instance, object));
                }
            }
            ObjectUser { deployment: deployment.clone(), revision: current.number, versions }
        };
        self.current_users(&object.key).map(user).collect()
    }

    fn running_versions(&self, instance: &Instance, object: &Object) -> Vec<u32> {
        let record = self.revision(&instance.deployment, instance.revision);
        // A revocation changes the revision of an instance, but not its container.
        let is_revoked = record.and_then(|record| record.hashes.get(&instance.service))
            != Some(&instance.spec_hash);
        let files = self.spec_of(instance).into_iter().flat_map(|service| &service.container.files);
        let mounted = self.mounted_content(&instance.deployment, files, object).into_iter();
        mounted
            .map(
                |content| {
                    if is_revoked { Object::UNKNOWN_VERSION } else { object.version_of(content) }
                },
            )
            .collect()
    }

    /// Returns the stored image with this reference.
    pub fn image_by_reference(&self, reference: &str) -> Option<&StoredImage> {
        let reference = image::canonical_reference(reference);
        self.images
            .values()
            .map(AsRef::as_ref)
            .find(|image: &&StoredImage| image.references.contains(&reference))
    }

    /// Returns the deployments with a retained or pending revision, or an active run, that uses the image.
    pub fn image_users(&self, digest: &str) -> BTreeSet<&DeploymentName> {
        let users = self.revisions.values().filter(|record| {
            record.images.values().flat_map(|pin| pin.digests()).any(|pinned| pinned == digest)
        });
        let runs =
            self.active_runs().filter(|run| run.image.digests().any(|pinned| pinned == digest));
        let pending = self.pending_applies().filter(|apply| {
            apply.images.values().flat_map(|pin| pin.digests()).any(|pinned| pinned == digest)
        });
        let users =
            users.map(|record| &record.spec.name).chain(pending.map(|apply| &apply.spec.name));
        users.chain(runs.map(|run| &run.deployment)).collect()
    }

    /// Returns the images stored before `before` that no retained revision uses. A pushed image
    /// that still has a name may be waiting for its first apply, so it is included only with `all`.
    pub fn unused_images(&self, before: WallMs, all: bool) -> Vec<String> {
        let old = self.images.values().filter(|image| {
            image.stored_at < before && (all || !image.pushed || image.references.is_empty())
        });
        old.map(|image| image.digest.clone())
            .filter(|digest| self.image_users(digest).is_empty())
            .collect()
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
            created.map(|network| (network.internal, network.labels.clone())).unwrap_or_default();
        Some(NetworkSpec { internal, labels, ..NetworkSpec::default() })
    }
}
