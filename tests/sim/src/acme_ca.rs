//! A simulated ACME CA (RFC 8555), whose accounts and orders survive all cluster faults.
//!
//! The network path to it is in `world/certificates.rs`.

use jaco_acme_core::{Call, CallFailure, CallResponse, NameCheck};
use jaco_model::WallMs;
use jaco_model::command::KeyChangeOutcome;
use jaco_model::spec::SecretText;

pub(crate) const DIRECTORY: &str = "https://ca.sim/directory";
/// Domains for which the cluster orders certificates.
pub(crate) const DOMAINS: [&str; 3] = ["door.sim", "gate.sim", "hatch.sim"];
/// Certificate lifetime in milliseconds.
const LIFE: u64 = 90 * 86_400_000;

/// The ACME core that sent a request. A rebuilt core is like a new leader: a request of its
/// predecessor may still be on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sender {
    pub(crate) term: u64,
    pub(crate) epoch: u64,
}

/// Accounts and orders of the CA.
#[derive(Debug, Default)]
pub(crate) struct AcmeCa {
    /// The present key of each account.
    account_keys: Vec<SecretText>,
    /// Each rekey that was sent allows a domain one more order and certificate.
    pub(crate) n_rekeys: usize,
    orders: Vec<Order>,
}

#[derive(Debug)]
struct Order {
    domain: String,
    /// The core that created the order.
    sender: Sender,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// The challenge has not been validated.
    Pending,
    Ready,
    /// Holds the certified key.
    Valid(SecretText),
    Invalid,
}

/// A request that has arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrived<'a> {
    pub(crate) call: &'a Call,
    pub(crate) sender: Sender,
    /// True if the node picked for validation serves the challenge token.
    pub(crate) is_answered: bool,
    pub(crate) now: WallMs,
}

impl AcmeCa {
    /// Handles a request. The outer error is an invariant violation, such as a duplicate order.
    pub(crate) fn serve(
        &mut self,
        arrived: Arrived<'_>,
    ) -> Result<Result<CallResponse, CallFailure>, String> {
        let Arrived { call, sender, is_answered, now } = arrived;
        let found = match call {
            Call::Challenge { order, .. }
            | Call::StartValidation { order, .. }
            | Call::Poll { order, .. }
            | Call::Finalize { order, .. } => number(order).filter(|at| *at < self.orders.len()),
            _ => None,
        };
        let at = found.unwrap_or(usize::MAX);
        Ok(Ok(match call {
            Call::NewAccount { .. } => {
                let url = format!("account/{}", self.account_keys.len() + 1);
                self.account_keys.push(SecretText::new(url.clone()));
                CallResponse::Account { credentials: SecretText::new(url.clone()), url }
            }
            Call::NewOrder { domain, find_existing: look, .. } => {
                self.order(domain, sender, *look)?
            }
            Call::NewKey => CallResponse::Key(SecretText::new(format!("key of {}", now.0))),
            Call::ChangeKey { account, next_key } => {
                self.change_key(&account.credentials, next_key)
            }
            Call::Revoke { .. } => CallResponse::Done,
            Call::RenewalInfo { .. } => CallResponse::RenewalInfo {
                id: None,
                window: None,
                explanation: None,
                retry_after: None,
            },
            Call::Preflight { .. } | Call::Propagated(_) => CallResponse::Verified,
            // Public DNS is not simulated.
            Call::CheckName { .. } => CallResponse::NameChecked(NameCheck::Unknown),
            Call::Clock { .. } | Call::Publish(_) | Call::Unpublish(_) => CallResponse::Done,
            _ if found.is_none() => return Ok(Err(no_order())),
            Call::Challenge { order, .. } => self.challenge(at, order),
            Call::StartValidation { .. } => {
                if let Stage::Pending = self.orders[at].stage {
                    let stage = if is_answered { Stage::Ready } else { Stage::Invalid };
                    self.orders[at].stage = stage;
                }
                CallResponse::Done
            }
            Call::Poll { .. } => match self.orders[at].stage {
                Stage::Pending => waiting(),
                Stage::Ready | Stage::Valid(_) => CallResponse::Verified,
                Stage::Invalid => unproven(),
            },
            Call::Finalize { order, key, .. } => self.finalize(at, order, key, now)?,
        }))
    }

