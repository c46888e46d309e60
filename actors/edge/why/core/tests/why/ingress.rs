//! Golden-file commands for routes and certificates, and the ingress facts of the test cluster.

use crate::world::World;
use jaco_model::entity::{
    AccountFailure, AcmeAccount, AcmeDirectoryState, AcmeOrder, CaClockSkew, CaKind, Certificate,
    CertificateFailure, Deployment, IssuedCertificate, OrderState, RevisionRecord,
};
use jaco_model::spec::{
    Challenge, Maintenance, RouteSpec, RouteTarget, SecretText, TlsMode, UpstreamProtocol,
};
use jaco_model::{DeploymentName, Millis, ServiceName, WallMs};
use jaco_queries::serving_wildcard;
use jaco_state::{State, Wildcards, routes_of_host};
use jaco_why::{IngressFacts, Resolved};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) const DAY: u64 = 86_400_000;
const DIRECTORY: &str = "https://ca.test/dir";
/// 2026-01-10T00:00:00Z
pub(crate) const TODAY: u64 = 20_463 * DAY;

/// Observations that come neither from the state nor from the nodes.
pub(crate) struct ExternalFacts {
    pub(crate) resolved: Resolved,
    pub(crate) own_certificate: Option<Result<WallMs, String>>,
    pub(crate) now: WallMs,
}

impl Default for ExternalFacts {
    fn default() -> ExternalFacts {
        let all = ["192.0.2.1", "192.0.2.2", "192.0.2.3"].map(|at| at.parse().unwrap());
        ExternalFacts { resolved: Ok(all.into()), own_certificate: None, now: WallMs(TODAY) }
    }
}

/// Returns the ingress facts of a node that is in sync with the state.
pub(crate) fn ingress(state: &State, host: &str) -> IngressFacts {
    let routes = routes_of_host(state, host);
    let targets = routes.iter().filter_map(|(spec, route)| {
        let service = &route.target.as_ref()?.service;
        let ready = state.instances.values().filter(|one| {
            one.deployment == spec.name && one.service == *service && one.status.state.is_ready()
        });
        Some((format!("{}/{service}", spec.name), ready.count()))
    });
    IngressFacts {
        http: ["0.0.0.0:80".to_owned()].into(),
        https: ["0.0.0.0:443".to_owned()].into(),
        has_certificate: state.certificates.get(host).is_some_and(|known| known.issued.is_some())
            || routes.first().is_some_and(|(spec, _)| {
                serving_wildcard(&Wildcards::of(state), state, host, &spec.name).is_some()
            })
            || routes.iter().any(|(_, route)| matches!(route.tls, TlsMode::Own(_))),
        upstreams: targets.collect(),
        orders: Some(true),
        ..IngressFacts::default()
    }
}

impl World {
    /// Runs an ingress command. Returns false if `words` is not one.
    pub(crate) fn run_ingress_command(&mut self, words: &[&str]) -> bool {
        match words {
            // route web.shop shop/web [auto|dns|off|own] [shared with …]
            ["route", domain, to, options @ ..] => self.route(domain, to, options),
            ["publish", port] => self.publish(port.parse().unwrap()),
            ["resolves", "nothing", why @ ..] => self.ingress.resolved = Err(why.join(" ")),
            ["resolves", all @ ..] => {
                self.ingress.resolved = Ok(all.iter().map(|at| at.parse().unwrap()).collect());
            }
            ["own", "until", days] => {
                let end = WallMs(TODAY + days.parse::<u64>().unwrap() * DAY);
                self.ingress.own_certificate = Some(Ok(end));
            }
            ["own", "broken"] => {
                self.ingress.own_certificate = Some(Err("it has no certificate".to_owned()));
            }
            ["order", domain, kind, step] => self.order(domain, kind, step),
            ["ordered", domain] => drop(self.state.acme_orders.remove(*domain)),
            ["issued", domain, "from", begin, "to", end] => self.issue(domain, begin, end),
            ["failed", domain, class, times, why @ ..] => {
                let failure = CertificateFailure {
                    stage: "validating".to_owned(),
                    class: (*class).into(),
                    detail: why.join(" "),
                    attempts: times.parse().unwrap(),
                    since: WallMs(TODAY - DAY),
                    retry_at: WallMs(TODAY + 1_800_000),
                };
                self.certificate(domain, |known| known.failure = Some(failure));
            }
            ["held", hours] => self.hold(hours.parse().unwrap()),
            ["clock", minutes] => {
                let late = minutes.parse::<u64>().unwrap() * 60_000;
                let authority = WallMs(TODAY + late);
                let suspicion = CaClockSkew { authority, cluster: WallMs(TODAY) };
                self.standing(|standing| standing.clock = Some(suspicion));
            }
            ["begun", orders] => {
                let begun = vec![WallMs(TODAY - 600_000); orders.parse().unwrap()];
                self.standing(|standing| standing.orders = begun);
            }
            ["no", "account", why @ ..] => {
                let failure = AccountFailure {
                    detail: why.join(" "),
                    attempts: 2,
                    since: WallMs(TODAY - DAY),
                    retry_at: WallMs(TODAY + 900_000),
                };
                self.standing(|standing| standing.failure = Some(failure));
            }
            ["fine"] => {
                self.state.acme_accounts.clear();
                self.state.acme_directories.clear();
            }
            _ => return false,
        }
        true
    }

