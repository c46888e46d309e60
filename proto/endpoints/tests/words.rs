//! Checks the enums of the views: their words stay, and a word of another version is passed on.

use jaco_endpoints::OPENAPI;
use jaco_endpoints::view::*;
use jaco_model::entity::{
    self, DataPhase, Defect, InstanceState, Node, NodeStatus, RevisionStatus, Role,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Every open enum with its words. Scripts depend on them, so a word may be added but not changed.
const WORDS: &[(&str, &str)] = &[
    ("AdviceResult", "fine to_do not_checked notice"),
    (
        "AdviceTopic",
        "voters alerts data_backups cluster_backup standbys entry logs heartbeat reboot",
    ),
    ("CaEnvironment", "prod staging custom unknown"),
    ("CaptureMethod", "pause stop live tar postgres dump"),
    ("CertificateState", "pending staging renewing active failed expired"),
    (
        "CertificateStep",
        "preflight ordering challenge_ready validating finalizing wanted issued \
        backoff preflight_failed rate_limited failed",
    ),
    ("ChangeKind", "added removed changed"),
    ("ChannelKind", "webhook slack discord ntfy email"),
    ("CopyRole", "primary filling standby retired diverged removing"),
    ("DependencyCondition", "service_started service_healthy service_completed_successfully"),
    ("DeployBackupState", "pending stored skipped missing expired"),
    (
        "DeploymentState",
        "pending active updating degraded paused stopping stopped deleting \
        deleted",
    ),
    (
        "DiskItemKind",
        "volume directory copy standby work_files container log image kept_logs backups store \
        docker",
    ),
    ("EntryState", "ready pending down"),
    ("EventKind", "replica rollout deployment node certificate run alert"),
    ("Exemption", "scheduled failed_in_rollback skipped_by_rollback skipped_by_restore"),
    ("FailoverMode", "manual auto sync"),
    ("FollowState", "current applying retrying failed blocked held paused"),
    ("MeshKind", "kernel userspace"),
    ("MeshPath", "ok one_way dead small_only"),
    (
        "NodeCondition",
        "engine_unavailable runtime_failing proxy_failing open_files_exhausted \
        isolation_unavailable firewall_missing iptables_failed pool_conflict \
        port_in_use dns_port_in_use disk_pressure witness_missing disk_failing \
        log_stalled starts_failing packets_dropped clock_skew path_broken avoided flapping \
        draining drained not_followed leaving suspect cordoned",
    ),
    ("NodeState", "joining ready down"),
    ("OperationKind", "backup restore promotion move upgrade"),
    (
        "OperationPhase",
        "waiting capturing uploading verifying filling filled stopping finishing \
        switched succeeded failed",
    ),
    ("OutputStream", "stdout stderr"),
    ("PathMatch", "segments characters exact"),
    ("PlacementPolicy", "spread pack hosts global"),
    (
        "ProblemCode",
        "no_leader entry_down node_lost recovery_late node_unfit path_broken engine_down \
         service_down \
         route_failing restore_failed rollout_failed disk_full oom_killed clock_skew entry_degraded \
         heartbeat_failing certificate_missing certificate_expiring \
         job_failed job_overdue follow_stuck standby_stale \
         standby_not_in_sync protection_lost data_unprotected data_diverged \
         backup_failed backup_overdue backup_shrank backup_maintenance_failed image_outdated \
         service_degraded",
    ),
    ("ReplacementOrder", "start-first stop-first"),
    ("ReplicaAction", "create recreate move keep remove"),
    (
        "ReplicaState",
        "pending pulling starting running degraded updating draining completed \
        failed lost stopped",
    ),
    ("RevisionState", "active superseded failed rolled_back"),
    ("RolloutFailure", "rolling_back rolled_back paused"),
    ("RolloutState", "in_progress completed paused aborted"),
    ("RouteAction", "add change remove"),
    ("RunState", "pending running succeeded failed unknown skipped missed"),
    ("RunTrigger", "revision command schedule"),
    ("ServiceMode", "replicated global replicated-job global-job scheduled"),
    ("StandbyState", "absent filling current stale"),
    ("SubjectKind", "replica service run deployment node name path route cert"),
    ("Suffrage", "voter nonvoter unknown"),
    ("SupervisorName", "root control node network"),
    ("UnsavedFiles", "excluded written damaged"),
    (
        "WorkKind",
        "replica singleton job scheduled_run one_off_run replica_command session \
        backup restore move standby entry git_follow image_follow",
    ),
    ("WorkOutcome", "continues awaited ended repeated"),
];

#[test]
fn the_document_lists_the_pinned_words_and_admits_any_other() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let any_word = json!({ "type": "string", "description": "A word of another version." });
    let mut listed = BTreeMap::new();
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        if schema["anyOf"][1] == any_word {
            listed.insert(name.as_str(), schema["anyOf"][0]["enum"].clone());
        }
    }
    let pinned = WORDS.iter().map(|(name, words)| (*name, Value::from_iter(words.split(' '))));
    assert_eq!(listed, BTreeMap::from_iter(pinned));
}

