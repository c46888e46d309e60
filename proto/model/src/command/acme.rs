//! ACME progress that the leader commits before it sends the next request to the CA.

use super::{KeyChangeStep, RevocationStep};
use crate::WallMs;
use crate::entity::{CaClockSkew, CaKind, FailureClass, RenewalAdvice};
use crate::spec::{Challenge, SecretText};
use serde::{Deserialize, Serialize};

/// One ACME step, tagged with the leader's term.
///
/// A step is rejected if a later term has already written to the same record, unless it delivers
/// the certificate of the current order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeStep {
    /// Raft term of the leader.
    pub term: u64,
    pub change: AcmeChange,
}

/// The state change of an [`AcmeStep`].
///
/// Accounts are identified by `directory` (the CA's directory URL) and `contact` (an email address
/// or empty). `order` is the URL of the order that the step belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "change")]
pub enum AcmeChange {
    /// An account was created. Rejected if one already exists.
    Account {
        directory: String,
        contact: String,
        /// URL of the account.
        url: String,
        /// Credentials for signing requests with this account.
        credentials: SecretText,
    },
    /// Account creation failed.
    AccountFailed {
        directory: String,
        contact: String,
        /// The CA's error message.
        detail: String,
        retry_at: WallMs,
    },
    /// Sets or clears the clock skew against the CA. Rejected if that is already recorded.
    Clock {
        directory: String,
        contact: String,
        /// `None` if the clocks agree again.
        suspicion: Option<CaClockSkew>,
    },
    /// The account no longer exists at the CA.
    AccountLost {
        directory: String,
        contact: String,
        /// URL of the lost account.
        url: String,
    },
    /// The CA asked to pause new orders for this account.
    Hold {
        directory: String,
        contact: String,
        /// The step is rejected if the account is already on hold for longer.
        until: WallMs,
    },
    /// Starts an order. Rejected if the domain already has one.
    Begin {
        domain: String,
        directory: String,
        contact: String,
        kind: CaKind,
        #[serde(default)]
        challenge: Challenge,
        /// ARI id of the certificate that the order replaces.
        #[serde(default)]
        replaces: Option<String>,
        /// Check that the domain can be validated before contacting the CA.
        #[serde(default)]
        preflight: bool,
        /// True if the order counts against the CA's rate limits. It is rejected if they are
        /// exhausted.
        #[serde(default)]
        counted: bool,
    },
    /// The preflight check passed.
    Preflighted { domain: String },
    /// The CA rejected `replaces`, so the order continues without it.
    NotReplacing { domain: String },
    /// The CA asked to pause requests for this order.
    Wait {
        domain: String,
        /// `None` if the order has no URL yet.
        order: Option<String>,
        until: WallMs,
    },
    /// The CA created the order.
    Ordered {
        domain: String,
        /// URL of the order.
        url: String,
    },
    /// Stores the challenge, so that every node can respond to it.
    Challenge {
        domain: String,
        order: String,
        /// URL of the challenge.
        url: String,
        token: String,
        /// The HTTP-01 response body.
        key_authorisation: String,
        /// The TXT record value, for DNS-01.
        #[serde(default)]
        record: Option<String>,
    },
    /// Validation was requested from the CA, or is not needed.
    Validating { domain: String, order: String },
    /// The domain is validated. Stores the private key for the certificate.
    Finalizing {
        domain: String,
        order: String,
        /// PKCS#8, PEM.
        key: SecretText,
    },
    /// The certificate was issued.
    Issued {
        domain: String,
        order: String,
        /// PEM, leaf first.
        chain: String,
        not_before: WallMs,
        not_after: WallMs,
    },
    /// The order failed.
    Failed {
        domain: String,
        /// `None` if the order had no URL yet.
        order: Option<String>,
        class: FailureClass,
        /// Human-readable description.
        detail: String,
        retry_at: WallMs,
    },
    /// Stores the CA's renewal information (ARI, RFC 9773).
    Advice { domain: String, advice: RenewalAdvice },
    /// The DNS-01 record of a finished order was removed, or was never published.
    RecordRemoved { domain: String, token: String },
    /// Advances the key change of an account that a rekey has found.
    KeyChange { directory: String, contact: String, step: KeyChangeStep },
    /// Advances the revocation of a certificate that a rekey has found.
    Revocation(RevocationStep),
    /// Removes expired tokens, and certificates that no route has used for a week.
    Sweep,
}
