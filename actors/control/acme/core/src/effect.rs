//! Effects of the ACME core, the calls that it makes, and their results.

use super::preflight::NameCheck;
use jaco_kit_core::OpId;
use jaco_model::WallMs;
use jaco_model::command::{AcmeStep, KeyChangeOutcome};
use jaco_model::spec::{Challenge, DnsProvider, SecretText};
use jaco_queries::ReachProbe;
use std::time::Duration;

/// An instruction for the shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Propose a step. The result is `Input::Proposed`.
    Propose {
        op: OpId,
        /// To be wrapped into `Command::Acme`.
        step: AcmeStep,
    },
    /// Call a CA, name server or DNS provider. The result is exactly one `Input::CallFinished`.
    Call {
        op: OpId,
        /// Cluster time. The call is aborted if the CA's clock differs too much from it.
        at: WallMs,
        call: Call,
    },
}

/// The account that signs a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountRef {
    /// Directory URL of the CA.
    pub directory: String,
    /// The serialised credentials, as stored in the state.
    pub credentials: SecretText,
}

/// The TXT record of a DNS-01 challenge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Name of the DNS provider.
    pub provider: String,
    /// The provider and the value of its secret, if the domain's deployment defines the provider.
    pub own: Option<Box<(DnsProvider, Option<SecretText>)>>,
    /// The fully qualified name, without a trailing dot.
    pub name: String,
    pub value: String,
}

/// One exchange with a CA, name server or DNS provider. All but `NewOrder` are safe to repeat.
///
/// `directory` is the CA's directory URL, and `order` is the URL of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Creates an account. Returns `Account`.
    NewAccount {
        directory: String,
        /// An email address, or empty.
        contact: String,
    },
    /// Checks the CA's clock. Returns `Done` or fails with `CallFailure::Clock`.
    Clock { directory: String },
    /// Checks the domain's address and CAA records. Returns `Verified` or `Invalid`.
    Preflight {
        directory: String,
        /// The account URL, which a CAA record may name.
        account: String,
        domain: String,
        challenge: Challenge,
    },
    /// Rechecks a domain's DNS records after a failed order. Always returns `NameChecked`. The CA
    /// is contacted only for its CAA identities, once a day.
    CheckName {
        directory: String,
        /// The account URL, if there is an account.
        account: Option<String>,
        domain: String,
        challenge: Challenge,
        /// If set, probe whether the domain points to this cluster; otherwise run a preflight.
        probe: Option<ReachProbe>,
    },
    /// Creates an order. Returns `Order`.
    NewOrder {
        account: AccountRef,
        account_url: String,
        domain: String,
        /// ARI id of the certificate that the order replaces.
        replaces: Option<String>,
        /// An order may already exist whose URL was lost. Reuse it if the CA lists it.
        find_existing: bool,
    },
    /// Fetches the challenge. Returns `Challenge`, or `Verified` if none is needed.
    Challenge {
        account: AccountRef,
        order: String,
        /// Use DNS-01 instead of HTTP-01.
        dns: bool,
    },
    /// Publishes a record, which may already exist. Returns `Done`.
    Publish(Record),
    /// Checks that all authoritative servers have the record. Returns `Verified` or `Waiting`.
    Propagated(Record),
    /// Removes a record, which may already be gone. Returns `Done`.
    Unpublish(Record),
    /// Notifies the CA that the challenge is ready (RFC 8555 §7.5.1). Returns `Done`.
    StartValidation {
        account: AccountRef,
        order: String,
        /// Use DNS-01 instead of HTTP-01.
        dns: bool,
    },
    /// Polls the order's status. Returns `Waiting`, `Verified` or `Invalid`.
    Poll { account: AccountRef, order: String },
    /// Generates the private key of a certificate or an account locally. Returns `Key`.
    NewKey,
    /// Submits the CSR and downloads the chain. Returns `Certificate`, `Waiting` or `Invalid`.
    Finalize {
        account: AccountRef,
        order: String,
        domain: String,
        /// PKCS#8, PEM.
        key: SecretText,
    },
    /// Gives an account another key, or else deactivates it. Returns `KeyChangeEnded`.
    ChangeKey {
        account: AccountRef,
        /// PKCS#8, PEM.
        next_key: SecretText,
    },
    /// Revokes a certificate for `keyCompromise`. Returns `Done`, or `Invalid` if the CA refuses.
    Revoke {
        directory: String,
        /// PEM, leaf first.
        chain: String,
        /// The certificate's key; PKCS#8, PEM.
        key: SecretText,
    },
    /// Fetches ACME Renewal Information (ARI, RFC 9773). Returns `RenewalInfo`.
    RenewalInfo {
        directory: String,
        /// PEM, leaf first.
        chain: String,
    },
}

/// The result of a successful [`Call`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallResponse {
    Account {
        url: String,
        /// Must be stored, because they sign all later requests.
        credentials: SecretText,
    },
    Order {
        url: String,
    },
    Challenge {
        url: String,
        token: String,
        /// The response body for HTTP-01.
        key_authorisation: String,
        /// The TXT value for DNS-01.
        record: Option<String>,
    },
    NameChecked(NameCheck),
    /// The check or validation has passed.
    Verified,
    /// The action was performed.
    Done,
    /// The result is pending; poll again.
    Waiting {
        /// The CA's `Retry-After`.
        retry_after: Option<Duration>,
        /// A human-readable reason; may be empty.
        detail: String,
    },
    /// The check or validation has failed permanently, which ends the order.
    Invalid {
        /// Last part of the problem type's URN; empty if there is none.
        kind: String,
        /// The reason, as given by the CA or the check.
        detail: String,
    },
    /// A key, PKCS#8 as PEM.
    Key(SecretText),
    KeyChangeEnded {
        next_key: SecretText,
        outcome: KeyChangeOutcome,
    },
    /// A certificate that was verified to match the order's domain and key.
    Certificate {
        /// PEM, leaf first.
        chain: String,
        not_before: WallMs,
        not_after: WallMs,
    },
    /// The CA's suggested renewal window.
    RenewalInfo {
        /// ARI id of the certificate (RFC 9773 §4.1); `None` if ARI is not available.
        id: Option<String>,
        /// Start and end of the window, not validated; `None` if they cannot be parsed.
        window: Option<(WallMs, WallMs)>,
        /// URL of a page that explains the window.
        explanation: Option<String>,
        /// Delay until the next poll.
        retry_after: Option<Duration>,
    },
}

/// The error of a failed [`Call`]. `detail` is always a human-readable message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallFailure {
    /// The CA returned a problem document (RFC 7807, RFC 8555 §6.7).
    Problem {
        /// Last part of the problem type's URN, such as `rateLimited`.
        kind: String,
        detail: String,
        /// HTTP status.
        status: u16,
        /// The CA's `Retry-After`.
        retry_after: Option<Duration>,
    },
    /// There was no response, or it was malformed.
    Transport {
        detail: String,
        /// The `Retry-After` of an error response.
        retry_after: Option<Duration>,
    },
    /// The CA's clock differs from cluster time by more than ten minutes; the call was aborted.
    Clock { ca_time: WallMs },
    /// A failure outside the CA: a DNS provider, a hook command or a missing key.
    Provider { detail: String },
}
