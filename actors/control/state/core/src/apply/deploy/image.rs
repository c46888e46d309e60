//! Commands for stored images and registry credentials.

use crate::apply::Tx;
use jaco_model::WallMs;
use jaco_model::entity::{AuditType, Credential, CredentialKey, StoredImage};

/// Minimum retention of an unused image in milliseconds, so that its apply has time to arrive.
const GRACE: u64 = 86_400_000;

pub(in crate::apply) fn store(tx: &mut Tx<'_>, mut image: StoredImage) {
    // Every build stores an image, so this is also the place to collect unused ones.
    let unused = tx.state.unused_images(WallMs(tx.now.0.saturating_sub(GRACE)), false);
    remove(tx, &unused);
    let names = image.references.iter().cloned().collect::<Vec<_>>().join(",");
    tx.audit(AuditType::ImagePush, &[("digest", image.digest.clone()), ("reference", names)]);
    // A reference names one image: move it away from the image that had it before.
    for old in tx.state.images.clone().values() {
        if old.digest == image.digest {
            image.references.extend(old.references.clone());
            image.pushed |= old.pushed;
        } else if !old.references.is_disjoint(&image.references) {
            tx.state.put(StoredImage {
                references: &old.references - &image.references,
                ..old.as_ref().clone()
            });
        }
    }
    tx.state.put(StoredImage { stored_at: tx.now, ..image });
}

pub(in crate::apply) fn remove_name(tx: &mut Tx<'_>, reference: &str) {
    let Some(mut image) = tx.state.image_by_reference(reference).cloned() else { return };
    image.references.remove(&jaco_model::image::canonical_reference(reference));
    tx.audit(AuditType::ImagePrune, &[("reference", reference.to_owned())]);
    if image.references.is_empty() && tx.state.image_users(&image.digest).is_empty() {
        tx.state.take::<StoredImage>(&image.digest);
    } else {
        tx.state.put(StoredImage { pushed: image.pushed && !image.references.is_empty(), ..image });
    }
}

pub(in crate::apply) fn remove(tx: &mut Tx<'_>, digests: &[String]) {
    for digest in digests {
        if tx.state.take::<StoredImage>(digest).is_some() {
            tx.audit(AuditType::ImagePrune, &[("digest", digest.clone())]);
        }
    }
}

pub(in crate::apply) fn store_credential(tx: &mut Tx<'_>, credential: &Credential) {
    tx.state.put(Credential { updated_at: tx.now, ..credential.clone() });
    tx.audit(AuditType::RegistryCredentialUpsert, &facts(credential));
}

pub(in crate::apply) fn remove_credential(tx: &mut Tx<'_>, key: &CredentialKey) {
    if let Some(credential) = tx.state.take::<Credential>(key) {
        tx.audit(AuditType::RegistryCredentialRemove, &facts(&credential));
    }
}

fn facts(Credential { key, username, .. }: &Credential) -> Vec<(&'static str, String)> {
    let deployment = key.deployment.iter().map(|name| ("deployment", name.to_string()));
    deployment.chain([("registry", key.registry.clone()), ("username", username.clone())]).collect()
}
