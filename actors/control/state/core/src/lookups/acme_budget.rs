//! The use of JACO's own ACME rate limits, and the warnings about it.

use crate::State;
use crate::rules::traffic::acme_budget::{
    CERTIFICATES_MAX, CERTIFICATES_WINDOW, DUPLICATES_MAX, ORDERS_MAX, certificates, duplicates,
    free_at, orders,
};
use jaco_model::name::registered_domain;
use jaco_model::spec::{DeploymentSpec, TlsMode};
use jaco_model::{ErrorCode, Fault, WallMs};
use std::collections::{BTreeMap, BTreeSet};

/// Remaining budget of a domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcmeBudget {
    /// Orders of the account within three hours.
    pub orders: usize,
    /// Certificates of the registered domain within a week.
    pub certificates: usize,
    /// Certificates of the same name within a week.
    pub duplicates: usize,
}

/// Returns the remaining budget of a domain. `account` is (directory, contact).
pub fn acme_budget(
    state: &State,
    account: &(String, String),
    domain: &str,
    now: WallMs,
) -> AcmeBudget {
    AcmeBudget {
        orders: ORDERS_MAX.saturating_sub(orders(state, account, now).len()),
        certificates: CERTIFICATES_MAX.saturating_sub(certificates(state, domain, now).len()),
        duplicates: DUPLICATES_MAX.saturating_sub(duplicates(state, domain, now).len()),
    }
}

/// Returns a warning for each registered domain for which the spec needs more certificates than
/// this week's budget allows.
pub fn budget_warnings(state: &State, spec: &DeploymentSpec, now: WallMs) -> Vec<Fault> {
    let secured = spec.routes.iter().filter(|route| route.tls != TlsMode::Off);
    let wildcards: BTreeSet<_> =
        secured.filter_map(|route| route.domain.strip_prefix("*.")).collect();
    let mut wanted: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for route in spec.routes.iter().filter(|route| route.tls == TlsMode::Auto) {
        let name = route.domain.as_str();
        let (label, parent) = name.split_once('.').unwrap_or_default();
        let is_issued = state.certificates.get(name).is_some_and(|known| known.issued.is_some());
        if !is_issued && (label == "*" || !wildcards.contains(parent)) {
            wanted.entry(registered_domain(name)).or_default().insert(name);
        }
    }
    let warning = |(domain, names): (&str, BTreeSet<&str>)| {
        // Simulate the orders one after another to find the time of the last one.
        let mut times = certificates(state, domain, now);
        for _ in &names {
            times.push(free_at(&times, CERTIFICATES_MAX, CERTIFICATES_WINDOW).unwrap_or(now));
        }
        let last = times.pop().filter(|last| *last > now)?;
        let message = format!(
            "at Let's Encrypt, {domain} gets {CERTIFICATES_MAX} certificates a week, so the last \
             of these routes gets its certificate not before {last}; a route for *.{domain} needs \
             only one"
        );
        Some(Fault::new(ErrorCode::TooManyRequests, message).with_domain(domain))
    };
    wanted.into_iter().filter_map(warning).collect()
}
