//! The entry of a rekey, and the steps in which the leader replaces the exposed ACME keys.

use crate::entity::{ClusterCaPem, ExposedCertificateId};
use crate::spec::SecretText;
use crate::{NodeId, NodeName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Payload of [`super::Command::Rekey`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewKeys {
    /// The new cluster CA.
    pub trust: ClusterCaPem,
    /// The index of a state without the removed hosts. No node passes the command on before it has
    /// applied this index.
    pub based_on: u64,
    /// The nodes that may get the key. The command is rejected if there is another member.
    pub members: BTreeSet<NodeId>,
    pub kept: BTreeSet<NodeId>,
    pub removed: BTreeSet<NodeName>,
}

/// A step for an exposed ACME account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "step")]
pub enum KeyChangeStep {
    /// Stores the next key. Rejected if there is one.
    Prepared {
        next_key: SecretText,
    },
    /// Rejected unless `next_key` is the stored one.
    Ended {
        next_key: SecretText,
        outcome: KeyChangeOutcome,
    },
    Failed {
        detail: String,
        retry_at: WallMs,
    },
}

/// The end of a key change. All but `Changed` remove the account, and the next order makes a new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "outcome")]
pub enum KeyChangeOutcome {
    /// The account has the next key, which these credentials contain.
    Changed { credentials: SecretText },
    /// The CA cannot change keys, and has deactivated the account.
    Deactivated,
    /// The account can be neither changed nor deactivated.
    Lost { detail: String },
}

/// A step for an exposed certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevocationStep {
    pub certificate: ExposedCertificateId,
    pub progress: RevocationProgress,
}

/// The progress of a revocation. `Revoked`, `Refused` and `Expired` end it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "progress")]
pub enum RevocationProgress {
    /// Takes the certificate from its domain, so that no later route gets a revoked one. Rejected
    /// if a route needs it.
    Withdrawn,
    Failed {
        detail: String,
        retry_at: WallMs,
    },
    Revoked,
    Refused {
        detail: String,
    },
    Expired,
}
