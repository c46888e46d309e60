//! `jaco why cert`: explains the state of a host's certificate.
//!
//! entry → dns → listener of each node → ACME enabled → certificate → last error → order →
//! rate limits → loaded by each node.

use crate::chain::{Chain, Link, broken};
use crate::checks::Context;
use crate::ingress::{dns_link, listener_links};
use jaco_model::entity::{CaClockSkew, FailureClass};
use jaco_model::spec::TlsMode;
use jaco_model::{DeploymentName, ErrorCode, WallMs};
use jaco_queries::domain_held_until;
use jaco_reports::CertificateErrorClass::{self, Account, Order};
use jaco_reports::{
    CertificateAlarm, CertificateRow, certificate, custom_certificate_alarm,
    serving_or_pending_wildcard,
};
use jaco_state::{
    AcmeBudget, DeploymentRoute, Wildcards, acme_budget, acme_domains, domain_owner, routes_of_host,
};
use jaco_views::{SubjectKind, WhyView};
use std::collections::BTreeSet;

pub(crate) fn explain(cx: Context<'_>, host: &str) -> WhyView {
    let mut chain = Chain::new(SubjectKind::Cert, host.to_owned());
    let routes = routes_of_host(cx.state, host);
    let Some((owner, first)) = domain_owner(&routes) else {
        dns_link(cx, &mut chain, host);
        let detail = format!("no route has the domain {host}, so no certificate is requested");
        let fix = "add a route to jaco.yaml and apply; `jaco get certs` lists all certificates";
        chain.add("route", "state", broken("no_route", detail, fix));
        return chain.end("");
    };
    dns_link(cx, &mut chain, host);
    listener_links(cx, &mut chain, Some(&first.tls));
    let name = if owner.is_dashboard() { "the dashboard" } else { owner.name.as_str() };
    let detail = format!("{} belongs to {name}", first.domain);
    chain.add("route", "state", Ok(detail));
    links(cx, &mut chain, host, &routes);
    chain.end(match first.tls {
        TlsMode::Off => "no certificate is needed",
        _ => "the certificate is valid and in use",
    })
}

