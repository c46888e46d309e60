//! The dashboard's domain, as the only route of a built-in deployment spec.
//!
//! The spec follows from the cluster's settings and is never stored. Queries over routes return it
//! like any other, so its domain gets a certificate, renewals and diagnoses in the usual way.

use crate::{State, routed_specs};
use jaco_model::entity::ClusterMeta;
use jaco_model::name::is_hostname;
use jaco_model::spec::{
    Challenge, DeploymentSpec, RouteOptions, RouteSpec, RouteTarget, TlsMode, UpstreamProtocol,
};
use jaco_model::{ErrorCode, Fault, Millis};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const SETTING: &str = ClusterMeta::DASHBOARD_DOMAIN;
const HSTS_SECONDS: u64 = 30 * 86_400;
/// The largest body is the position in the log of each replica.
const BODY_BYTES_MAX: u64 = 1024 * 1024;

impl State {
    /// Returns the built-in spec while the dashboard has a domain. The port of its route is 0,
    /// because each node chooses its own.
    pub fn dashboard(&self) -> Option<&DeploymentSpec> {
        self.dashboard.as_deref()
    }

    /// Returns the domain under which the ingress serves the dashboard.
    pub fn dashboard_domain(&self) -> Option<&str> {
        Some(&self.dashboard()?.routes.first()?.domain)
    }
}

/// Returns the built-in spec for the cluster's settings.
pub(crate) fn spec_of(settings: &BTreeMap<String, String>) -> Option<Arc<DeploymentSpec>> {
    // A token must never travel over plain HTTP.
    let mut options = RouteOptions { tls_pending_refuse: true, ..RouteOptions::default() };
    (options.hsts, options.body_limit) = (Some(HSTS_SECONDS), Some(BODY_BYTES_MAX));
    // A followed log can be silent for any time.
    options.timeouts.read = Millis(0);
    options.timeouts.stream_idle = Millis(0);
    let route = RouteSpec {
        domain: served_domain(settings)?.to_owned(),
        path: String::new(),
        target: Some(RouteTarget {
            service: DeploymentSpec::DASHBOARD.1.into(),
            port: 0,
            protocol: UpstreamProtocol::Http,
            verify: false,
        }),
        tls: TlsMode::Auto,
        challenge: Challenge::Http,
        shared_with: BTreeSet::new(),
        options,
    };
    Some(Arc::new(DeploymentSpec {
        name: DeploymentSpec::DASHBOARD.0.into(),
        services: BTreeMap::new().into(),
        networks: BTreeMap::new(),
        volumes: BTreeMap::new(),
        history: None,
        routes: [route].into(),
        acme_email: None,
        project_data: None,
        without_local_backup: BTreeSet::new(),
        acme_dns: BTreeMap::new(),
        secrets: BTreeMap::new(),
        disabled: BTreeMap::new(),
    }))
}

/// Ignores `dashboard.enabled`. A released name could fall to a deployment, which would then
/// receive the cookies of all users.
fn served_domain(settings: &BTreeMap<String, String>) -> Option<&str> {
    settings.get(SETTING).map(String::as_str).filter(|domain| !domain.is_empty())
}

/// Rejects new settings whose domain is no hostname, or is routed by a deployment.
pub(crate) fn check_settings(
    state: &State,
    settings: &BTreeMap<String, String>,
) -> Result<(), Fault> {
    if let Some(domain) =
        settings.get(SETTING).filter(|domain| !domain.is_empty() && !is_hostname(domain))
    {
        let message = format!(
            "{SETTING}: \"{domain}\" is not a hostname such as jaco.example.com; write it in \
             lower-case ASCII, without scheme, port, path or wildcard"
        );
        let fault = Fault::new(ErrorCode::ValidationFailed, message);
        return Err(fault.with("field", SETTING).with("reason", "format"));
    }
    let Some(domain) = served_domain(settings) else { return Ok(()) };
    let is_owner = |spec: &&DeploymentSpec| !spec.is_dashboard() && routes(spec, domain);
    let Some(DeploymentSpec { name, .. }) = routed_specs(state).find(is_owner) else {
        return Ok(());
    };
    let message = format!("{SETTING}: {domain} belongs to deployment \"{name}\"");
    let hint = format!("set another {SETTING}, or remove the route from {name} first");
    let fault = Fault::new(ErrorCode::HostClaimed, message);
    Err(fault.with_domain(domain).with_owner(name).with("hint", hint))
}

/// Rejects a deployment that routes the dashboard's domain.
pub(crate) fn check_routes(state: &State, spec: &DeploymentSpec) -> Result<(), Fault> {
    let Some(domain) = state.dashboard_domain().filter(|domain| routes(spec, domain)) else {
        return Ok(());
    };
    let hint = format!("use another domain, or free this one with `jaco cluster set {SETTING}-`");
    let fault = Fault::new(ErrorCode::HostClaimed, format!("{domain} belongs to the dashboard"));
    Err(fault.with_domain(domain).with("hint", hint))
}

fn routes(spec: &DeploymentSpec, domain: &str) -> bool {
    spec.routes.iter().any(|route| route.domain == domain)
}
