//! The stricter form of each access rule of a route.
//!
//! | rule | result |
//! |---|---|
//! | `ip_allow`, `methods`, the users of `basic_auth` | those that both admit, with the later passwords |
//! | `ip_deny` | those that either rejects |
//! | `rate_limit` | the lower rate |
//! | `forward_auth` | the later one |
//!
//! Two lists that have nothing in common would shut everybody out, so the later one stays.

use ipnet::IpNet;
use jaco_model::spec::{BasicAuth, ForwardAuth, RateLimit, RouteOptions};

/// Restricts `options` by the rules of `later`.
pub(super) fn restrict(options: &mut RouteOptions, later: &RouteOptions) {
    restrict_ip_allow(&mut options.ip_allow, &later.ip_allow);
    for network in &later.ip_deny {
        if !options.ip_deny.iter().any(|denied| denied.contains(network)) {
            options.ip_deny.push(*network);
        }
    }
    if !later.methods.is_empty() {
        let common = &options.methods & &later.methods;
        options.methods = if common.is_empty() { later.methods.clone() } else { common };
    }
    if let Some(limit) = &later.rate_limit
        && options.rate_limit.as_ref().is_none_or(|own| is_lower(limit, own))
    {
        options.rate_limit = Some(limit.clone());
    }
    if let Some(auth) = &later.basic_auth {
        restrict_users(options.basic_auth.get_or_insert_with(|| auth.clone()), auth);
        // Without these, the password would be asked for over plain HTTP.
        options.tls_pending_refuse |= later.tls_pending_refuse;
        options.https_redirect |= later.https_redirect;
    }
    if let Some(auth) = &later.forward_auth
        && options.forward_auth.as_ref().is_none_or(|own| outlasts_rollback(auth, own))
    {
        options.forward_auth = Some(auth.clone());
    }
}

/// An empty list admits everybody.
fn restrict_ip_allow(allowed: &mut Vec<IpNet>, later: &Vec<IpNet>) {
    if later.is_empty() {
        return;
    }
    // Two blocks are disjoint, or one contains the other.
    let later_blocks = IpNet::aggregate(later);
    let mut common = Vec::new();
    for own in allowed.iter() {
        if later_blocks.iter().any(|block| block.contains(own)) {
            common.push(*own);
        } else {
            common.extend(later_blocks.iter().filter(|block| own.contains(*block)));
        }
    }
    *allowed = if common.is_empty() { later.clone() } else { common };
}

/// Compares the rates, and then the bursts.
fn is_lower(limit: &RateLimit, other: &RateLimit) -> bool {
    // Each rate is multiplied by both periods, which avoids a division.
    let rate = u64::from(limit.requests).saturating_mul(other.per.0);
    let other_rate = u64::from(other.requests).saturating_mul(limit.per.0);
    (rate, limit.burst) < (other_rate, other.burst)
}

fn restrict_users(auth: &mut BasicAuth, later: &BasicAuth) {
    let mut common = later.users.clone();
    common.retain(|name, _| auth.users.contains_key(name));
    auth.users = if common.is_empty() { later.users.clone() } else { common };
    auth.forward_preflights &= later.forward_preflights;
}

/// Returns false if `later` asks another service or port of its own deployment than `earlier`. The
/// rollback may remove that one, and the route has a working rule without it.
fn outlasts_rollback(later: &ForwardAuth, earlier: &ForwardAuth) -> bool {
    let asks_the_same_port = earlier.deployment.is_none()
        && later.service == earlier.service
        && later.port == earlier.port;
    later.deployment.is_some() || asks_the_same_port
}
