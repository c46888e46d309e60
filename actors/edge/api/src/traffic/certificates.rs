//! Handlers for `/v1/certificates`, with one row per domain that is served over TLS.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, not_found, rfc3339};
use crate::traffic::certificate_cache::CertificateCache;
use jaco_endpoints::view::{CaEnvironment, CertificateState, CertificateView};
use jaco_endpoints::{GetCertificate, ListCertificates};
use jaco_model::pem_bundle::Leaf;
use jaco_model::spec::{DeploymentSpec, TlsMode};
use jaco_model::{DeploymentName, WallMs};
use jaco_reports::{
    CertificateRow, CertificateStatus, certificates as certificates_of, custom_certificate_alarm,
    serving_or_pending_wildcard,
};
use jaco_state::{DeploymentRoute, State, Wildcards, domain_owner, routed_specs};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Handle for ListCertificates {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<CertificateView>> {
        api.require_member()?;
        Ok(visible_rows(&api, None))
    }
}

impl Handle for GetCertificate {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<CertificateView> {
        api.require_member()?;
        let rows = visible_rows(&api, None);
        let domain = self.domain;
        if let Some(row) = rows.iter().find(|row| row.domain == domain) {
            return Ok(row.clone());
        }
        let message = format!("no route is served with a certificate for \"{domain}\"");
        let domains = rows.iter().map(|row| row.domain.as_str());
        Err(not_found("certificate", &domain, message).suggesting(&domain, domains).into())
    }
}

/// Like [`rows`], for the domains that the caller may read. They are computed from the whole state,
/// because the certificate of a domain can belong to another deployment.
pub(crate) fn visible_rows(api: &Api, of: Option<&DeploymentName>) -> Vec<CertificateView> {
    let is_shown = |name: &String| api.states.shows(&name.as_str().into());
    let mut rows = rows(&api.states.unfiltered(), of, &api.certificate_cache, api.now());
    rows.iter_mut().for_each(|row| row.deployments.retain(is_shown));
    rows.retain(|row| !row.deployments.is_empty());
    rows
}

/// Lists the certificates that routes need, sorted by domain and optionally for one deployment.
fn rows(
    state: &State,
    of: Option<&DeploymentName>,
    cache: &CertificateCache,
    now: WallMs,
) -> Vec<CertificateView> {
    let mut domains: BTreeMap<&str, Vec<DeploymentRoute<'_>>> = BTreeMap::new();
    for spec in routed_specs(state) {
        for route in &spec.routes {
            domains.entry(&route.domain).or_default().push((spec, route));
        }
    }
    let automatic: BTreeMap<String, CertificateRow> =
        certificates_of(state).into_iter().map(|row| (row.domain.clone(), row)).collect();
    cache.retain(|domain| domains.contains_key(domain));
    let wildcards = Wildcards::of(state);
    let views = domains.into_iter().filter_map(|(domain, routes)| {
        let is_of = of.is_none_or(|of| routes.iter().any(|(spec, _)| spec.name == *of));
        let (owner, route) = domain_owner(&routes)?;
        let view = match &route.tls {
            TlsMode::Own(secret) => {
                let text = owner.secrets.get(secret);
                custom(text.map(|text| cache.custom(domain, text)), domain, secret, now)
            }
            _ => {
                let row = automatic.get(domain)?;
                wildcard(state, &wildcards, &automatic, (domain, owner), cache, now)
                    .unwrap_or_else(|| auto(state, row, cache, now))
            }
        };
        is_of.then(|| CertificateView { deployments: names(&routes, owner), ..view })
    });
    views.collect()
}

