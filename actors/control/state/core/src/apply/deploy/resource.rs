//! Commands that create, rotate and remove secrets, configs and cluster networks.

use super::image;
use super::new_code;
use super::revisions::{RevisionContent, create_revision, hashes};
use crate::State;
use crate::apply::Tx;
use crate::apply::cluster::node::invalid;
use jaco_model::command::{Reply, ResourceChange};
use jaco_model::entity::{
    AuditType, ClusterNetwork, Object, ObjectKey, RevisionRecord, RevisionStatus, Scope,
};
use jaco_model::spec::{DeploymentSpec, ObjectKind};
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault, name};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(in crate::apply) fn change(tx: &mut Tx<'_>, change: &ResourceChange) -> Result<Reply, Fault> {
    match change {
        ResourceChange::CreateObject { key, content, labels } => {
            check_new(key.kind.as_str(), &key.name, tx.state.objects.contains_key(key))?;
            if let Some(name) = &key.deployment
                && !name::is_deployment_name(name.as_str())
            {
                return Err(invalid(
                    format!("\"{name}\" is no deployment name"),
                    "deployment",
                    "format",
                ));
            }
            check_privileges(tx, key, false)?;
            create(tx, key, content, labels);
            return stored(tx, key);
        }
        ResourceChange::RotateObject { key, content, roll, revoke } => {
            check_privileges(tx, key, *revoke)?;
            rotate(tx, key, content, *roll)?;
            if *revoke {
                revoke_earlier(tx, key)?;
            }
            return stored(tx, key);
        }
        ResourceChange::RemoveObject { key, force } => remove(tx, key, *force)?,
        ResourceChange::CreateNetwork(network) => {
            check_new(
                "network",
                &network.name,
                tx.state.cluster_network_users().contains_key(&network.name),
            )?;
            tx.state.put(network.clone());
            network_changed(tx, AuditType::NetworkCreate, &network.name);
        }
        ResourceChange::RemoveNetwork(name) => {
            let Some(users) = tx.state.cluster_network_users().remove(name) else {
                let fault =
                    Fault::new(ErrorCode::NotFound, format!("there is no network \"{name}\""));
                return Err(fault.with("kind", "network").with_name(name));
            };
            check_unused("network", name, users)?;
            tx.state.take::<ClusterNetwork>(name);
            network_changed(tx, AuditType::NetworkRemove, name);
        }
        ResourceChange::StoreImage(stored) => {
            tx.state.check_stored_image(tx.rights(), stored)?;
            image::store(tx, stored.clone());
        }
        ResourceChange::RemoveImageName(reference) => image::remove_name(tx, reference),
        ResourceChange::RemoveImages(digests) => {
            digests.iter().try_for_each(|digest| {
                check_unused("image", digest, tx.state.image_users(digest))
            })?;
            image::remove(tx, digests);
        }
        ResourceChange::StoreCredential(credential) => image::store_credential(tx, credential),
        ResourceChange::RemoveCredential(key) => image::remove_credential(tx, key),
    }
    Ok(Reply::Done)
}

/// Removes the registry credentials that are scoped to a deployment.
pub(super) fn remove_credentials(tx: &mut Tx<'_>, name: &DeploymentName) {
    for key in
        tx.state.credentials.clone().keys().filter(|key| key.deployment.as_ref() == Some(name))
    {
        image::remove_credential(tx, key);
    }
}

/// Removes some of the secrets and configs that are scoped to a deployment.
pub(super) fn remove_objects(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    is_meant: impl Fn(&Object) -> bool,
) {
    for object in tx.state.objects.clone().values() {
        if object.key.deployment.as_ref() == Some(name) && is_meant(object) {
            tx.state.take::<Object>(&object.key);
        }
    }
}

fn create(
    tx: &mut Tx<'_>,
    key: &ObjectKey,
    content: &ContentId,
    labels: &BTreeMap<String, String>,
) {
    let object = Object {
        key: key.clone(),
        version: 1,
        content: content.clone(),
        labels: labels.clone(),
        created_at: tx.now,
        updated_at: tx.now,
        earlier: BTreeMap::new(),
    };
    write(tx, object);
}

fn remove(tx: &mut Tx<'_>, key: &ObjectKey, force: bool) -> Result<(), Fault> {
    tx.state.object(key)?;
    // For a confined token, this would add to the deployment's reach: a cluster object of that name
    // would take its place, and be mounted at its next rotation.
    let may_force = tx.rights().deploys_all() || tx.state.current_users(key).next().is_none();
    let hint = if may_force {
        "with --force, kept revisions go on with the value they have"
    } else {
        "apply a revision without it first"
    };
    // Old revisions count as users too, because a rollback can restore them.
    let users = tx.state.revisions.values();
    let users = users.filter(|record| !(force && may_force) && tx.state.uses(&record.spec, key));
    check_unused(key.kind.as_str(), &key.name, users.map(|record| &record.spec.name).collect())
        .map_err(|fault| fault.with("hint", hint))?;
    tx.state.take::<Object>(key);
    let event = match key.kind {
        ObjectKind::Secret => AuditType::SecretRemove,
        ObjectKind::Config => AuditType::ConfigRemove,
    };
    tx.audit(event, &facts(key));
    Ok(())
}

fn stored(tx: &Tx<'_>, key: &ObjectKey) -> Result<Reply, Fault> {
    let object = tx.state.object(key)?;
    Ok(Reply::Stored { object: Box::new(object.clone()), users: tx.state.object_users(object) })
}