    /// Gives the ports of all services this host port.
    fn publish(&mut self, published: u16) {
        for (key, mut revision) in self.state.revisions.clone() {
            let spec = Arc::make_mut(&mut Arc::make_mut(&mut revision).spec);
            for port in spec.services.values_mut().flat_map(|service| &mut service.ports) {
                port.published = Some(published);
            }
            self.state.revisions.insert(key, revision);
        }
    }

    /// Stores a certificate. `begin` and `end` are days relative to today.
    fn issue(&mut self, domain: &str, begin: &str, end: &str) {
        let day = |text: &str| {
            WallMs(TODAY.wrapping_add_signed(text.parse::<i64>().unwrap() * DAY as i64))
        };
        let (not_before, not_after) = (day(begin), day(end));
        self.certificate(domain, |known| {
            known.issued = Some(IssuedCertificate {
                chain: "chain".to_owned(),
                key: SecretText::new("key"),
                not_before,
                not_after,
                issued_at: not_before,
                environment: CaKind::Production,
                directory: DIRECTORY.to_owned(),
            });
        });
    }

    fn hold(&mut self, hours: u64) {
        let account = AcmeAccount {
            key_change: None,
            directory: DIRECTORY.to_owned(),
            contact: String::new(),
            url: "https://ca.test/acct/1".to_owned(),
            credentials: SecretText::new("key"),
            held_until: Some(WallMs(TODAY + hours * 3_600_000)),
            term: 1,
        };
        let key = (account.directory.clone(), account.contact.clone());
        self.state.acme_accounts.insert(key, Arc::new(account));
    }

    /// Adds a route without validation, because some golden files cover states that validation
    /// rejects.
    fn route(&mut self, domain: &str, to: &str, options: &[&str]) {
        let (domain, path) = match domain.split_once('/') {
            Some((domain, path)) => (domain, format!("/{path}")),
            None => (domain, String::new()),
        };
        let (deployment, service) = to.split_once('/').unwrap();
        let deployment = DeploymentName::from(deployment);
        let target = RouteTarget {
            service: ServiceName::from(service),
            port: 8080,
            protocol: UpstreamProtocol::Http,
            verify: false,
        };
        let tls = match options.first() {
            Some(&"off") => TlsMode::Off,
            Some(&"own") => TlsMode::Own("door".to_owned()),
            _ => TlsMode::Auto,
        };
        let shared = options.iter().skip_while(|word| **word != "with").skip(1);
        let mut route = RouteSpec {
            domain: domain.to_owned(),
            path,
            target: Some(target),
            tls,
            challenge: match options.first() {
                Some(&"dns") => Challenge::Dns("zone".to_owned()),
                _ => Challenge::Http,
            },
            shared_with: shared.map(|name| DeploymentName::from(*name)).collect::<BTreeSet<_>>(),
            options: Default::default(),
        };
        if let ["off", "asks", deployment, service] = options {
            let auth = jaco_fixtures::forward_auth(deployment, service);
            route.options.forward_auth = Some(Box::new(auth));
        }
        if let ["off", "maintenance", allow @ ..] = options {
            let allow = allow.iter().map(|network| network.parse().unwrap()).collect();
            let page = Maintenance { status: 503, retry_after: Millis::secs(5), body: None, allow };
            route.options.maintenance = Some(page);
        }
        let Deployment { name, revision, .. } = self.state.deployments[&deployment].as_ref();
        let key = (name.clone(), *revision);
        let mut record = RevisionRecord::clone(&self.state.revisions[&key]);
        let mut spec = (*record.spec).clone();
        spec.routes.push(route);
        record.spec = Arc::new(spec);
        self.state.revisions.insert(key, Arc::new(record));
    }

    fn order(&mut self, domain: &str, kind: &str, step: &str) {
        let kind = if kind == "staging" { CaKind::Staging } else { CaKind::Production };
        let state = match step {
            "ordering" => OrderState::Ordering,
            "challenge_ready" => OrderState::ChallengeReady,
            "validating" => OrderState::Validating,
            _ => OrderState::Finalizing { key: SecretText::new("key") },
        };
        let order = AcmeOrder {
            domain: domain.to_owned(),
            directory: DIRECTORY.to_owned(),
            contact: String::new(),
            kind,
            challenge: Challenge::Http,
            replaces: None,
            counted: true,
            state,
            url: None,
            challenge_url: None,
            token: None,
            not_before: None,
            attempt: 1,
            started_at: WallMs(TODAY),
            term: 1,
        };
        self.state.acme_orders.insert(domain.to_owned(), Arc::new(order));
    }

    /// Changes the state of the ACME directory.
    fn standing(&mut self, change: impl FnOnce(&mut AcmeDirectoryState)) {
        let key = (DIRECTORY.to_owned(), String::new());
        let known = self.state.acme_directories.get(&key);
        let mut standing = known.map_or_else(
            || AcmeDirectoryState {
                directory: DIRECTORY.to_owned(),
                ..AcmeDirectoryState::default()
            },
            |known| known.as_ref().clone(),
        );
        change(&mut standing);
        self.state.acme_directories.insert(key, Arc::new(standing));
    }

    fn certificate(&mut self, domain: &str, change: impl FnOnce(&mut Certificate)) {
        let known = self.state.certificates.get(domain);
        let mut known = known.map_or_else(
            || Certificate { domain: domain.to_owned(), ..Certificate::default() },
            |known| known.as_ref().clone(),
        );
        change(&mut known);
        self.state.certificates.insert(domain.to_owned(), Arc::new(known));
    }
}
