//! Metrics that each scrape derives from the replicated state. They are the same on every node, so
//! none is lost with the leader.

use super::seconds;
use jaco_model::WallMs;
use jaco_model::entity::{GroupKey, InstanceState, NodeStatus, RunState, Trigger};
use jaco_scheduler::Survey;
use jaco_state::{ServiceKey, State, assess};
use metrics::gauge;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn record(state: &Arc<State>, now: WallMs) {
    for problem in jaco_why::shown_problems(state, now) {
        let labels = [
            ("code", problem.kind.as_str().to_owned()),
            ("subject", problem.subject),
            ("deployment", problem.deployment.unwrap_or_default()),
        ];
        gauge!("jaco_alarm", &labels).set(1);
    }
    for node in state.nodes.values() {
        let name = || node.name.to_string();
        gauge!("jaco_node_up", "node" => name()).set(u8::from(node.status == NodeStatus::Ready));
        for condition in node.conditions() {
            gauge!("jaco_node_condition", "node" => name(), "condition" => condition.to_owned())
                .set(1);
        }
    }
    for deployment in state.deployments.values() {
        let summary = jaco_why::deployment_health(state, deployment, now);
        gauge!("jaco_deployment_active", "deployment" => deployment.name.to_string())
            .set(u8::from(summary.status == jaco_state::DeploymentStatus::Active));
        for service in summary.services {
            let key = (deployment.name.clone(), service.name);
            let labels = [("service", format!("{}/{}", key.0, key.1))];
            gauge!("jaco_replicas_wanted", &labels).set(service.wanted);
            gauge!("jaco_replicas_available", &labels).set(service.running);
            record_service(state, &key, &labels[0]);
        }
        for group in state.groups_of(&deployment.name).iter().filter(|group| group.backup.is_some())
        {
            record_backups(state, &group.key);
        }
    }
    record_successes(state);
    record_schedules(state);
    record_totals(state);
}

pub(super) fn record_survival(survey: &Survey) {
    for (name, verdict) in survey {
        gauge!("jaco_deployment_survives", "deployment" => name.to_string())
            .set(u8::from(verdict.survives));
    }
}

fn record_service(state: &State, key: &ServiceKey, service: &(&'static str, String)) {
    let with = |label, value: &str| [service.clone(), (label, value.to_owned())];
    let in_state =
        |state: InstanceState| gauge!("jaco_replica_state", &with("state", state.as_str()));
    in_state(InstanceState::Running).set(0);
    for replica in state.replicas_of(key) {
        let assessed = assess(state, replica);
        in_state(assessed.state).increment(1);
        if let (None, Some(fault)) = (assessed.instance, &replica.waiting) {
            gauge!("jaco_replicas_unplaced", &with("reason", fault.code.as_str())).increment(1);
        }
    }
    if let Some(rollout) = state.rollouts.get(key) {
        gauge!("jaco_rollout_state", &with("state", rollout.state.as_str())).set(1);
    }
}

fn record_backups(state: &State, group: &GroupKey) {
    let labels = [("group", group.to_string())];
    let record = state.data_groups.get(group);
    let failures =
        record.and_then(|record| record.failures.as_ref()).map_or(0, |failures| failures.count);
    gauge!("jaco_volume_backup_failures", &labels).set(failures);
    let last = record.and_then(|record| record.last_backup.as_ref());
    gauge!("jaco_volume_backup_timestamp_seconds", &labels)
        .set(last.map_or(0.0, |backup| seconds(backup.time.0)));
    let Some(last) = last else { return };
    gauge!("jaco_volume_backup_size_bytes", &labels).set(last.size as f64);
    gauge!("jaco_volume_backup_added_bytes", &labels).set(last.added as f64);
    gauge!("jaco_volume_backup_pause_seconds", &labels)
        .set(last.paused.map_or(0.0, |paused| seconds(paused.0)));
}

fn record_successes(state: &State) {
    let mut latest: BTreeMap<String, u64> = BTreeMap::new();
    for run in state.runs.values().filter(|run| run.trigger != Trigger::Command) {
        if let (RunState::Succeeded, Some(end)) = (run.state, run.finished_at) {
            let at = latest.entry(format!("{}/{}", run.deployment, run.service)).or_default();
            *at = end.0.max(*at);
        }
    }
    for (service, at) in latest {
        gauge!("jaco_job_success_timestamp_seconds", "service" => service).set(seconds(at));
    }
}

/// Records each schedule apart, so that a good entry of `cron` hides no bad one of its service.
fn record_schedules(state: &State) {
    for key in state.schedules.keys() {
        let successes = state.runs_of_schedule(key).filter(|run| run.state == RunState::Succeeded);
        let latest = successes.filter_map(|run| run.finished_at).max();
        let labels = [
            ("service", format!("{}/{}", key.deployment, key.service)),
            ("schedule", key.to_string()),
        ];
        gauge!("jaco_schedule_success_timestamp_seconds", &labels)
            .set(latest.map_or(0.0, |end| seconds(end.0)));
    }
}

fn record_totals(state: &State) {
    let backed_up_at = state.cluster.as_ref().and_then(|cluster| cluster.backed_up_at);
    gauge!("jaco_backup_timestamp_seconds").set(backed_up_at.map_or(0.0, |at| seconds(at.0)));
    gauge!("jaco_feature_level").set(state.feature_level());
    let stored: u64 = state.images.values().map(|image| image.size).sum();
    gauge!("jaco_image_store_bytes").set(stored as f64);
    for (kind, count) in [
        ("deployment", state.deployments.len()),
        ("revision", state.revisions.len()),
        ("replica", state.replicas.len()),
        ("instance", state.instances.len()),
        ("run", state.runs.len()),
        ("volume", state.volumes.len()),
        ("address_block", state.blocks.len()),
        ("certificate", state.certificates.len()),
        ("token", state.tokens.len()),
        ("request", state.requests.len()),
        ("audit_event", state.audit.len()),
    ] {
        gauge!("jaco_state_entities", "type" => kind).set(count as f64);
    }
}