fn rotate(tx: &mut Tx<'_>, key: &ObjectKey, content: &ContentId, roll: bool) -> Result<(), Fault> {
    let old = tx.state.object(key)?.clone();
    if old.content != *content {
        let version = old.version + 1;
        let content = content.clone();
        let earlier = mounted_versions(tx.state, &old);
        write(tx, Object { version, content, updated_at: tx.now, earlier, ..old });
    }
    // Roll out even if the content is unchanged: an earlier rotation may have skipped the rollout.
    if roll {
        let users: Vec<_> = tx.state.current_users(key).cloned().collect();
        for record in &users {
            repin(tx, record, key, content);
        }
    }
    Ok(())
}

/// Returns the numbers of the versions that retained revisions mount.
fn mounted_versions(state: &State, object: &Object) -> BTreeMap<ContentId, u32> {
    let records = state.revisions.values();
    let mounted = records
        .flat_map(|record| state.mounted_content(&record.spec.name, record.spec.files(), object));
    mounted.map(|content| (content.clone(), object.version_of(content))).collect()
}

/// Puts the newest version into every retained revision. Instances keep the spec hash that they
/// were placed with, so those with an earlier version are still replaced.
fn revoke_earlier(tx: &mut Tx<'_>, key: &ObjectKey) -> Result<(), Fault> {
    let object = tx.state.object(key)?.clone();
    crate::apply::data::tied_revisions::fail_users(tx, |state, spec| state.uses(spec, key));
    for record in tx.state.revisions.clone().values() {
        if tx.state.uses(&record.spec, key) {
            let spec = with_content(&record.spec, key, &object.content);
            let hashes = hashes(tx.state, &spec, &record.images);
            tx.mark_changed(&spec.name);
            tx.state.put(RevisionRecord {
                spec: Arc::new(spec),
                hashes,
                ..record.as_ref().clone()
            });
        }
    }
    let mut facts = facts(key);
    facts.push(("revoked_before", object.version.to_string()));
    tx.audit(write_event(key.kind), &facts);
    tx.state.put(Object { earlier: BTreeMap::new(), ..object });
    Ok(())
}

fn write(tx: &mut Tx<'_>, object: Object) {
    let mut facts = facts(&object.key);
    facts.push(("version", object.version.to_string()));
    tx.audit(write_event(object.key.kind), &facts);
    tx.state.put(object);
}

fn write_event(kind: ObjectKind) -> AuditType {
    match kind {
        ObjectKind::Secret => AuditType::SecretWrite,
        ObjectKind::Config => AuditType::ConfigWrite,
    }
}

fn facts(key: &ObjectKey) -> Vec<(&'static str, String)> {
    let deployment = key.deployment.iter().map(|name| ("deployment", name.to_string()));
    deployment.chain([("name", key.name.clone())]).collect()
}

/// Creates a revision that differs from `record` only in the content of one object.
fn repin(tx: &mut Tx<'_>, record: &RevisionRecord, key: &ObjectKey, content: &ContentId) {
    let spec = with_content(&record.spec, key, content);
    if spec != *record.spec {
        let documents = record.documents.clone();
        let images = record.images.clone();
        let replaced = RevisionStatus::Superseded;
        create_revision(
            tx,
            RevisionContent {
                spec: Arc::new(spec),
                documents,
                images,
                origin: None,
                restored_from: None,
                replaced,
            },
        );
        new_code::request_backups(tx, &record.spec.name, new_code::was_skipped(record));
    }
}

fn with_content(spec: &DeploymentSpec, key: &ObjectKey, content: &ContentId) -> DeploymentSpec {
    let mut spec = spec.clone();
    for file in spec.files_mut() {
        if let Some(external) = file.source.external()
            && external.kind == key.kind
            && external.name == key.name
        {
            file.content = content.clone();
        }
    }
    spec
}

fn network_changed(tx: &mut Tx<'_>, event: AuditType, name: &str) {
    // Idle blocks of an earlier network of this name may still be there.
    crate::apply::traffic::address::refresh(tx, &Scope::of_cluster(name).deployment);
    tx.audit(event, &[("name", name.to_owned())]);
}

fn check_privileges(tx: &Tx<'_>, key: &ObjectKey, revokes: bool) -> Result<(), Fault> {
    if tx.rights().privileged { Ok(()) } else { tx.state.check_unprivileged_object(key, revokes) }
}

fn check_new(kind: &str, name: &str, exists: bool) -> Result<(), Fault> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if !(1..=64).contains(&name.len()) || !name.bytes().all(is_legal) {
        let message = format!(
            "the name of a {kind} has 1 to 64 letters, digits, dots, dashes and underscores"
        );
        return Err(invalid(message, "name", "format"));
    }
    if exists {
        let fault =
            Fault::new(ErrorCode::AlreadyExists, format!("{kind} \"{name}\" exists already"));
        return Err(fault.with("kind", kind).with_name(name));
    }
    Ok(())
}

fn check_unused(kind: &str, name: &str, users: BTreeSet<&DeploymentName>) -> Result<(), Fault> {
    if users.is_empty() {
        return Ok(());
    }
    let users = users.into_iter().map(DeploymentName::as_str).collect::<Vec<_>>().join(", ");
    let fault = Fault::new(ErrorCode::InUse, format!("{kind} \"{name}\" is used by {users}"));
    Err(fault.with("kind", kind).with_name(name).with_user(users))
}
