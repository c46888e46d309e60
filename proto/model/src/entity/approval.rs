//! A person's approval of a commit that its follow may not apply alone.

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
    pub fn allows(&self, consent: Consent) -> bool {
        self.consents.contains(&consent)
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
