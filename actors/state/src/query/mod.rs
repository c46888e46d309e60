//! Read-only queries over the state.

mod acme;
mod acme_budget;
mod acme_rate_limit;
mod address;
mod assessment;
mod backup_times;
mod backup_turn;
mod certificate_status;
mod converged;
mod data_group;
mod data_operation;
mod data_parts;
mod data_users;
mod dependency;
mod deployment_status;
mod eligible;
mod feature_level;
mod file_time;
mod finished;
mod forward_auth;
mod freed_ports;
mod goal;
mod instances;
mod job;
mod job_notices;
mod lease;
mod lost_data;
mod missing_volume;
mod preference;
mod quorum;
mod reach;
mod reachability;
mod recovery;
mod repositories;
mod resource;
mod restored_start;
mod route;
mod route_changes;
mod runs;
mod schedules;
mod slot_address;
mod stopped;
mod template;
mod ticket_secret;
mod visible;
mod volume_copy;
mod wildcard;
mod written_file;

pub use acme::{
    CertificateRow, DesiredCertificate, acme_domains, certificate, certificates,
    deployment_dns_provider, last_apply_at, needs_acme_sweep, next_preflight_at, token_expires_at,
};
pub(crate) use acme::{is_token_expired, wants_certificate};
pub use acme_budget::{AcmeBudget, acme_budget, budget_warnings, order_allowed_at};
pub(crate) use acme_budget::{CERTIFICATES_WINDOW, ORDERS_WINDOW};
pub use acme_rate_limit::LimitScope;
pub(crate) use address::IDLE_KEPT;
pub use assessment::{Assessment, Verdict, assess, assess_instance};
pub(crate) use backup_times::retry_at;
pub use certificate_status::{CertificateAlarm, CertificateStatus, custom_certificate_alarm};
pub use converged::is_converged;
pub use data_group::DataGroup;
pub use data_operation::{OUTPUT_DETAIL, RestoreHold};
pub(crate) use data_operation::{command_for, kind_of, restore_of};
pub use data_parts::{PartSource, linked_services};
pub(crate) use data_parts::{mounted_by, parts_of, reaches, replica_in, task_of};
pub use dependency::dependency_met;
pub use deployment_status::{
    DeploymentStatus, DeploymentStatusSummary, ServiceCount, deployment_status, last_failure,
};
pub use eligible::{eligible_nodes, misplaced_replicas, wanted_count};
pub use goal::Goal;
pub use instances::{host_of, is_up_to_date, shown_instance, shown_state, target_hash};
pub use lost_data::LostData;
pub use missing_volume::missing_volume_fault;
pub use preference::Preference;
pub use reach::{ReachItem, beyond_reach};
pub use reachability::{ReachProbe, reach_proof};
pub use route::{DeploymentRoute, domain_owner, route_of_path, routed_specs, routes_of_host};
pub use route_changes::route_changes;
pub use slot_address::LocalAddresses;
pub use stopped::stopped_fault;
pub use ticket_secret::{TicketSecret, ticket_secret};
pub use volume_copy::FREE_COPY_DETAIL;
pub use wildcard::{Wildcard, Wildcards};
pub(crate) use written_file::mounts_file;
