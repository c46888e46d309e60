//! The replicated state machine: [`apply`] executes a command on the [`State`] and returns events.
//!
//! Callers read through public fields and queries, and write only by applying commands. The maps
//! are persistent data structures, so a clone is cheap. Readers, the scheduler and the snapshot
//! writer each hold a consistent view while further commands are applied.
//!
//! A change of behaviour in this crate needs a feature level, except in `lookups` and `invariants`.
//! The other queries are in `jaco-queries` and `jaco-reports`, which the state machine cannot call.
//! The rules of the levels that only a stored log still has are in `apply/replay`.
//!
//! Tested by `tests/state`, which also runs the scripts in `testdata`.

#![forbid(unsafe_code)]

mod state;

mod deleted_deployment;
mod entities;
mod free_blocks;
mod log_erasure;
mod record;
mod state_hash;
mod store;

mod apply;
mod injected_bugs;
mod invariants;
mod lookups;
mod rules;
mod snapshot;

pub use apply::deploy::spec_hash::spec_hash;
pub use apply::{Applied, apply, apply_members, preview_floor, require_scope};
pub use deleted_deployment::DeletedDeployment;
pub use free_blocks::FreeBlocks;
pub use injected_bugs::{InjectedBug, inject_bug, is_injected};
pub use invariants::Violation;
pub use log_erasure::{LogErasure, StatePosition};
pub use lookups::acme_budget::{AcmeBudget, acme_budget, budget_warnings};
pub use lookups::indexes::last_apply_at;
pub use record::{AuditLine, Counter, RequestRecord};
pub use rules::access::privilege::Candidate;
pub use rules::access::reach::{ReachItem, beyond_reach};
pub use rules::cluster::cluster_backup::BackupSettings;
pub use rules::cluster::secret_settings::AcmeSettings;
pub use rules::cluster::work::{
    Work, WorkEntity, containerless_work, disruption_of, operation_work,
};
pub use rules::data::anonymous_data::UnusedAnonymous;
pub use rules::data::auto_promotion::AutoObstacle;
pub use rules::data::backup_times::backup_retry_at;
pub use rules::data::data_group::DataGroup;
pub use rules::data::data_lease::NoLease;
pub use rules::data::data_operation::{RestoreLock, arguments_for, command_for};
pub use rules::data::inventory::MountedData;
pub use rules::data::local_data::LocalData;
pub use rules::data::location::{self, LostData};
pub use rules::data::moves::MoveWait;
pub use rules::data::ownership;
pub use rules::data::retired_copies::RetiredSet;
pub use rules::data::switch_obstacles::Obstacle;
pub use rules::data::sync::NoSync;
pub use rules::deploy::assessment::{
    Assessment, Verdict, assess, assess_instance, with_node_reasons,
};
pub use rules::deploy::converged::is_left_over;
pub use rules::deploy::crashes::RecentCrashes;
pub use rules::deploy::deleted::being_deleted;
pub use rules::deploy::dependency::dependency_met;
pub use rules::deploy::deployment_status::{
    DeploymentStatus, DeploymentStatusSummary, ServiceCount, count, deployment_status,
};
pub use rules::deploy::eligible::{eligible_nodes, wanted_count};
pub use rules::deploy::instances::{
    down_node_of, host_of, is_up_to_date, shown_instance, shown_state, target_hash,
};
pub use rules::deploy::retirement::why_retired;
pub use rules::deploy::stopped::stopped_fault;
pub use rules::deploy::way_back::{ReturningGroup, ReturningPart, WayBack};
pub use rules::follow::conditions::check_follow_rights;
pub use rules::follow::image_follow::FollowedImage;
pub use rules::follow::update_backups::UpdateBackups;
pub use rules::jobs::repeated_jobs::JobSlot;
pub use rules::traffic::acme::{
    DesiredCertificate, acme_domains, needs_acme_sweep, token_expires_at,
};
pub use rules::traffic::acme_budget::order_allowed_at;
pub use rules::traffic::address::all_host_addresses;
pub use rules::traffic::entry_settings::{entry_address_taken_by, unusable_entry_address};
pub use rules::traffic::route::{
    DeploymentRoute, domain_owner, route_for, route_of_path, routed_specs, routes_of_host,
    select_by_host,
};
pub use rules::traffic::wildcard::{Wildcard, Wildcards};
pub use snapshot::{Section, SnapshotError};
pub use state::{ServiceKey, State};
