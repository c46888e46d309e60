//! The DNS provider and the next preflight of an order, and the wildcard that serves a domain.

use jaco_model::spec::{DnsProvider, SecretText};
use jaco_model::{DeploymentName, WallMs};
use jaco_state::{State, Wildcard, Wildcards, routed_specs};

/// Interval in milliseconds between checks of a domain that failed its preflight. The checks do not
/// contact the CA.
const PREFLIGHT_INTERVAL_MS: u64 = 60_000;

/// Looks up a deployment's DNS-01 provider by its qualified name, together with its secret. Returns
/// `None` for providers from the cluster configuration.
pub fn deployment_dns_provider<'s>(
    state: &'s State,
    name: &str,
) -> Option<(&'s DnsProvider, Option<&'s SecretText>)> {
    let (deployment, name) = name.split_once('/')?;
    let spec = routed_specs(state).find(|spec| spec.name.as_str() == deployment)?;
    let provider = spec.acme_dns.get(name)?;
    Some((provider, provider.method.secret().and_then(|secret| spec.secrets.get(secret))))
}

/// Returns the next check of a domain that failed its preflight. Checks repeat at a fixed interval
/// aligned to `mark`, so they do not have to be stored.
pub fn next_preflight_at(mark: WallMs, now: WallMs) -> WallMs {
    let every = PREFLIGHT_INTERVAL_MS;
    let elapsed = (now.0 % every + every - mark.0 % every) % every;
    WallMs((now.0 - elapsed.min(now.0)).saturating_add(every))
}

/// Returns the wildcard whose certificate is served for `domain`, because the domain's own
/// certificate is missing or expires earlier.
pub fn serving_wildcard<'s, 'a>(
    wildcards: &'a Wildcards<'s>,
    state: &State,
    domain: &str,
    owner: &DeploymentName,
) -> Option<&'a Wildcard<'s>> {
    let above = wildcards.matching(domain, owner)?;
    let own = state.certificates.get(domain).and_then(|known| known.issued.as_ref());
    let (_, end) = above.validity?;
    own.is_none_or(|own| own.not_after < end).then_some(above)
}