    /// Returns the domain and token to validate, if `call` triggers a validation.
    pub(crate) fn token_of(&self, call: &Call) -> Option<(String, String)> {
        let Call::StartValidation { order, .. } = call else { return None };
        let known = self.orders.get(number(order)?)?;
        Some((known.domain.clone(), token(order)))
    }

    pub(crate) fn accepts(&self, account_key: &SecretText) -> bool {
        self.account_keys.contains(account_key)
    }

    fn change_key(&mut self, old_key: &SecretText, next_key: &SecretText) -> CallResponse {
        if let Some(key) = self.account_keys.iter_mut().find(|key| *key == old_key) {
            key.clone_from(next_key);
        }
        let outcome = if self.accepts(next_key) {
            KeyChangeOutcome::Changed { credentials: next_key.clone() }
        } else {
            KeyChangeOutcome::Lost { detail: "the account has neither key".to_owned() }
        };
        CallResponse::KeyChangeEnded { next_key: next_key.clone(), outcome }
    }

    fn order(&mut self, domain: &str, sender: Sender, look: bool) -> Result<CallResponse, String> {
        let is_open = |order: &Order| {
            order.domain == domain && matches!(order.stage, Stage::Pending | Stage::Ready)
        };
        if look && let Some(at) = self.orders.iter().position(is_open) {
            return Ok(CallResponse::Order { url: url(at) });
        }
        let own = self.orders.iter().filter(|order| is_open(order) && order.sender == sender);
        if own.count() > self.n_rekeys {
            return Err(format!(
                "the leader of term {} makes a second order of {domain}",
                sender.term
            ));
        }
        let order = Order { domain: domain.to_owned(), sender, stage: Stage::Pending };
        self.orders.push(order);
        Ok(CallResponse::Order { url: url(self.orders.len() - 1) })
    }

    fn challenge(&self, at: usize, order: &str) -> CallResponse {
        match self.orders[at].stage {
            Stage::Pending => CallResponse::Challenge {
                url: format!("{order}/challenge"),
                token: token(order),
                key_authorisation: format!("{}.thumbprint", token(order)),
                record: None,
            },
            Stage::Ready | Stage::Valid(_) => CallResponse::Verified,
            Stage::Invalid => unproven(),
        }
    }

    fn finalize(
        &mut self,
        at: usize,
        order: &str,
        key: &SecretText,
        now: WallMs,
    ) -> Result<CallResponse, String> {
        let domain = self.orders[at].domain.clone();
        match &self.orders[at].stage {
            Stage::Pending => return Ok(waiting()),
            Stage::Invalid => return Ok(unproven()),
            // The request of a dropped order has arrived after a new order took its place.
            Stage::Valid(first) if first != key && self.n_rekeys > 0 => {
                return Ok(CallResponse::Invalid {
                    kind: "mismatch".to_owned(),
                    detail: String::new(),
                });
            }
            Stage::Valid(first) if first != key => {
                return Err(format!("{order} of {domain} is finalized with a second key"));
            }
            Stage::Valid(_) => {}
            Stage::Ready => {
                let is_valid = |order: &Order| {
                    order.domain == domain && matches!(order.stage, Stage::Valid(_))
                };
                if self.orders.iter().filter(|order| is_valid(order)).count() > self.n_rekeys {
                    return Err(format!("{domain} gets a second certificate by {order}"));
                }
                self.orders[at].stage = Stage::Valid(key.clone());
            }
        }
        let chain = format!("chain of {order}");
        Ok(CallResponse::Certificate { chain, not_before: now, not_after: WallMs(now.0 + LIFE) })
    }
}

fn url(at: usize) -> String {
    format!("order/{at}")
}

fn number(order: &str) -> Option<usize> {
    order.strip_prefix("order/")?.parse().ok()
}

fn token(order: &str) -> String {
    format!("token-of-{}", order.replace('/', "-"))
}

fn waiting() -> CallResponse {
    CallResponse::Waiting { retry_after: None, detail: String::new() }
}

fn unproven() -> CallResponse {
    let detail = "the node that was looked at did not answer".to_owned();
    CallResponse::Invalid { kind: "unauthorized".to_owned(), detail }
}

fn no_order() -> CallFailure {
    let (kind, detail) = ("malformed".to_owned(), "there is no such order".to_owned());
    CallFailure::Problem { kind, detail, status: 404, retry_after: None }
}
