//! Commands that create, rotate and remove secrets, configs and cluster networks.

use super::node::invalid;
use super::revisions::{RevisionContent, create_revision};
use super::{Tx, image};
use jaco_model::command::ResourceChange;
use jaco_model::entity::{
    AuditType, ClusterNetwork, Object, ObjectKey, RevisionRecord, RevisionStatus, Scope,
};
use jaco_model::spec::ObjectKind;
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault, name};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn change(tx: &mut Tx<'_>, change: &ResourceChange) -> Result<(), Fault> {
    match change {
        ResourceChange::CreateObject { key, content, labels } => {
            check_new(key.kind.as_str(), &key.name, tx.state.objects.contains_key(key))?;
            if let Some(name) =
                key.deployment.as_ref().filter(|it| !name::is_deployment_name(it.as_str()))
            {
                return Err(invalid(
                    format!("\"{name}\" is no deployment name"),
                    "deployment",
                    "format",
                ));
            }
            let (key, content, labels) = (key.clone(), content.clone(), labels.clone());
            write(
                tx,
                Object { key, version: 1, content, labels, created_at: tx.now, updated_at: tx.now },
            );
        }
        ResourceChange::RotateObject { key, content, roll } => rotate(tx, key, content, *roll)?,
        ResourceChange::RemoveObject { key, force } => {
            tx.state.object(key)?;
            // Old revisions count as users too, because a rollback can restore them.
            let users =
                tx.state.revisions.values().filter(|it| !force && tx.state.uses(&it.spec, key));
            check_unused(key.kind.as_str(), &key.name, users.map(|it| &it.spec.name).collect())
                .map_err(|fault| {
                    fault
                        .with("hint", "with --force, kept revisions go on with the value they have")
                })?;
            tx.state.take::<Object>(key);
            let event = match key.kind {
                ObjectKind::Secret => AuditType::SecretRemove,
                ObjectKind::Config => AuditType::ConfigRemove,
            };
            tx.audit(event, &facts(key));
        }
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
                return Err(fault.with("kind", "network").with("name", name));
            };
            check_unused("network", name, users)?;
            tx.state.take::<ClusterNetwork>(name);
            network_changed(tx, AuditType::NetworkRemove, name);
        }
        ResourceChange::StoreImage(stored) => image::store(tx, stored.clone()),
        ResourceChange::RemoveImageName(reference) => image::remove_name(tx, reference),
        ResourceChange::RemoveImages(digests) => {
            digests
                .iter()
                .try_for_each(|it| check_unused("image", it, tx.state.image_users(it)))?;
            image::remove(tx, digests);
        }
        ResourceChange::StoreCredential(credential) => image::store_credential(tx, credential),
        ResourceChange::RemoveCredential(key) => image::remove_credential(tx, key),
    }
    Ok(())
}

/// Removes the credentials, secrets and configs that are scoped to a deployment.
pub(super) fn purge(tx: &mut Tx<'_>, name: &DeploymentName) {
    for key in
        tx.state.credentials.clone().keys().filter(|key| key.deployment.as_ref() == Some(name))
    {
        image::remove_credential(tx, key);
    }
    for key in tx.state.objects.clone().keys().filter(|key| key.deployment.as_ref() == Some(name)) {
        tx.state.take::<Object>(key);
    }
}

fn rotate(tx: &mut Tx<'_>, key: &ObjectKey, content: &ContentId, roll: bool) -> Result<(), Fault> {
    let old = tx.state.object(key)?.clone();
    if old.content != *content {
        let (version, content) = (old.version + 1, content.clone());
        write(tx, Object { version, content, updated_at: tx.now, ..old });
    }
    // Roll out even if the content is unchanged: an earlier rotation may have skipped the rollout.
    let users: Vec<_> = tx.state.current_users(key).filter(|_| roll).cloned().collect();
    users.iter().for_each(|record| repin(tx, record, key, content));
    Ok(())
}

fn write(tx: &mut Tx<'_>, object: Object) {
    let mut facts = facts(&object.key);
    facts.push(("version", object.version.to_string()));
    let event = match object.key.kind {
        ObjectKind::Secret => AuditType::SecretWrite,
        ObjectKind::Config => AuditType::ConfigWrite,
    };
    tx.audit(event, &facts);
    tx.state.put(object);
}

fn facts(key: &ObjectKey) -> Vec<(&'static str, String)> {
    let deployment = key.deployment.iter().map(|name| ("deployment", name.to_string()));
    deployment.chain([("name", key.name.clone())]).collect()
}

/// Creates a revision that differs from `record` only in the content of one object.
fn repin(tx: &mut Tx<'_>, record: &RevisionRecord, key: &ObjectKey, content: &ContentId) {
    let mut spec = record.spec.as_ref().clone();
    for file in spec.files_mut() {
        if file.source.external().is_some_and(|it| it.kind == key.kind && it.name == key.name) {
            file.content = content.clone();
        }
    }
    if spec != *record.spec {
        let (documents, images) = (record.documents.clone(), record.images.clone());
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
    }
}

fn network_changed(tx: &mut Tx<'_>, event: AuditType, name: &str) {
    // Idle blocks of an earlier network of this name may still be there.
    super::address::refresh(tx, &Scope::of_cluster(name).deployment);
    tx.audit(event, &[("name", name.to_owned())]);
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
        return Err(fault.with("kind", kind).with("name", name));
    }
    Ok(())
}

fn check_unused(kind: &str, name: &str, users: BTreeSet<&DeploymentName>) -> Result<(), Fault> {
    if users.is_empty() {
        return Ok(());
    }
    let users = users.into_iter().map(DeploymentName::as_str).collect::<Vec<_>>().join(", ");
    let fault = Fault::new(ErrorCode::InUse, format!("{kind} \"{name}\" is used by {users}"));
    Err(fault.with("kind", kind).with("name", name).with("by", users))
}
