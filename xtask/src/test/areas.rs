//! The table from which `--changed` chooses: the labs that guard each area of the code.
//!
//! An area names the few labs that would most likely notice a mistake in it, so that a change to
//! one or two areas is checked within half an hour. `--all` has the rest.

/// A part of the product with the labs that guard it.
#[derive(Debug)]
pub(super) struct Area {
    pub(super) name: &'static str,
    /// A file belongs to the area if its path contains one of these.
    pub(super) paths: &'static [&'static str],
    /// Each is a part of the name of one test.
    pub(super) labs: &'static [&'static str],
}

pub(super) static AREAS: [Area; 31] = [
    Area {
        name: "the Raft log",
        paths: &["actors/control/raft/", "proto/wire/", "proto/codec/"],
        labs: &[
            "a_power_cut_loses_nothing_that_was_acknowledged",
            "a_full_disk_stops_one_member_and_no_write",
            "kills_of_members_lose_and_double_no_write",
        ],
    },
    Area {
        name: "the state machine and the router",
        paths: &["actors/control/state/", "actors/wiring/"],
        labs: &["seeds::seeds_9_to_16_pass"],
    },
    Area {
        name: "cluster time",
        paths: &[
            "/cluster_time",
            "/apply/cluster/clock",
            "src/daemon/hub/clocks",
            "lib/kit/src/clock",
        ],
        labs: &["cluster_time_ignores_a_leaders_wrong_clock"],
    },
    Area {
        name: "membership",
        paths: &["actors/control/membership/", "actors/control/peers/", "actors/lib/pki/"],
        labs: &[
            "members_come_and_go_under_load",
            "rekeys_meet_lost_leaders_rescues_and_an_older_backup",
            "the_learner_of_a_cluster_of_release_0_9",
        ],
    },
    Area {
        name: "rekeys",
        paths: &["rekey", "actors/lib/pki/"],
        labs: &[
            "a_rekey_makes_a_stolen_host_worthless",
            "rekeys_meet_lost_leaders_rescues_and_an_older_backup",
        ],
    },
    Area {
        name: "the cluster's backup",
        paths: &["actors/node/cluster-backup/"],
        labs: &[
            "a_drill_leaves_production_unchanged",
            "alerts_and_backups_of_the_cluster_need_no_file_on_a_node",
        ],
    },
    Area {
        name: "the loss of a node",
        paths: &["actors/control/liveness/", "actors/control/scheduler/core/src/cluster/"],
        labs: &[
            "deployments_survive_node_loss_drains_and_address_changes",
            "three_hosts_and_then_five_are_maintained_without_a_failed_request",
            "replicas_and_the_lead_leave_a_broken_path",
        ],
    },
    Area {
        name: "rollouts",
        paths: &["actors/control/scheduler/core/src/deploy/", "actors/node/runtime/"],
        labs: &[
            "databases_workers_and_members_are_updated",
            "no_request_fails_while_everything_changes",
            "servers_return_and_one_shots_run_once",
        ],
    },
    Area {
        name: "jobs",
        paths: &["/src/jobs/", "actors/node/sessions/"],
        labs: &[
            "work_meets_each_disruption_as_the_table_says",
            "alembic_decides_the_rollout_and_runs_once",
        ],
    },
    Area {
        name: "images",
        paths: &["actors/node/images/", "src/cli/build/", "actors/edge/api/core/src/images"],
        labs: &[
            "every_node_gets_its_image",
            "a_database_keeps_its_image_when_its_tag_moves",
            "only_a_new_image_of_the_own_platform_replaces_a_container",
        ],
    },
    Area {
        name: "the mesh, its firewall and its names",
        paths: &[
            "actors/network/netmesh/",
            "actors/network/firewall/",
            "actors/network/dns/",
            "actors/lib/netlink/",
        ],
        labs: &[
            "isolation_holds_through_reboots_and_node_replacement",
            "names_are_right_through_deaths_and_partitions",
            "the_kernel_ends_a_delay_without_the_daemon",
            "networks_are_isolated_from_each_other",
            "a_site_over_a_vpn_as_the_manual_has_it",
        ],
    },
    Area {
        name: "the proxy and the entry",
        paths: &["actors/network/ingress/", "actors/network/proxy/", "actors/network/entry/"],
        labs: &[
            "a_hundred_thousand_requests_outlive_every_change",
            "release_0_9_is_upgraded_and_taken_back_without_a_cut_connection",
            "the_address_survives_the_loss_of_either_of_two_nodes",
        ],
    },
    Area {
        name: "request holds",
        paths: &["/request_hold", "/planned_stops", "/quiesce"],
        labs: &[
            "django_with_a_worker_fails_no_request_in_planned_work",
            "with_sync_a_lost_host_fails_only_the_requests_from_before_it_was_down",
        ],
    },
    Area {
        name: "the labels of other proxies",
        paths: &["/route_labels"],
        labs: &["requests_get_the_responses_of_traefik_or_are_refused"],
    },
    Area {
        name: "certificates",
        paths: &["actors/control/acme/", "actors/lib/dns-providers/"],
        labs: &[
            "a_private_ca_and_a_provider_work_without_a_restart_and_are_restored",
            "no_password_is_asked_for_before_the_first_certificate",
        ],
    },
    Area {
        name: "backups and restores",
        paths: &["backup", "restore", "src/agent/point", "src/agent/repository", "lib/targets/"],
        labs: &[
            "a_service_and_its_backups_survive_bad_days",
            "members_keep_their_commands_and_their_backups",
            "the_after_hook_follows_a_backup_whose_host_is_lost",
            "each_time_has_exactly_its_commits_on_18",
            "short_points_of_sqlite_under_load_are_whole",
            "the_problem_of_a_full_target_ends_once_it_has_room",
            "gitea_with_postgres_is_restored_whole",
        ],
    },
    Area {
        name: "local backups",
        paths: &["local_backup", "volumes/src/local", "volumes/core/src/local", "/backup/local"],
        labs: &[
            "etcd_on_three_hosts_elects_no_leader",
            "etcd_on_one_host_elects_no_leader",
            "a_volume_of_half_the_disk_is_left_out",
            "a_filling_disk_loses_local_backups",
            "release_0_9_keeps_its_old_retired_copies",
        ],
    },
    Area {
        name: "the undo of a deploy",
        paths: &["/new_code", "/deploy/way_back", "/undo"],
        labs: &[
            "moved_data_returns_from_the_backup_on_its_old_host",
            "an_undo_on_two_hosts_outlasts_killed_daemons",
            "an_undo_finds_a_build_after_prunes",
            "django_is_brought_back_with_its_data_on_two_of_three_hosts",
        ],
    },
    Area {
        name: "retired deployments",
        paths: &["/retired_deployment", "/retired_volumes", "/retired.rs", "/deploy/retirement"],
        labs: &[
            "a_host_that_was_down_during_a_deletion",
            "a_filling_disk_loses_local_backups",
            "wordpress_is_brought_back_on_one_host",
        ],
    },
    Area {
        name: "moves",
        paths: &["/move"],
        labs: &[
            "a_deployment_is_gathered_and_moves_as_a_whole",
            "a_move_survives_faults_while_finishing",
            "no_move_or_drain_waits_for_a_paused_rollout",
        ],
    },
    Area {
        name: "standbys",
        paths: &["standby", "/refresh", "/promot", "/fence"],
        labs: &[
            "a_standby_that_loses_its_power_while_it_applies_a_journal_is_whole",
            "a_primary_that_is_cut_off_is_replaced_and_keeps_its_writes",
            "a_standby_survives_a_primary_that_returns_empty_or_older",
        ],
    },
    Area {
        name: "PostgreSQL in sync",
        paths: &["/wal/", "/wal_receiver", "/sync", "proto/postgres/"],
        labs: &[
            "a_rebooted_standby_has_every_commit",
            "postgres_18_loses_its_power",
            "daemons_and_agents_restart_without_cutting_a_connection",
        ],
    },
    Area {
        name: "major versions of PostgreSQL",
        paths: &["actors/node/volumes/src/upgrade", "src/agent/catalog"],
        labs: &[
            "an_upgrade_carries_owners_rights_settings_and_libraries",
            "a_new_major_version_is_one_flag_and_has_a_way_back",
            "gitea_goes_from_13_to_18_and_back",
        ],
    },
    Area {
        name: "follows",
        paths: &["follow/", "actors/lib/git/"],
        labs: &[
            "a_commit_is_applied_once_whenever_the_leader_is_killed",
            "a_follow_retries_fails_or_is_blocked_by_the_cause",
            "a_moved_tag_is_rolled_out_after_a_backup",
        ],
    },
    Area {
        name: "problems, alerts and the dashboard",
        paths: &["actors/edge/why/", "actors/control/notify/", "actors/edge/dashboard/"],
        labs: &[
            "a_crash_loop_is_one_problem_through_a_replacement_and_a_restart",
            "a_lost_host_is_survived_as_promised_and_is_one_mail",
            "the_page_explains_a_failed_rollout_a_full_disk_and_a_lost_node",
        ],
    },
    Area {
        name: "the heartbeat and secret settings",
        paths: &["actors/control/notify/", "secret_settings"],
        labs: &[
            "the_heartbeat_follows_the_leader",
            "alerts_and_backups_of_the_cluster_need_no_file_on_a_node",
        ],
    },
    Area {
        name: "charts and traces",
        paths: &["/usage", "actors/edge/inspect/core/", "actors/lib/traces/"],
        labs: &["a_peak_outlasts_a_full_disk_a_restart_and_a_deploy", "a_change_is_one_trace"],
    },
    Area {
        name: "logs",
        paths: &["/kept_logs", "/json_log"],
        labs: &[
            "a_follower_gets_each_line_once",
            "kept_logs::full_disk::logs_go_on_after_a_full_disk",
        ],
    },
    Area {
        name: "the view of a disk",
        paths: &["/src/disk"],
        labs: &[
            "the_culprits_of_a_full_disk_are_named_and_freed",
            "the_disk_view_has_the_containerd_store",
        ],
    },
    Area {
        name: "installations and upgrades",
        paths: &["src/host/", "src/release/", "src/cli/provision/", "dist/"],
        labs: &[
            "only_a_verified_and_working_release_stays_and_release_0_1_is_replaced_by_hand",
            "three_commands_make_a_cluster_of_bare_hosts",
            "three_hosts_reboot_without_a_failed_request",
            "a_host_that_cannot_leave_is_cleaned_by_force_alone",
            "three_nodes_of_release_0_9_are_upgraded_under_load_or_not_at_all",
        ],
    },
    Area {
        name: "clusters below the floor",
        paths: &["/floor.rs", "/apply/replay", "peers/src/transport/release"],
        labs: &[
            "release_0_1_is_upgraded_all_at_once",
            "release_0_8_is_upgraded_all_at_once",
            "release_0_8_is_upgraded_through_release_0_9",
        ],
    },
];