#[test]
fn a_known_word_is_its_variant() {
    let mode: ServiceMode = serde_json::from_value(json!("global-job")).unwrap();
    assert_eq!(mode, ServiceMode::GlobalJob);
    assert_eq!(json!(mode), "global-job");
    assert_eq!(format!("{mode:<12}|"), "global-job  |");
}

#[test]
fn an_unknown_word_survives_a_round_trip() {
    let mut sent = json!(NodeView::default());
    sent["state"] = json!("Hibernating");
    sent["conditions"] = json!(["suspect", "on_fire"]);
    let node: NodeView = serde_json::from_value(sent.clone()).unwrap();
    assert_eq!(node.state.to_string(), "Hibernating");
    assert_eq!(node.conditions, [NodeCondition::Suspect, NodeCondition::Other("on_fire".into())]);
    assert_eq!(json!(node), sent);
}

#[test]
fn an_unknown_word_survives_in_a_tagged_line() {
    let sent = r#"{"progress":"step","state":"moving","status":"moving","services":[]}"#;
    let progress: Progress = serde_json::from_str(sent).unwrap();
    assert_eq!(serde_json::to_string(&progress).unwrap(), sent);
}

#[test]
fn a_field_that_an_older_daemon_lacks_is_the_empty_word() {
    let sent = json!({ "name": "shop", "applied_revision": 1, "status": "active", "services": [] });
    let deployment: DeploymentSummary = serde_json::from_value(sent).unwrap();
    assert_eq!(deployment.status, DeploymentState::Active);
    assert_eq!(json!(deployment)["state"], "");
    assert_eq!(json!(RouteRow::default()).get("path_match"), None);
}

#[test]
fn a_word_is_a_string() {
    assert!(serde_json::from_value::<NodeState>(json!(1)).is_err());
    assert!(serde_json::from_value::<NodeState>(json!({ "Other": "ready" })).is_err());
}

/// Events and the details of errors have the entity's word, which must be that of the view.
#[test]
fn a_view_has_the_word_of_its_entity() {
    macro_rules! assert_same_words {
        ($view:ty, $entity:ty) => {
            for word in <$view>::WORDS {
                let entity: $entity = serde_json::from_value(json!(word)).unwrap();
                assert_eq!(<$view>::from(entity).as_str(), *word);
            }
        };
    }
    assert_same_words!(CopyRole, Role);
    assert_same_words!(MeshKind, entity::MeshKind);
    assert_same_words!(NodeState, NodeStatus);
    assert_same_words!(OperationPhase, DataPhase);
    assert_same_words!(ReplicaState, InstanceState);
    assert_same_words!(RevisionState, RevisionStatus);
    assert_same_words!(RolloutState, entity::RolloutState);
    assert_same_words!(RunState, entity::RunState);
}

#[test]
fn the_conditions_that_the_model_names_are_known() {
    for defect in Defect::ALL {
        assert_eq!(NodeCondition::from(defect).as_str(), defect.as_str());
    }
    for word in [
        Node::ENGINE_UNAVAILABLE,
        Node::FIREWALL_MISSING,
        Node::OPEN_FILES_EXHAUSTED,
        Node::RUNTIME_FAILING,
    ] {
        assert!(NodeCondition::WORDS.contains(&word), "{word}");
    }
}
