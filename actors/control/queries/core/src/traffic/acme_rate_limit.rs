//! Rate limits reported by an ACME CA, and the orders that they block. JACO's own limits are in
//! the state's `acme_budget.rs`.

use jaco_model::WallMs;
use jaco_model::entity::FailureClass;
use jaco_state::State;

/// Phrases in Let's Encrypt errors that concern a single name: duplicate certificates, failed
/// validations and paused identifiers.
const NAME_LIMIT_PHRASES: [&str; 3] = [
    "for this exact set of",
    "too many failed authorizations",
    "prevented from requesting certificates for",
];

/// Phrase that precedes the registered domain whose limit was reached.
const DOMAIN_LIMIT_PHRASE: &str = "already issued for \"";

/// The orders that a rate limit applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitScope<'a> {
    /// Orders for the rejected name.
    Name,
    /// First certificates of this registered domain and the names below it.
    Domain(&'a str),
    /// All orders of the account.
    Account,
}

impl<'a> LimitScope<'a> {
    /// Parses the error text, because ACME has no field for the scope. Unknown text is assumed to
    /// apply to the account.
    pub fn of(detail: &'a str) -> LimitScope<'a> {
        if NAME_LIMIT_PHRASES.iter().any(|words| detail.contains(words)) {
            return LimitScope::Name;
        }
        let quoted =
            detail.split_once(DOMAIN_LIMIT_PHRASE).and_then(|(_, rest)| rest.split_once('"'));
        quoted.map_or(LimitScope::Account, |(domain, _)| LimitScope::Domain(domain))
    }
}

/// Returns the end of the rate limit on the name's registered domain. Renewals are exempt.
pub fn domain_held_until(state: &State, name: &str) -> Option<WallMs> {
    if state.certificates.get(name).is_some_and(|known| known.issued.is_some()) {
        return None;
    }
    let covers = |domain: &str| {
        name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    state.certificates
        .values()
        .filter_map(|known| known.failure.as_ref())
        .filter(|failure| failure.class == FailureClass::RateLimited)
        .filter(|failure| {
            matches!(LimitScope::of(&failure.detail), LimitScope::Domain(of) if covers(of))
        })
        .map(|failure| failure.retry_at)
        .max()
}
