//! Rechecks domains whose order failed because of their DNS records, to retry as soon as they
//! change. A check runs every minute and after each apply. It uses none of the CA's rate limits,
//! and nothing is written while its result stays the same.
//!
//! | last failure | result of the check | action |
//! |---|---|---|
//! | preflight | passes | new order |
//! | preflight | fails for another reason | new order, whose preflight stores the reason |
//! | validation | the domain newly points to this cluster | new order |
//! | validation | the addresses have changed | new order |
//! | any | unchanged or unknown | wait for the stored retry time, if any |
//!
//! Addresses are compared because the leader may be unable to reach its own public address. A
//! flapping domain would exhaust the CA's rate limits, so only the first retries are immediate.
//!
//! Tested in `tests/acme/name_checks.rs`.

use super::core::AcmeCore;
use super::effect::{Call, Effect};
use super::preflight::NameCheck;
use super::schedule;
use jaco_kit_core::{Now, OpId};
use jaco_model::WallMs;
use jaco_model::entity::{CertificateFailure, FailureClass};
use jaco_model::spec::Challenge;
use jaco_queries::{ReachProbe, next_preflight_at, ticket_secret};
use jaco_state::{DesiredCertificate, last_apply_at};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Maximum number of concurrent checks.
const CHECKS_MAX: usize = 20;

/// The results of checking one domain since its last order failed.
#[derive(Debug)]
pub(super) struct NameWatch {
    failure: CertificateFailure,
    /// The time at which this leader started checking.
    since: WallMs,
    pending: Option<OpId>,
    checked_at: Option<WallMs>,
    /// The addresses from the last check.
    last: BTreeSet<IpAddr>,
    /// The first addresses that two consecutive checks returned; `None` if they always change.
    stable: Option<BTreeSet<IpAddr>>,
    /// A check found that the domain does not point to this cluster.
    pointed_elsewhere: bool,
    /// Something has changed, so a new order may succeed.
    has_changed: bool,
}

impl NameWatch {
    /// `is_inherited` marks a failure under an earlier leader, whose cause may already be fixed.
    fn new(failure: &CertificateFailure, since: WallMs, is_inherited: bool) -> NameWatch {
        NameWatch {
            failure: failure.clone(),
            since,
            pending: None,
            checked_at: None,
            last: BTreeSet::new(),
            stable: None,
            pointed_elsewhere: is_inherited,
            has_changed: false,
        }
    }

    fn is_preflight(&self) -> bool {
        self.failure.class == FailureClass::Preflight
    }

    fn next_check(&self, applied_at: Option<WallMs>) -> WallMs {
        let Some(at) = self.checked_at else { return WallMs(0) };
        match applied_at.filter(|applied| *applied > at) {
            Some(applied) => applied,
            None => next_preflight_at(self.failure.retry_at, at),
        }
    }

    fn record(&mut self, found: NameCheck) {
        self.has_changed = match found {
            NameCheck::Unknown => return,
            NameCheck::Blocked { detail } => self.is_preflight() && detail != self.failure.detail,
            NameCheck::Clear { .. } if self.is_preflight() => true,
            NameCheck::Clear { addresses, points_here } => {
                let has_moved =
                    self.stable.as_ref().is_some_and(|stable| stable.is_disjoint(&addresses));
                if self.stable.is_none() && self.last == addresses {
                    self.stable = Some(addresses.clone());
                }
                self.last = addresses;
                self.pointed_elsewhere |= !points_here;
                has_moved || (points_here && self.pointed_elsewhere)
            }
        };
    }
}

