//! The replicated state machine: [`apply`] executes a command on the [`State`] and returns events.
//!
//! Callers read through public fields and queries, and write only by applying commands. The maps
//! are persistent data structures, so a clone is cheap. Readers, the scheduler and the snapshot
//! writer each hold a consistent view while further commands are applied.
//!
//! Tested by `tests/state`, which also runs the scripts in `testdata`.

#![forbid(unsafe_code)]

mod state;

mod entities;
mod free_blocks;
mod record;
mod state_hash;
mod store;

mod apply;
mod injected_bugs;
mod invariants;
mod rules;
mod snapshot;

pub use apply::deploy::spec_hash::spec_hash;
pub use apply::{Applied, apply, apply_members, require_scope};
pub use free_blocks::FreeBlocks;
pub use injected_bugs::{InjectedBug, inject_bug};
pub use invariants::Violation;
pub use record::{AuditLine, Counter, RequestRecord};
pub use rules::access::privilege::Candidate;
pub use rules::access::reach::{ReachItem, beyond_reach};
pub use rules::cluster::cluster_backup::BackupSettings;
pub use rules::cluster::secret_settings::AcmeSettings;
pub use rules::cluster::work::{Work, WorkEntity, disruption_of};
pub use rules::data::auto_promotion::AutoObstacle;
pub use rules::data::data_group::DataGroup;
pub use rules::data::data_lease::NoLease;
pub use rules::data::data_operation::RestoreLock;
pub use rules::data::foreign_paths::{ForeignPath, PathOwner};
pub use rules::data::location::{self, LostData};
pub use rules::data::missing_volume::missing_volume_fault;
pub use rules::data::moves::MoveWait;
pub use rules::data::ownership;
pub use rules::data::retired_copies::RetiredSet;
pub use rules::data::standby_hindrance::StandbyHindrance;
pub use rules::data::switch_obstacles::Obstacle;
pub use rules::deploy::assessment::{Assessment, Verdict, assess, assess_instance};
pub use rules::deploy::converged::is_converged;
pub use rules::deploy::deleted::being_deleted;
pub use rules::deploy::dependency::dependency_met;
pub use rules::deploy::deployment_status::{
    DeploymentStatus, DeploymentStatusSummary, ServiceCount, deployment_status, last_failure,
};
pub use rules::deploy::eligible::{eligible_nodes, misplaced_replicas, wanted_count};
pub use rules::deploy::goal::Goal;
pub use rules::deploy::instances::{
    host_of, is_up_to_date, shown_instance, shown_state, target_hash,
};
pub use rules::deploy::stopped::stopped_fault;
pub use rules::follow::conditions::check_follow_rights;
pub use rules::follow::image_follow::FollowedImage;
pub use rules::follow::update_backups::UpdateBackups;
pub use rules::traffic::acme::{
    CertificateRow, DesiredCertificate, acme_domains, certificate, certificates,
    deployment_dns_provider, last_apply_at, needs_acme_sweep, next_preflight_at, token_expires_at,
};
pub use rules::traffic::acme_budget::{AcmeBudget, acme_budget, budget_warnings, order_allowed_at};
pub use rules::traffic::acme_rate_limit::LimitScope;
pub use rules::traffic::certificate_status::{
    CertificateAlarm, CertificateStatus, custom_certificate_alarm,
};
pub use rules::traffic::entry::EntryWait;
pub use rules::traffic::entry_candidates::EntryObstacle;
pub use rules::traffic::entry_plan::EntryPlan;
pub use rules::traffic::preference::Preference;
pub use rules::traffic::reachability::{ReachProbe, reach_proof};
pub use rules::traffic::route::{
    DeploymentRoute, domain_owner, route_of_path, routed_specs, routes_of_host,
};
pub use rules::traffic::route_changes::{check_guards_kept, route_changes};
pub use rules::traffic::slot_address::LocalAddresses;
pub use rules::traffic::ticket_secret::{TicketSecret, ticket_secret};
pub use rules::traffic::wildcard::{Wildcard, Wildcards};
pub use snapshot::{Section, SnapshotError};
pub use state::{ServiceKey, State};
