//! Decides which domains get a new order, when, and at which CA and account.
//!
//! Tested in `tests/acme/limits.rs` and `tests/acme/renewal.rs`.

use super::ari::current_renewal_info;
use super::core::AcmeCore;
use super::effect::Effect;
use super::in_flight::Subject;
use super::input::Settings;
use super::schedule;
use jaco_kit_core::Now;
use jaco_model::WallMs;
use jaco_model::command::AcmeChange;
use jaco_model::entity::{CaKind, Certificate, FailureClass};
use jaco_queries::domain_held_until;
use jaco_state::{DesiredCertificate, order_allowed_at};

/// Maximum number of concurrent orders.
const CONCURRENT_ORDERS_MAX: usize = 10;
/// Prefix of the account URLs at [`Settings::PRODUCTION`].
const PRODUCTION_ACCOUNTS: &str = "https://acme-v02.api.letsencrypt.org/acme/acct/";

/// An order that is ready to start.
struct Candidate {
    contact: String,
    directory: String,
    kind: CaKind,
    replaces: Option<String>,
    /// The domain has no certificate yet.
    is_new: bool,
}

impl AcmeCore {
    /// Starts orders for the domains that are due, in the given sequence, up to the limit.
    pub(super) fn start_orders(
        &mut self,
        now: Now,
        wanted: Vec<(String, DesiredCertificate)>,
    ) -> Vec<Effect> {
        let mut effects = Vec::new();
        let mut n_live = self.state.acme_orders.len() + self.n_starting();
        for (domain, request) in wanted {
            if n_live >= CONCURRENT_ORDERS_MAX {
                break;
            }
            let subject = Subject::Domain(domain.clone());
            if self.state.acme_orders.contains_key(&domain) || !self.is_idle(now, &subject) {
                continue;
            }
            let Some(candidate) = self.candidate(now, &domain, &request) else { continue };
            match self.account(now, &candidate.directory, &candidate.contact) {
                Err(effect) => effects.extend(effect.map(|effect| *effect)),
                Ok(_) => {
                    let change = AcmeChange::Begin {
                        domain,
                        directory: candidate.directory,
                        contact: candidate.contact,
                        kind: candidate.kind,
                        challenge: request.challenge,
                        // ARI renewals are exempt from the CA's rate limits.
                        counted: candidate.replaces.is_none(),
                        replaces: candidate.replaces,
                        preflight: candidate.is_new,
                    };
                    effects.push(self.propose(now, subject, change));
                    n_live += 1;
                }
            }
        }
        effects
    }

    /// Counts the orders that are proposed but not yet in the state.
    fn n_starting(&self) -> usize {
        let begins = |change| matches!(change, Some(&AcmeChange::Begin { .. }));
        self.in_flight.values().filter(|entry| begins(entry.change())).count()
    }

    /// Returns the order that a domain needs now, or sets a timer if it needs one later.
    fn candidate(
        &mut self,
        now: Now,
        domain: &str,
        request: &DesiredCertificate,
    ) -> Option<Candidate> {
        let wall = self.wall(now);
        let stored = self.state.certificates.get(domain).cloned();
        let stored = stored.as_deref();
        let contact = self.contact(request);
        let has_certificate = stored.is_some_and(|stored| stored.issued.is_some());
        let (directory, kind) = self.select_ca(domain);
        if self.has_clock_skew(&directory) || self.is_hold_pending(&directory, &contact) {
            return None;
        }
        let replaces = stored.and_then(|stored| replaced(stored, &directory));
        let account = (directory.clone(), contact.clone());
        let held = self.state.acme_accounts.get(&account).and_then(|account| account.held_until);
        let held = held.max(domain_held_until(&self.state, domain));
        let retry = match stored.and_then(|stored| stored.failure.as_ref()) {
            Some(failure) => Some(self.retry_at(domain, failure)?),
            None => None,
        };
        let due = match stored {
            Some(stored) if has_certificate => Some(self.renewal_time(now, stored)?),
            _ => None,
        };
        let allowed =
            replaces.is_none().then(|| order_allowed_at(&self.state, &account, domain, kind, wall));
        // The renewal time, the back-off, any hold and the order budget must all allow it.
        let at = [due, retry, held, allowed].into_iter().flatten().max();
        if let Some(at) = at.filter(|at| *at > wall) {
            self.wake_by_wall(now, at);
            return None;
        }
        Some(Candidate { contact, directory, kind, replaces, is_new: !has_certificate })
    }

