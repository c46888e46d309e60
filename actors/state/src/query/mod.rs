//! Questions that the API, the command line and the scheduler ask of the state.

mod acme;
mod address;
mod budget;
mod certificate;
mod converged;
mod dependency;
mod eligible;
mod instances;
mod lease;
mod level;
mod rate_limit;
mod resource;
mod route;
mod slot_address;
mod status;
mod wildcard;

pub use acme::{
    AcmeWish, CertificateRow, acme_domains, certificate, certificates, is_acme_due, last_apply_at,
    next_name_check, own_provider, token_over_at,
};
pub(crate) use acme::{is_token_over, wants_certificate};
pub(crate) use address::IDLE_KEPT;
pub use budget::{AcmeBudget, acme_budget, budget_warnings, order_allowed_at};
pub(crate) use budget::{CERTIFICATES_WINDOW, ORDERS_WINDOW};
pub use certificate::{CertificateAlarm, CertificateStatus, own_certificate_alarm};
pub use converged::is_converged;
pub use dependency::dependency_met;
pub use eligible::{eligible_nodes, misplaced, wanted_count};
pub use instances::{
    host_of, is_up_to_date, shown_fault, shown_instance, shown_state, target_hash,
};
pub use rate_limit::LimitScope;
pub use route::{RouteOf, owner_of, route_of_path, routed_specs, routes_of_host};
pub use slot_address::Seats;
pub use status::{
    DeploymentStatus, ServiceCount, StatusOfDeployment, deployment_status, last_failure,
};
pub use wildcard::{Wildcard, Wildcards};
