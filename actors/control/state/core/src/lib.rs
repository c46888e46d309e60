//! The replicated state machine: [`apply`] executes a command on the [`State`] and returns events.
//!
//! Callers read through public fields and queries, and write only by applying commands. The maps
//! are persistent data structures, so a clone is cheap. Readers, the scheduler and the snapshot
//! writer each hold a consistent view while further commands are applied.
//!
//! Tested by `tests/state`, which also runs the scripts in `testdata`.

#![forbid(unsafe_code)]

mod state;

mod dashboard;
mod entities;
mod free_blocks;
mod record;
mod state_hash;
mod store;

mod apply;
mod injected_bugs;
mod invariants;
pub mod location;
pub mod ownership;
mod privilege;
mod query;
mod snapshot;

pub use apply::spec_hash::spec_hash;
pub use apply::{Applied, apply, apply_members, require_scope};
pub use free_blocks::FreeBlocks;
pub use injected_bugs::{InjectedBug, inject_bug};
pub use invariants::Violation;
pub use location::LostData;
pub use privilege::Candidate;
pub use query::{
    AcmeBudget, CertificateAlarm, CertificateRow, CertificateStatus, DeploymentRoute,
    DeploymentStatus, DeploymentStatusSummary, DesiredCertificate, LimitScope, LocalAddresses,
    ReachProbe, ServiceCount, TicketSecret, Wildcard, Wildcards, acme_budget, acme_domains,
    budget_warnings, certificate, certificates, custom_certificate_alarm, dependency_met,
    deployment_dns_provider, deployment_status, domain_owner, eligible_nodes, host_of,
    is_converged, is_up_to_date, last_apply_at, last_failure, misplaced_replicas, needs_acme_sweep,
    next_preflight_at, order_allowed_at, reach_proof, route_changes, route_of_path, routed_specs,
    routes_of_host, shown_instance, shown_state, target_hash, ticket_secret, token_expires_at,
    wanted_count,
};
pub use query::{AcmeSettings, BackupSettings};
pub use query::{Assessment, Goal, Verdict, assess, assess_instance};
pub use query::{AutoObstacle, DataGroup, MoveWait, Obstacle, RestoreLock};
pub use query::{EntryObstacle, EntryPlan, EntryWait};
pub use query::{FollowedImage, UpdateBackups};
pub use query::{ForeignPath, PathOwner, RetiredSet};
pub use query::{NoLease, Preference, missing_volume_fault, stopped_fault};
pub use query::{
    ReachItem, StandbyHindrance, beyond_reach, check_follow_rights, check_guards_kept,
};
pub use query::{Work, WorkEntity, being_deleted, disruption_of};
pub use record::{AuditLine, Counter, RequestRecord};
pub use snapshot::{Section, SnapshotError};
pub use state::{ServiceKey, State};