/// Adds the certificate's links.
pub(crate) fn links(
    cx: Context<'_>,
    chain: &mut Chain,
    host: &str,
    routes: &[DeploymentRoute<'_>],
) {
    let Some((owner, route)) = domain_owner(routes) else { return };
    match &route.tls {
        TlsMode::Off => {
            let detail = "none: the route has `tls: off` and is served over plain HTTP";
            chain.add("certificate", "state", Ok(detail.to_owned()));
            return;
        }
        TlsMode::Own(secret) => own_certificate_link(cx, chain, secret),
        TlsMode::Auto if wildcard_links(cx, chain, &route.domain, &owner.name) => {}
        TlsMode::Auto => acme_links(cx, chain, &route.domain),
    }
    if chain.is_intact() {
        loaded_links(cx, chain, host);
    }
}

/// Adds a broken link for each node that has not loaded the certificate from the state.
fn loaded_links(cx: Context<'_>, chain: &mut Chain, host: &str) {
    for id in cx.state.nodes.keys() {
        let Some(ingress) = cx.facts(id).and_then(|facts| facts.door.as_ref()) else { continue };
        if ingress.https.is_empty() || ingress.has_certificate {
            continue;
        }
        let node = cx.host(id);
        let detail = format!("{node} has not loaded the certificate of {host} yet");
        let fix = format!("wait for replication; if this persists, run `jaco why node {node}`");
        chain.add("loaded", &node, broken("cert_not_loaded", detail, fix));
    }
}

/// Adds the wildcard certificate that covers or will cover `domain`. Returns false if there is
/// none.
fn wildcard_links(
    cx: Context<'_>,
    chain: &mut Chain,
    domain: &str,
    owner: &DeploymentName,
) -> bool {
    let state = cx.state;
    let now = cx.observed.now;
    let wildcards = Wildcards::of(state);
    let Some(found) = serving_or_pending_wildcard(&wildcards, state, domain, owner, now) else {
        return false;
    };
    let parent = found.domain;
    let detail = match found.validity {
        Some(_) => format!("the certificate of {parent} also covers {domain}"),
        None => format!("{domain} is waiting for the certificate of {parent}, which will cover it"),
    };
    chain.add("wildcard", "state", Ok(detail));
    match (found.tls, found.validity) {
        (TlsMode::Own(secret), Some((_, end))) => {
            chain.add("certificate", "state", custom_expiry_link(secret, end, now));
        }
        _ => acme_links(cx, chain, parent),
    }
    // The wildcard's renewal is overdue, so the domain orders its own certificate.
    if !found.covers_subdomains(now) {
        last_error_link(chain, &certificate(state, domain), now);
    }
    true
}

fn replace_secret_fix(secret: &str) -> String {
    format!("put a new certificate chain and key into the secret {secret}, and apply")
}

fn own_certificate_link(cx: Context<'_>, chain: &mut Chain, secret: &str) {
    let link: Link = match &cx.observed.own_certificate {
        None => Ok(format!("from the secret {secret}")),
        Some(Err(why)) => {
            let detail = format!("the certificate in the secret {secret} cannot be read: {why}");
            broken(ErrorCode::CertInvalid, detail, replace_secret_fix(secret))
        }
        Some(Ok(end)) => custom_expiry_link(secret, *end, cx.observed.now),
    };
    chain.add("certificate", "state", link);
}

pub(crate) fn custom_expiry_link(secret: &str, end: WallMs, now: WallMs) -> Link {
    let detail = format!("from the secret {secret}, valid until {end}");
    expiry_link(custom_certificate_alarm(end, now), detail, replace_secret_fix(secret))
}

/// Returns the link of an existing certificate, which is broken if it has an expiry alarm.
fn expiry_link(alarm: Option<CertificateAlarm>, detail: String, fix: impl Into<String>) -> Link {
    let Some(alarm) = alarm else { return Ok(detail) };
    let code = match alarm {
        CertificateAlarm::Expired => "expired",
        CertificateAlarm::Ends { .. } => "expires_soon",
        CertificateAlarm::Overdue => "renewal_overdue",
    };
    broken(code, format!("{detail}; {alarm}"), fix)
}

fn acme_links(cx: Context<'_>, chain: &mut Chain, domain: &str) {
    let state = cx.state;
    let now = cx.observed.now;
    if !acme_domains(state).contains_key(domain) {
        let detail = format!("{domain} cannot have an automatic certificate");
        let fix = "a wildcard needs the dns-01 challenge or your own certificate";
        chain.add("certificate", "state", broken("cert_unavailable", detail, fix));
        return;
    }
    let row = certificate(state, domain);
    let has_failed = row.last_error.is_some();
    if row.not_after.is_none() {
        // The missing certificate is only a symptom, so the possible causes come first.
        acme_disabled_link(cx, chain);
        last_error_link(chain, &row, now);
        order_link(chain, &row);
        rate_limit_links(cx, chain, domain);
        if row.order.is_none() && chain.is_intact() {
            let detail = "no order has started yet; the leader starts one within a minute";
            let fix = "try again shortly";
            chain.add("order", "state", broken("pending", detail, fix));
        }
        return;
    }
    let is_due = row.alarm(now).is_some() || cx.state.has_exposed_certificate(domain);
    if is_due {
        acme_disabled_link(cx, chain);
    }
    chain.add_since("certificate", "state", row.issued_at, issued_link(&row, now));
    last_error_link(chain, &row, now);
    order_link(chain, &row);
    // Rate limits matter only if an order is due.
    if is_due || has_failed {
        rate_limit_links(cx, chain, domain);
    }
}

/// Returns the link of a domain that has long waited for its first certificate. It names no time
/// and no count, so that the alert stays the same from one attempt to the next.
pub(crate) fn missing_link(cx: Context<'_>, domain: &str) -> Link {
    let row = certificate(cx.state, domain);
    let (Some(class), Some(error)) = (&row.class, &row.last_error) else {
        let fix = "check that `acme_enabled` is true and that no rate limit holds the order; or \
                   give the route a certificate of your own, or `tls: off`";
        return broken("pending", "no order for it has ended", fix);
    };
    let fix = format!("{}{}", fix_for(class, domain), next_attempt(&row, class, cx.observed.now));
    broken(code_of(class), format!("the last attempt failed: {error}"), fix)
}

/// Returns the link of an automatic certificate that exists.
pub(crate) fn issued_link(row: &CertificateRow, now: WallMs) -> Link {
    let end = row.not_after.map(|end| end.to_string()).unwrap_or_default();
    let by = row.environment.unwrap_or("unknown");
    let detail = format!("issued by the {by} CA, valid until {end}");
    let fix = if row.last_error.is_some() {
        "correct the cause of the failed renewal; the current certificate is still served"
    } else {
        "the leader renews it; if this persists, run `jaco audit --type certificate_failed`"
    };
    expiry_link(row.alarm(now), detail, fix)
}

/// Adds a broken link if ACME is disabled on any node, because no certificate is ordered while such
/// a node is the leader.
fn acme_disabled_link(cx: Context<'_>, chain: &mut Chain) {
    let nodes = cx.state.nodes.keys();
    let settings: Vec<_> =
        nodes.filter_map(|id| Some((id, cx.facts(id)?.door.as_ref()?.orders?))).collect();
    let off = settings.iter().filter(|(_, orders)| !orders);
    let off: Vec<String> = off.map(|(id, _)| cx.host(id)).collect();
    if off.is_empty() {
        return;
    }
    let detail = if off.len() == settings.len() {
        "`acme_enabled` is false: no certificate is ordered or renewed".to_owned()
    } else {
        format!(
            "`acme_enabled` is false on {}: no certificate is ordered while it is the leader",
            off.join(", ")
        )
    };
    let fix = "run `jaco cluster set acme_enabled=true`; or serve the route with a certificate of \
               your own, or with `tls: off`";
    chain.add("orders", "state", broken("acme_disabled", detail, fix));
}

/// Adds the order in progress.
fn order_link(chain: &mut Chain, row: &CertificateRow) {
    let Some(kind) = row.order else { return };
    let kind = kind.as_str();
    let step = row.state;
    let attempt = row.attempts + 1;
    let detail = format!("attempt {attempt} at the {kind} CA is {step}");
    let link = match row.not_after {
        Some(_) => Ok(detail),
        None => {
            let fix = "wait: validation starts once every node can answer the CA's challenge";
            broken("pending", detail, fix)
        }
    };
    chain.add("order", "state", link);
}

/// Returns the clause about the next order, from its semicolon, or nothing if that is due.
fn next_attempt(row: &CertificateRow, class: &CertificateErrorClass, now: WallMs) -> String {
    let next = row.next_attempt_at(now).filter(|at| *at > now);
    let next = next.map(|at| match class {
        Order(FailureClass::Preflight) => format!("; DNS is checked every minute, next at {at}"),
        Order(FailureClass::Validation) => {
            format!("; next attempt at {at}, or within a minute after DNS points to the cluster")
        }
        _ => format!("; next attempt at {at}"),
    });
    next.unwrap_or_default()
}

/// Adds the error of the last order.
fn last_error_link(chain: &mut Chain, row: &CertificateRow, now: WallMs) {
    if let (Some(class), Some(error)) = (&row.class, &row.last_error) {
        let times = match row.attempts {
            1 => "once".to_owned(),
            n => format!("{n} times in a row"),
        };
        let next = next_attempt(row, class, now);
        let detail = format!("failed {times} ({class}): {error}{next}");
        let fix = fix_for(class, &row.domain);
        chain.add("last_error", "state", broken(code_of(class), detail, fix));
    }
}

/// Returns the (directory, contact) of the accounts that may order for `domain`. A domain without a
/// contact uses the cluster's, which is not in the state, so every account is a candidate.
fn accounts(cx: Context<'_>, domain: &str) -> BTreeSet<(String, String)> {
    let Some(config) = acme_domains(cx.state).remove(domain) else { return BTreeSet::new() };
    let state = cx.state;
    let all = state.acme_accounts.keys().chain(state.acme_directories.keys());
    let ours = |key: &&(String, String)| config.contact.is_empty() || key.1 == config.contact;
    all.filter(ours).cloned().collect()
}

/// Adds everything that delays new orders: rate limits of the CA, clock skew, and JACO's own
/// budget, which stays below the CA's limits.
fn rate_limit_links(cx: Context<'_>, chain: &mut Chain, domain: &str) {
    let state = cx.state;
    let now = cx.observed.now;
    if let Some(until) = domain_held_until(state, domain).filter(|until| *until > now) {
        let detail = format!("its registered domain is rate limited until {until}");
        let fix = fix_for(&Order(FailureClass::RateLimited), domain);
        chain.add("hold", "state", broken("rate_limited", detail, fix));
    }
    for key in accounts(cx, domain) {
        let ca = &key.0;
        let held = state.acme_accounts.get(&key).and_then(|account| account.held_until);
        if let Some(until) = held.filter(|until| *until > now) {
            let detail = format!("{ca} has rate limited this account until {until}");
            let fix = "wait: orders resume automatically; existing certificates are still served";
            chain.add("hold", "state", broken("rate_limited", detail, fix));
        }
        let clock = state.acme_directories.get(&key).and_then(|standing| standing.clock);
        if let Some(CaClockSkew { authority: theirs, cluster }) = clock {
            let detail = format!("the time at {ca} was {theirs} when cluster time was {cluster}");
            let fix = "synchronise the nodes' clocks (`timedatectl`, chrony); orders are paused \
                       until then";
            chain.add("clock", "state", broken(ErrorCode::ClockSkew, detail, fix));
        }
        chain.add("budget", "state", budget(&acme_budget(state, &key, domain, now), ca));
    }
}

fn budget(left: &AcmeBudget, ca: &str) -> Link {
    let AcmeBudget { orders, certificates, duplicates } = left;
    let detail = format!(
        "remaining at {ca}: {orders} orders per 3 h; per week, {certificates} certificates for the \
         domain and {duplicates} for this name"
    );
    if *orders.min(certificates).min(duplicates) > 0 {
        return Ok(detail);
    }
    let fix = "wait: orders resume automatically when the oldest one leaves the time window";
    broken("budget", detail, fix)
}

fn code_of(class: &CertificateErrorClass) -> &'static str {
    match class {
        Order(FailureClass::RateLimited) => "rate_limited",
        Order(FailureClass::Preflight) => "preflight_failed",
        _ => "cert_failed",
    }
}