    /// Returns the renewal time, or `None` while waiting for the first ARI result.
    fn renewal_time(&mut self, now: Now, stored: &Certificate) -> Option<WallMs> {
        if self.state.has_exposed_certificate(&stored.domain) {
            return Some(self.wall(now));
        }
        let issued = stored.issued.as_ref()?;
        let last = schedule::latest_renewal(issued);
        let Some(advice) = current_renewal_info(stored) else {
            if last > self.wall(now) {
                self.wake_by_wall(now, last);
                return None;
            }
            return Some(last);
        };
        let random = schedule::hash(&stored.domain, self.settings.seed) >> 8;
        let own = || schedule::default_renewal(issued, random);
        let first = schedule::earliest_renewal(issued);
        let advised = |at: WallMs| at.max(first).min(last);
        Some(advice.window.as_ref().map_or_else(own, |window| advised(window.chosen_at)))
    }

    /// Returns the contact address for a domain's orders. With an external account binding, a
    /// contact without an account reuses an existing or pending account.
    pub(super) fn contact(&self, request: &DesiredCertificate) -> String {
        let Settings { directory, contact, has_binding, .. } = &self.settings;
        let own = if request.contact.is_empty() { contact } else { &request.contact };
        if !has_binding {
            return own.clone();
        }
        let made = self.state.acme_accounts.keys().map(|key| (&key.0, &key.1));
        let begun = self.in_flight.iter().filter_map(|(subject, entry)| match subject {
            Subject::Account(at, contact) if entry.waiting.is_some() => Some((at, contact)),
            _ => None,
        });
        let stored = made.chain(begun).filter(|(at, _)| *at == directory).map(|(_, stored)| stored);
        stored.min_by_key(|stored| *stored != own).unwrap_or(own).clone()
    }

    /// Selects the CA for the next order. With Let's Encrypt, a domain's first order is a dry run
    /// against the staging environment.
    pub(super) fn select_ca(&self, domain: &str) -> (String, CaKind) {
        let is_known =
            self.state.certificates.get(domain).is_some_and(|stored| skips_staging(stored));
        let settings = &self.settings;
        match settings.directory.as_str() {
            Settings::PRODUCTION if is_known || settings.skip_staging => {
                (settings.directory.clone(), CaKind::Production)
            }
            Settings::PRODUCTION => (Settings::STAGING.to_owned(), CaKind::Staging),
            _ => (settings.directory.clone(), CaKind::Custom),
        }
    }
}

/// Returns true if a domain has passed staging or cannot use it. A CAA record that names a
/// production account (RFC 8657) excludes the staging account; the preflight error quotes it.
fn skips_staging(stored: &Certificate) -> bool {
    let is_bound =
        stored.failure.as_ref().is_some_and(|failure| failure.detail.contains(PRODUCTION_ACCOUNTS));
    stored.issued.is_some() || stored.staged_at.is_some() || is_bound
}

/// Returns the ARI id of the certificate that the next order at `directory` replaces. Returns
/// `None` after a lost order, which may already have replaced it.
fn replaced(stored: &Certificate, directory: &str) -> Option<String> {
    let issued = stored.issued.as_ref()?;
    let is_lost =
        stored.failure.as_ref().is_some_and(|failure| failure.class == FailureClass::OrderLost);
    let id = &current_renewal_info(stored)?.id;
    let is_replaced = issued.directory == directory && !is_lost && !id.is_empty();
    is_replaced.then(|| id.clone())
}
