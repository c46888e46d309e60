//! The queries over the [`State`](jaco_state::State) that actors decide by.
//!
//! The state machine cannot call them, so an edit needs no feature level. Nodes of two versions may
//! still act on different answers during an upgrade. What only explains the state belongs in
//! `jaco-reports`, on which fewer crates depend.
//!
//! Tested also by `tests/state` of `jaco-state`, and by the scripts of the callers.

#![forbid(unsafe_code)]

mod access;
mod cluster;
mod data;
mod deploy;
mod follow;
mod jobs;
mod traffic;

pub use access::readable::{check_run_output, own_content};
pub use cluster::broken_paths::{avoided_nodes, broken_paths, ends_to_avoid, has_better_leader};
pub use cluster::drain::{drain_blocker, obstacle_to_move, work_on};
pub use cluster::fitness::{forwarding_targets, is_container_address, is_delayed_by_node};
pub use cluster::log_driver::{prefers_host_log_driver, uses_host_log_driver};
pub use cluster::quorum::{quorum_lost, reaches_majority};
pub use cluster::recovery::{
    audited, content_names, content_users, due_cluster_backup, timetable, user_commands_after,
};
pub use cluster::secrets::{
    cluster_channels, cluster_providers, dns_choices, exposed_accounts, is_data_key_exposed,
};
pub use data::backup_turn::{backup_turn_since, may_begin_backup};
pub use data::backups::{
    accepted_backup, is_requested, lacks_backup_container, next_backup_step, schedule_in_effect,
    take_over_commands,
};
pub use data::claim::{Access, Claim, Overlap};
pub use data::copies::{nodes_with_data, replaced_set, repositories_of};
pub use data::directories::{DirectoryHolder, directory_holders};
pub use data::foreign_paths::{ForeignPath, PathOwner, directory_targets, foreign_paths};
pub use data::local_backups::{is_local_backup_read, needed_local_backups};
pub use data::missing_volume::{expects_data, missing_volume_fault, missing_volume_fault_of};
pub use data::standby::{
    awaited_promotion, is_group_rolling_out, is_standby_suspended, may_refresh,
};
pub use data::takeover::{
    DETECTION_AND_START, takeover_estimate, takeover_wait, wait_for_old_files, wait_for_writers,
};
pub use data::unprotected::{GapCause, Protection, Unprotected, unprotected_data};
pub use data::volatile::{Volatile, volatile_data};
pub use data::writers::{SHARE_LABEL, Writer};
pub use deploy::blockers::{
    check_move_unblocked, placement_blocker, rolled_out_before, run_blocker,
};
pub use deploy::content::{content_of_every_node, earlier_versions, live_content};
pub use deploy::given_up::{given_up_instances, was_given_up};
pub use deploy::same_program::is_update_of_same_program;
pub use deploy::services::{namespace_owner, scale_overrides, stopped_services, task_of};
pub use deploy::serving::{
    asks_to_survive, interrupted_services, is_serving, lasting_services, rescheduling_delay,
};
pub use follow::updates::{follow_secrets, is_backing_up_for, rolled_back_digests};
pub use jobs::progress::{has_only_global_replicas, last_job_success};
pub use traffic::acme::{deployment_dns_provider, next_preflight_at, serving_wildcard};
pub use traffic::acme_rate_limit::{LimitScope, domain_held_until};
pub use traffic::connection_delays::ConnectionDelays;
pub use traffic::entry::{
    EntryWait, entry_address, entry_address_status, entry_wait, obstacle_to_entry_move,
    own_entry_addresses, wanted_entry_records,
};
pub use traffic::entry_candidates::{EntryObstacle, entry_candidates, entry_obstacle, exclusion};
pub use traffic::entry_hosts::check_entry_hosts;
pub use traffic::entry_plan::{
    EntryPlan, awaits_entry_reports, entry_returns_at, non_voter_of_two, plan_entry,
};
pub use traffic::freed_ports::freed_ports;
pub use traffic::maintenance::{maintenance_notice, maintenance_warnings};
pub use traffic::planned_stops::{
    HOLDING_MAX, affected_services, awaited_services, delays_connections,
    instance_awaiting_requests, is_away, services_to_quiesce, takes_requests,
};
pub use traffic::preference::{Preference, preference_of};
pub use traffic::reachability::{ReachProbe, reach_proof};
pub use traffic::rollback_access::{kept_access_warnings, rollback_guard_warnings};
pub use traffic::route_changes::{
    ask_to_drop_guards, check_guards_kept, closed_routes, guard_warnings, route_changes,
};
pub use traffic::route_ports::{
    closed_route_fault, has_sidecar, inherited_route_ports, judged_ports, listens_elsewhere,
    lost_route_ports, may_listen_later, routed_ports, unreachable_by_routes,
};
pub use traffic::slot_address::{LocalAddresses, addresses_by_scope, is_reachable, slot_targets};
pub use traffic::ticket_secret::{TicketSecret, ticket_secret};