/// Returns the suggested fix for a class of errors.
fn fix_for(class: &CertificateErrorClass, domain: &str) -> String {
    match class {
        Order(FailureClass::Validation) => format!(
            "let the CA reach port 80 of every address that {domain} resolves to; run \
             `curl -i http://{domain}/.well-known/acme-challenge/x` from outside and expect a 404 \
             with `Server: jaco`"
        ),
        Order(FailureClass::Preflight) => format!(
            "give {domain} an A record that points to the nodes; if it has a CAA record, that must \
             allow the CA"
        ),
        Order(FailureClass::Dns) => {
            "check that the provider in `acme_dns` accepts the record and that the zone's \
             name servers return it"
                .to_owned()
        }
        Order(FailureClass::Operator) => {
            "the CA permanently rejected the name or the account; correct the reported \
             problem and apply again"
                .to_owned()
        }
        Account => {
            "read the CA's error and check `acme_email`, `acme_ca` and `acme_eab`".to_owned()
        }
        Order(FailureClass::RateLimited) => {
            "wait: the order is retried when the CA's rate limit ends".to_owned()
        }
        Order(FailureClass::Refused) => {
            "read the CA's error and check `acme_email` and `acme_ca`".to_owned()
        }
        Order(_) => {
            "the order is retried automatically; check that the leader can reach the CA".to_owned()
        }
    }
}
