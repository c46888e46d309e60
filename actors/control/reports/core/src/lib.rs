//! The reports that explain the [`State`](jaco_state::State) to users: statuses, problems, warnings
//! and the goals of waits.
//!
//! Neither the state machine nor the scheduler nor the runtime can call them, so an edit needs no
//! feature level and rebuilds little.
//!
//! Tested also by `tests/state` of `jaco-state`, and by the scripts of the callers.

#![forbid(unsafe_code)]

mod cluster;
mod data;
mod deploy;
mod jobs;
mod traffic;

pub use cluster::nodes::{describe_work, is_drained, with_defects, without_leader};
pub use cluster::status::{
    cluster_backup_status, is_rekeying, next_cluster_backup, settings_with_credentials,
    shown_settings, unconfirmed_nodes,
};
pub use data::notices::{
    backup_overdue_at, next_backup, renamed_group_warnings, standby_overdue_at, undo_command,
};
pub use data::standby_hindrance::{StandbyHindrance, standby_hindrance};
pub use data::sync_hindrance::{SyncHindrance, sync_hindrance};
pub use deploy::converged::is_converged;
pub use deploy::deleted::{deletion_obstacle, is_deleted, nodes_to_clear};
pub use deploy::goal::Goal;
pub use deploy::replicas::{explain_stop, last_failure, misplaced_replicas};
pub use jobs::job_notices::{
    rollback_route_warnings, rollback_warnings, unawaited_notices, waiver_of,
};
pub use jobs::schedules::{last_run, schedule_failure, schedule_problem, shown_run};
pub use traffic::certificate_status::{
    CertificateAlarm, CertificateStatus, custom_certificate_alarm,
};
pub use traffic::certificates::{
    CertificateErrorClass, CertificateRow, certificate, certificates, serving_or_pending_wildcard,
};
pub use traffic::closed_ports::{awaited_route_port, awaits_route_rollout, route_port_warnings};
pub use traffic::entry_problem::{
    entry_interface, entry_obstacles, entry_problem, entry_warning, is_entry_settled,
};
pub use traffic::forward_auth::lacks_auth_service;