impl AcmeCore {
    /// Starts the checks that are due.
    pub(super) fn check_names(
        &mut self,
        now: Now,
        wanted: &[(String, DesiredCertificate)],
    ) -> Vec<Effect> {
        let wall = self.wall(now);
        let is_inherited = self.names.is_none();
        let mut before = self.names.take().unwrap_or_default();
        let mut names = BTreeMap::new();
        for (domain, request) in wanted {
            let stored = self.state.certificates.get(domain);
            let failure = stored.and_then(|stored| stored.failure.as_ref());
            let Some(failure) = failure.filter(|failure| depends_on_dns(failure, request)) else {
                continue;
            };
            if self.state.acme_orders.contains_key(domain) {
                continue;
            }
            let kept = before.remove(domain).filter(|watch| watch.failure == *failure);
            let new = || NameWatch::new(failure, wall, is_inherited);
            names.insert(domain.clone(), kept.unwrap_or_else(new));
        }
        let applied_at = if names.is_empty() { None } else { last_apply_at(&self.state) };
        let n_pending = names.values().filter(|watch| watch.pending.is_some()).count();
        let mut due = Vec::new();
        for (domain, request) in wanted {
            let watch = names.get(domain).filter(|watch| watch.pending.is_none());
            match watch.map(|watch| watch.next_check(applied_at)) {
                Some(next) if next > wall => self.wake_by_wall(now, next),
                Some(_) => due.push((domain, request)),
                None => {}
            }
        }
        self.names = Some(names);
        // The remaining checks start as results arrive.
        due.truncate(CHECKS_MAX.saturating_sub(n_pending));
        due.into_iter().map(|(domain, request)| self.check_name(now, domain, request)).collect()
    }

    fn check_name(&mut self, now: Now, domain: &str, request: &DesiredCertificate) -> Effect {
        let op = self.next_op();
        let at = self.wall(now);
        let (directory, _) = self.select_ca(domain);
        let account = (directory.clone(), self.contact(request));
        let account = self.state.acme_accounts.get(&account).map(|account| account.url.clone());
        let mut probe = None;
        if let Some(watch) = self.names.as_mut().and_then(|names| names.get_mut(domain)) {
            watch.pending = Some(op);
            watch.checked_at = Some(at);
            if !watch.is_preflight() {
                let secret = ticket_secret(&self.state);
                let unique = format!("{domain} {} {}", at.0, op.0);
                // Without a secret no node can produce the proof; the addresses must suffice.
                let unanswered = || ReachProbe { path: "/".to_owned(), proof: String::new() };
                let keyed = secret.map(|secret| ReachProbe::new(&secret, &unique));
                probe = Some(keyed.unwrap_or_else(unanswered));
            }
        }
        let domain = domain.to_owned();
        let challenge = request.challenge.clone();
        let call = Call::CheckName { directory, account, domain, challenge, probe };
        Effect::Call { op, at, call }
    }

    /// Records the result of a check. Returns false if `op` is not a pending check.
    pub(super) fn on_name_checked(&mut self, op: OpId, found: Option<NameCheck>) -> bool {
        let mut all = self.names.iter_mut().flat_map(BTreeMap::values_mut);
        let Some(watch) = all.find(|watch| watch.pending == Some(op)) else { return false };
        watch.pending = None;
        watch.record(found.unwrap_or(NameCheck::Unknown));
        true
    }

    /// Returns the retry time after a failed order, or `None` while waiting for a DNS change.
    pub(super) fn retry_at(&self, domain: &str, failure: &CertificateFailure) -> Option<WallMs> {
        let watch = self.names.as_ref().and_then(|names| names.get(domain));
        let Some(watch) = watch else { return Some(failure.retry_at) };
        let stored_at = (!watch.is_preflight()).then_some(failure.retry_at);
        if !watch.has_changed {
            return stored_at;
        }
        let early = schedule::after(watch.since, schedule::early_retry(failure));
        Some(stored_at.map_or(early, |stored_at| stored_at.min(early)))
    }
}

/// Returns true if a change of the domain's DNS records could fix the failure.
fn depends_on_dns(failure: &CertificateFailure, request: &DesiredCertificate) -> bool {
    match failure.class {
        FailureClass::Preflight => true,
        FailureClass::Validation => request.challenge == Challenge::Http,
        _ => false,
    }
}