/// Deployments of a domain, its owner first.
fn names(routes: &[DeploymentRoute<'_>], owner: &DeploymentSpec) -> Vec<String> {
    let mut names = vec![owner.name.to_string()];
    for (spec, _) in routes {
        let name = spec.name.to_string();
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// The row of a domain that is, or will be, served by a wildcard certificate.
fn wildcard(
    state: &State,
    wildcards: &Wildcards<'_>,
    automatic: &BTreeMap<String, CertificateRow>,
    (domain, owner): (&str, &DeploymentSpec),
    cache: &CertificateCache,
    now: WallMs,
) -> Option<CertificateView> {
    let wildcard = serving_or_pending_wildcard(wildcards, state, domain, &owner.name, now)?;
    let view = match wildcard.tls {
        TlsMode::Own(secret) => {
            let text = wildcard.owner.secrets.get(secret);
            custom(text.map(|text| cache.custom(wildcard.domain, text)), domain, secret, now)
        }
        _ => auto(state, automatic.get(wildcard.domain)?, cache, now),
    };
    let served_by = Some(wildcard.domain.to_owned());
    Some(CertificateView { domain: domain.to_owned(), served_by, ..view })
}

/// The row of an ACME certificate.
fn auto(
    state: &State,
    row: &CertificateRow,
    cache: &CertificateCache,
    now: WallMs,
) -> CertificateView {
    let known = state.certificates.get(&row.domain).filter(|known| known.issued.is_some());
    let issued = known.and_then(|known| known.issued.as_ref());
    let leaf = known.and_then(|known| cache.automatic(known).ok());
    let kind = issued.map(|issued| issued.environment).or(row.order);
    let class = row.class.as_ref().map(ToString::to_string);
    CertificateView {
        domain: row.domain.clone(),
        environment: kind.map_or(CaEnvironment::Unknown, CaEnvironment::from),
        not_after: row.not_after.map(rfc3339),
        last_renewal_at: row.issued_at.map(rfc3339),
        state: certificate_state(row.status(now)),
        issuer: leaf.as_ref().map(|leaf| leaf.issuer.clone()),
        names: leaf.map(|leaf| leaf.names.clone()).unwrap_or_default(),
        not_before: row.not_before.map(rfc3339),
        source: "auto".to_owned(),
        served_by: None,
        deployments: Vec::new(),
        step: Some(row.state.into()),
        failures: row.attempts,
        alarm: row.alarm(now).map(|alarm| alarm.to_string()),
        code: class.clone(),
        reason: class,
        message: row.last_error.clone(),
        last_error: row.last_error.clone(),
        next_attempt_at: row.next_attempt_at(now).map(rfc3339),
    }
}

/// The row of a custom certificate.
fn custom(
    read: Option<Result<Arc<Leaf>, String>>,
    domain: &str,
    secret: &str,
    now: WallMs,
) -> CertificateView {
    let absent = || Err("its secret was not sent with the deployment".to_owned());
    let read = read.unwrap_or_else(absent);
    let view = CertificateView {
        domain: domain.to_owned(),
        environment: CaEnvironment::Unknown,
        source: secret.to_owned(),
        ..CertificateView::default()
    };
    let leaf = match read {
        Ok(leaf) => leaf,
        Err(why) => {
            let state = CertificateState::Failed;
            let message = Some(why.clone());
            return CertificateView { state, message, last_error: Some(why), ..view };
        }
    };
    let is_expired = leaf.not_after <= now;
    CertificateView {
        state: if is_expired { CertificateState::Expired } else { CertificateState::Active },
        alarm: custom_certificate_alarm(leaf.not_after, now).map(|alarm| alarm.to_string()),
        not_after: Some(rfc3339(leaf.not_after)),
        not_before: Some(rfc3339(leaf.not_before)),
        issuer: Some(leaf.issuer.clone()),
        names: leaf.names.clone(),
        ..view
    }
}

fn certificate_state(status: CertificateStatus) -> CertificateState {
    match status {
        CertificateStatus::Pending => CertificateState::Pending,
        CertificateStatus::Staging => CertificateState::Staging,
        CertificateStatus::Renewing => CertificateState::Renewing,
        CertificateStatus::Failed => CertificateState::Failed,
        CertificateStatus::Active => CertificateState::Active,
        CertificateStatus::Expired => CertificateState::Expired,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::custom_certificate::custom_leaf;
    use jaco_fixtures as fixtures;
    use jaco_model::entity::{CaKind, Certificate, ClusterMeta, IssuedCertificate};
    use jaco_model::spec::{Challenge, RouteSpec, SecretText};
    use jaco_model::{ClusterId, level};

    const DAY: u64 = 86_400_000;

    /// A certificate that expires on day 20,000 of the Unix epoch, with its key.
    fn pem(name: &str) -> String {
        let mut parts = rcgen::CertificateParams::new([name.to_owned()]).unwrap();
        parts.not_before = rcgen::date_time_ymd(2024, 1, 1);
        parts.not_after = rcgen::date_time_ymd(2024, 10, 4);
        parts.distinguished_name.push(rcgen::DnType::CommonName, "the in-house CA");
        let key = rcgen::KeyPair::generate().unwrap();
        parts.self_signed(&key).unwrap().pem() + &key.serialize_pem()
    }

    #[test]
    fn a_custom_certificate_shows_issuer_names_and_expiry() {
        let text = pem("shop.test");
        let read = || Some(custom_leaf(&text).map(Arc::new));
        let view = custom(read(), "shop.test", "site-cert", WallMs(19_990 * DAY));
        assert_eq!((view.state.as_str(), view.source.as_str()), ("active", "site-cert"));
        assert_eq!(view.issuer.as_deref(), Some("the in-house CA"));
        assert_eq!(view.names, ["shop.test"]);
        assert_eq!(view.not_after.as_deref(), Some("2024-10-04T00:00:00Z"));
        assert_eq!(view.alarm.as_deref(), Some("it expires in 10 days"));
        let late = custom(read(), "shop.test", "site-cert", WallMs(20_001 * DAY));
        assert_eq!(late.state, CertificateState::Expired);
    }

    #[test]
    fn an_unparsable_custom_certificate_has_failed() {
        let read = custom_leaf("nonsense").map(Arc::new);
        let view = custom(Some(read), "shop.test", "site-cert", WallMs(0));
        assert_eq!(view.state, CertificateState::Failed);
        assert!(view.last_error.unwrap().contains("no PEM block"), "{:?}", view.reason);
        assert!(!format!("{:?}", view.alarm).contains("nonsense"));
    }

    /// A state with a wildcard, which has a certificate, and a name below it.
    fn state() -> State {
        let route = |domain: &str| RouteSpec {
            challenge: Challenge::Dns("zone".to_owned()),
            ..fixtures::route(domain, "", TlsMode::Auto)
        };
        let routes = vec![route("*.shop.test"), route("a.shop.test")];
        let spec = DeploymentSpec { routes: routes.into(), ..fixtures::deployment("shop", &[]) };
        let cluster = ClusterMeta {
            cluster_id: ClusterId::from("c"),
            name: "home".to_owned(),
            epoch: 0,
            paused: false,
            backed_up_at: None,
            last_run: None,
            created_at: WallMs(0),
            feature_level: level::FLOOR,
            hash_key: "5a".repeat(32),
            cluster_time: WallMs(0),
            history_limit: 10,
            trust: None,
            ipam: None,
            settings: BTreeMap::new(),
        };
        let envelope = fixtures::envelope(1, 1, "anna", fixtures::apply(spec));
        let mut state = State::default();
        state.cluster = Some(Arc::new(cluster));
        jaco_state::apply(&mut state, 1, &envelope).result.unwrap();
        let issued = IssuedCertificate {
            chain: pem("*.shop.test"),
            key: SecretText::new("key"),
            not_before: WallMs(0),
            not_after: WallMs(90 * DAY),
            issued_at: WallMs(0),
            environment: CaKind::Production,
            directory: String::new(),
        };
        let domain = "*.shop.test".to_owned();
        let known =
            Certificate { domain: domain.clone(), issued: Some(issued), ..Default::default() };
        state.certificates.insert(domain, Arc::new(known));
        state
    }

    #[test]
    fn a_name_under_a_wildcard_shows_the_wildcard_certificate() {
        let rows = rows(&state(), None, &CertificateCache::default(), WallMs(DAY));
        let actual: Vec<_> = rows
            .iter()
            .map(|row| (&*row.domain, row.state.as_str(), row.served_by.as_deref(), &*row.names[0]))
            .collect();
        let all = [
            ("*.shop.test", "active", None, "*.shop.test"),
            ("a.shop.test", "active", Some("*.shop.test"), "*.shop.test"),
        ];
        assert_eq!(actual, all);
    }
}
