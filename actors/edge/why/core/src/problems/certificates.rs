//! The problems `certificate_missing` and `certificate_expiring`.

use super::{Search, conclude};
use crate::cert;
use crate::chain::Link;
use jaco_model::entity::RevisionRecord;
use jaco_model::pem_bundle::PemBundle;
use jaco_model::spec::TlsMode;
use jaco_model::view::ProblemKind;
use jaco_model::{DeploymentName, Millis, Revision, WallMs, level};
use jaco_queries::serving_wildcard;
use jaco_reports::{certificates, serving_or_pending_wildcard};
use jaco_state::{State, Wildcards, acme_domains, routed_specs};
use jaco_views::WhyView;
use std::sync::Arc;

/// The time that a new domain has for its first certificate. It covers the spread of a new DNS
/// record, and a few failed attempts.
const FIRST_CERTIFICATE_WAIT: Millis = Millis::secs(600);

impl Search<'_> {
    pub(super) fn missing_certificates(&mut self) {
        let state = self.cx.state;
        let now = self.cx.observed.now;
        if state.feature_level() < level::MISSING_CERTIFICATES {
            return;
        }
        let wildcards = Wildcards::of(state);
        for (domain, claim) in &acme_domains(state) {
            let owner = &claim.owner;
            let is_issued = state.certificates.get(domain).is_some_and(|own| own.issued.is_some());
            // A wildcard that a domain waits for has the problem itself.
            if is_issued
                || serving_or_pending_wildcard(&wildcards, state, domain, owner, now).is_some()
            {
                continue;
            }
            let since = waiting_since(state, domain, owner);
            if since.is_some_and(|since| since.after(FIRST_CERTIFICATE_WAIT) <= now) {
                let link = cert::missing_link(self.cx, domain);
                let view = conclude(&format!("{domain} has no certificate: "), link);
                self.certificate(ProblemKind::CertificateMissing, domain, owner, view);
            }
        }
    }

    pub(super) fn automatic_certificates(&mut self) {
        let state = self.cx.state;
        let now = self.cx.observed.now;
        let mut rows = certificates(state);
        rows.retain(|row| row.alarm(now).is_some());
        if rows.is_empty() {
            return;
        }
        let wanted = acme_domains(state);
        let wildcards = Wildcards::of(state);
        for row in &rows {
            let Some(owner) = wanted.get(&row.domain).map(|claim| &claim.owner) else { continue };
            if serving_wildcard(&wildcards, state, &row.domain, owner).is_none() {
                self.expiring_certificate(&row.domain, owner, cert::issued_link(row, now));
            }
        }
    }

    pub(super) fn custom_certificates(&mut self) {
        let now = self.cx.observed.now;
        for spec in routed_specs(self.cx.state) {
            for route in &spec.routes {
                let TlsMode::Own(secret) = &route.tls else { continue };
                let bundle = spec.secrets.get(secret).map(|pem| PemBundle::read(pem.reveal()));
                let Some(Ok(PemBundle { leaf, .. })) = bundle else { continue };
                // A short-lived certificate is always within 30 days of its end.
                let life = leaf.not_after.0.saturating_sub(leaf.not_before.0);
                let link = cert::custom_expiry_link(secret, leaf.not_after, now);
                if link.is_err() && leaf.not_after.0.saturating_sub(now.0) <= life / 3 {
                    self.expiring_certificate(&route.domain, &spec.name, link);
                }
            }
        }
    }

    fn expiring_certificate(&mut self, domain: &str, owner: &DeploymentName, link: Link) {
        let view = conclude(&format!("the certificate of {domain} must be renewed: "), link);
        self.certificate(ProblemKind::CertificateExpiring, domain, owner, view);
    }

    fn certificate(
        &mut self,
        kind: ProblemKind,
        domain: &str,
        owner: &DeploymentName,
        view: WhyView,
    ) {
        // The dashboard's domain belongs to no deployment.
        let owner = Some(owner).filter(|name| self.cx.state.deployments.contains_key(*name));
        let quote = if domain.contains('*') { "'" } else { "" };
        self.add(kind, (domain, owner), &format!("cert {quote}{domain}{quote}"), view);
    }
}

/// Returns the time from which the domain is known to have waited. Its first failure is not enough,
/// because none is recorded while no order can start, and the revisions are not, because few are kept.
fn waiting_since(state: &State, domain: &str, owner: &DeploymentName) -> Option<WallMs> {
    let failure = state.certificates.get(domain).and_then(|own| own.failure.as_ref());
    let has_domain = |record: &&Arc<RevisionRecord>| {
        record.spec.routes.iter().any(|route| route.domain == domain && route.tls == TlsMode::Auto)
    };
    let newest = state.current(owner).map_or(0, |record| record.number.0);
    let records = (1..=newest).rev().map_while(|number| state.revision(owner, Revision(number)));
    let routed_since = records.take_while(has_domain).last().map(|record| record.applied_at);
    failure.map(|failure| failure.since).into_iter().chain(routed_since).min()
}
