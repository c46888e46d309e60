//! Rate limits that an authority has named, and the orders that they hold back. The limits that
//! JACO keeps by itself are in `budget`.

use crate::State;
use jaco_model::WallMs;

/// Words by which Let's Encrypt refuses one name: duplicates, failed validations, a pause.
const OF_NAME: [&str; 3] = [
    "for this exact set of",
    "too many failed authorizations",
    "prevented from requesting certificates for",
];
/// Words before the registered domain whose limit is reached.
const OF_DOMAIN: &str = "already issued for \"";

/// The orders that a rate limit applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitScope<'a> {
    /// Those of the name that was refused.
    Name,
    /// First certificates of this registered domain and the names below it.
    Domain(&'a str),
    /// All of the account.
    Account,
}

impl<'a> LimitScope<'a> {
    /// Reads the text of a refusal, since ACME has no field for the scope. An unknown text means
    /// the account.
    pub fn of(detail: &'a str) -> LimitScope<'a> {
        if OF_NAME.iter().any(|words| detail.contains(words)) {
            return LimitScope::Name;
        }
        let quoted = detail.split_once(OF_DOMAIN).and_then(|(_, rest)| rest.split_once('"'));
        quoted.map_or(LimitScope::Account, |(domain, _)| LimitScope::Domain(domain))
    }
}

impl State {
    /// The end of the limit on the registered domain of a name. Renewals are exempt from it.
    pub fn domain_held_until(&self, name: &str) -> Option<WallMs> {
        if self.certificates.get(name).is_some_and(|known| known.issued.is_some()) {
            return None;
        }
        let covers = |domain: &str| {
            name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        };
        self.certificates
            .values()
            .filter_map(|known| known.failure.as_ref())
            .filter(|failure| failure.class == "rate_limited")
            .filter(|it| matches!(LimitScope::of(&it.detail), LimitScope::Domain(of) if covers(of)))
            .map(|failure| failure.retry_at)
            .max()
    }
}
