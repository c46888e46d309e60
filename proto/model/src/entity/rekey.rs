//! The record of the last rekey, and the keys that a rekey has yet to replace.

use super::AccountFailure;
use crate::access::Rights;
use crate::spec::SecretText;
use crate::{Identity, Millis, NodeId, NodeName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The last rekey of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rekey {
    /// The log index of its entry, which identifies it.
    pub index: u64,
    pub at: WallMs,
    /// The hosts that were removed for it.
    pub removed: BTreeSet<NodeName>,
    /// The members that the command does not wait for.
    pub kept: BTreeSet<NodeId>,
    /// The nodes that have not confirmed a certificate from the new CA. Some may have left since.
    pub unconfirmed: BTreeSet<NodeId>,
    /// True until there is a later data key that only members have.
    pub is_data_key_exposed: bool,
    pub tokens: BTreeMap<Identity, RevokedToken>,
    /// The number of ACME accounts that it has found.
    pub n_accounts: usize,
    /// The number of exposed certificates after its entry.
    pub n_certificates: usize,
    /// The latest expiry of an exposed certificate.
    pub certificates_expire_at: Option<WallMs>,
    pub warnings: Vec<RekeyWarning>,
}

/// A key that a rekey could not replace or revoke. `detail` is the cause that the leader has reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RekeyWarning {
    /// The ACME account could be neither changed nor deactivated.
    AccountLost { url: String, detail: String },
    /// The CA cannot change keys, and has deactivated the account.
    AccountDeactivated { url: String },
    /// The exposed certificate stays valid until it expires.
    RevocationRefused { domain: String, not_after: WallMs, detail: String },
    /// The sentence that was stored below [`crate::level::STORED_CODES`].
    #[serde(untagged)]
    Text(String),
}

impl fmt::Display for RekeyWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let advice = "correct the CAA records that name it, if there are any";
        match self {
            RekeyWarning::AccountLost { url, detail } => write!(
                f,
                "the ACME account {url} was given up, and somebody else may hold it ({detail}); \
                 {advice}"
            ),
            RekeyWarning::AccountDeactivated { url } => write!(
                f,
                "the ACME account {url} was deactivated, because its CA cannot change keys; {advice}"
            ),
            RekeyWarning::RevocationRefused { domain, not_after, detail } => write!(
                f,
                "the old certificate of {domain} is valid until {not_after}, because its CA \
                 refuses to revoke it ({detail})"
            ),
            RekeyWarning::Text(text) => f.write_str(text),
        }
    }
}

/// The properties with which a token can be issued again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedToken {
    pub rights: Rights,
    pub lifetime: Option<Millis>,
}

/// The pending change of an exposed ACME account's key (RFC 8555 §7.3.5).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// PKCS#8, PEM. It is stored before the CA gets it, so that a lost leader loses no account.
    pub next_key: Option<SecretText>,
    /// A later rekey has found `next_key`. The CA may have it already, so a second change follows.
    pub is_next_key_exposed: bool,
    pub failure: Option<AccountFailure>,
}

/// A domain, and the [`Rekey::index`] of the rekey that has found its certificate.
pub type ExposedCertificateId = (String, u64);

/// A certificate from before a rekey that is not revoked yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExposedCertificate {
    pub domain: String,
    /// See [`ExposedCertificateId`].
    pub rekey: u64,
    /// The issuing CA's directory URL.
    pub directory: String,
    /// PEM, leaf first.
    pub chain: String,
    /// PKCS#8, PEM. It signs the revocation, which therefore needs no account.
    pub key: SecretText,
    pub not_after: WallMs,
    /// The last failure to revoke it.
    pub failure: Option<AccountFailure>,
}

impl ExposedCertificate {
    pub fn id(&self) -> ExposedCertificateId {
        (self.domain.clone(), self.rekey)
    }
}
