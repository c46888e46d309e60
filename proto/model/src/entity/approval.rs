//! A person's approval of a commit that its follow may not apply alone.
//!
//! A refusal lists the items that need the approval, such as a port or a change to data. The list
//! may be too long to show, and later checks may find more. So the refusal also has a digest of each
//! item that it shows in full, the approval keeps these digests, and the next check asks for the rest.
//! The words would not do, because the follow's agent removes decrypted values from them.

use super::DataChoice;
use crate::access::{Rights, TokenScope};
use crate::{ErrorCode, Fault};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The answers that people have given for one commit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// The keyed digest of its documents and uploads.
    pub result: String,
    /// Each approval adds only the one that the follow has asked for.
    pub consents: BTreeSet<Consent>,
    /// The flags that people have chosen from those that the follow has offered.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub choices: BTreeSet<DataChoice>,
    /// The digests of the items that the approved refusals have shown. Empty below feature level 9.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub items: BTreeSet<String>,
}

/// Something that a commit may do only with an approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Consent {
    ChangeData,
    DropGuards,
    ShareData,
    /// Serve a route from labels, which the former proxy may have protected.
    PublishRoutes,
    /// Use the scope `deploy`.
    DeployAll,
    Privileged,
}

impl Approval {
    /// The most items that one refusal shows.
    pub const ITEMS_MAX: usize = 20;

    /// The bytes of a list that remain when a refusal is stored, after the words that lead to it.
    const LIST_BYTES_MAX: usize = 850;

    pub fn allows(&self, consent: Consent) -> bool {
        self.consents.contains(&consent)
    }

    /// Returns true if an approved refusal has shown the item.
    pub fn covers(&self, item: &str) -> bool {
        self.items.contains(&self.digest(item))
    }

    /// Lets an approval of `refusal` cover the first of its `items`, as far as it shows them.
    pub fn offer<'a>(&self, refusal: Fault, items: impl IntoIterator<Item = &'a str>) -> Fault {
        let mut digests = Vec::new();
        let mut length = 0;
        for item in items.into_iter().take(Approval::ITEMS_MAX) {
            length += item.len() + ", ".len();
            if length > Approval::LIST_BYTES_MAX {
                break;
            }
            digests.push(self.digest(item));
        }
        refusal.with_approvable_items(digests.join(" "))
    }

    /// Adds what `refusal` asks for. Returns false if that is nothing, or nothing new.
    pub fn grant(&mut self, refusal: &Fault) -> bool {
        let Some(consent) = Consent::asked_by(refusal) else { return false };
        let mut is_new = self.consents.insert(consent);
        for digest in refusal.approvable_items().unwrap_or_default().split_whitespace() {
            is_new |= self.items.insert(digest.to_owned());
        }
        is_new
    }

    /// The key is secret, so that nobody can write an item that has the digest of another.
    fn digest(&self, item: &str) -> String {
        let key = blake3::derive_key("jaco approved item 1", self.result.as_bytes());
        blake3::keyed_hash(&key, item.as_bytes()).to_hex()[..12].to_owned()
    }

    /// Returns the rights of a follow, with those that this commit is lent.
    pub fn widen(&self, rights: &Rights) -> Rights {
        let mut rights = rights.clone();
        // The volumes to adopt are outside the deployment.
        if self.allows(Consent::DeployAll) || self.choices.contains(&DataChoice::AdoptVolumes) {
            rights.scopes = [TokenScope::Deploy].into();
        }
        rights.privileged |= self.allows(Consent::Privileged);
        rights
    }
}

impl Consent {
    /// Returns the consent that would overcome a refusal, if there is one.
    pub fn asked_by(refusal: &Fault) -> Option<Consent> {
        match (refusal.confirmation(), refusal.code) {
            (Some("change_data"), _) => Some(Consent::ChangeData),
            (Some("drop_guards"), _) => Some(Consent::DropGuards),
            (Some("share_data"), _) => Some(Consent::ShareData),
            (Some("publish_routes"), _) => Some(Consent::PublishRoutes),
            (None, ErrorCode::Forbidden) => Some(Consent::DeployAll),
            (None, ErrorCode::PrivilegedRequired) => Some(Consent::Privileged),
            _ => None,
        }
    }

    /// Builds the refusal that asks for [`Consent::PublishRoutes`].
    pub fn ask_about_routes(risks: &[String]) -> Fault {
        Fault::new(ErrorCode::Usage, risks.join("; ")).with_confirmation("publish_routes")
    }

    /// Builds the refusal that asks for [`Consent::ChangeData`]. The count comes first, because a
    /// long list is cut where it is stored.
    pub fn ask_about_data(subject: &str, changes: &[String]) -> Fault {
        let count = match changes.len() {
            1 => String::new(),
            count => format!(" in {count} ways"),
        };
        let message = format!("{subject} puts data at risk{count}: {}", changes.join("; "));
        Fault::new(ErrorCode::InUse, message).with_confirmation("change_data")
    }
}
