//! Handlers for `/v1/replicas` and `/v1/restart`.

use crate::cluster::work::Effects;
use crate::deploy::apply::gather;
use crate::server::compute::compute;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiError, ApiResult, not_found, rfc3339, unexpected_reply};
use crate::server::target::{Target, find_deployment};
use jaco_api_core::{restart_overlap_notice, restart_warnings};
use jaco_endpoints::PlanRestart;
use jaco_endpoints::view::{
    CrashesView, DependencyView, PlacementView, ReplicaDetail, ReplicaRow, ReplicaState,
    RestartedView, TransitionView,
};
use jaco_endpoints::{GetReplica, ListReplicas, ReplicasQuery, Restart};
use jaco_model::command::{Command, Reply};
use jaco_model::entity::{Desired, Instance, InstanceState, Replica, Slot, Transition};
use jaco_model::spec::{PortSpec, Protocol};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName, WallMs};
use jaco_queries::{stopped_services, unreachable_by_routes};
use jaco_reports::waiver_of;
use jaco_state::{State, Verdict, assess, assess_instance};
use jaco_why::{CRASH_LOOP, describe_crashes};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Handle for ListReplicas {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<ReplicaRow>> {
        let query = self.query;
        let (state, _) = api.shown(api.state()?);
        if let Some(deployment) = &query.deployment {
            find_deployment(&state, deployment)?;
        }
        let target = query.target.as_deref().map(|text| Target::parse(&state, text)).transpose()?;
        let mut found = rows(&state, target.as_ref(), query.all, api.backend.cluster_time());
        found.retain(|row| matches(&query, row));
        Ok(found)
    }
}

impl Handle for GetReplica {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<ReplicaDetail> {
        let id = self.id;
        let (state, _) = api.shown(api.state()?);
        let by_instance = id.parse::<jaco_model::InstanceId>().ok();
        let replica = state.replicas.get(id.as_str()).or_else(|| {
            by_instance.as_ref().and_then(|instance| state.replicas.get(&instance.replica))
        });
        let replica = replica.ok_or_else(|| no_such_replica(&state, &id))?;
        let instances: Vec<&Instance> =
            state.instances_of(&replica.id).map(AsRef::as_ref).chain(&replica.past).collect();
        let shown = match by_instance.filter(|instance| *instance.replica.as_str() != *id.as_str())
        {
            Some(wanted) => instances.iter().find(|instance| instance.id == wanted).copied(),
            None => assess(&state, replica).instance,
        };
        Ok(detail(&state, replica, shown, api.backend.cluster_time()))
    }
}

impl Handle for Restart {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RestartedView> {
        // The warnings are no part of the receipt, which nodes of any version must read.
        let mut warnings = Vec::new();
        let prepare = async {
            let state = api.state()?;
            let target = Target::parse(&state, &self.body.target)?;
            let deployment = target.deployment(&state).unwrap_or_else(|| "".into());
            let command =
                Command::Restart { target: target.restart()?, in_place: self.body.in_place };
            let mut started = stopped_services(&state, &deployment);
            if !started.is_empty() {
                let after = api.preview(&command)?;
                started.retain(|service| !after.is_stopped(&deployment, &service.as_str().into()));
            }
            warnings = changes_to_data(&api, &deployment, &command).await?;
            // The plan has no such notice, because a client asks a question about each of its warnings.
            if let Ok(after) = api.preview(&command) {
                warnings.extend(restart_overlap_notice(&state, &after, &deployment));
            }
            Ok((command, (deployment.to_string(), started)))
        };
        let (reply, (deployment, started), Effects { work, visitors }) =
            api.write_with_effects(&request.with_body(&self.body), prepare).await?;
        let Reply::Restarted { instances } = reply else {
            return Err(unexpected_reply());
        };
        let restarted = instances.iter().map(ToString::to_string).collect();
        Ok(RestartedView { deployment, restarted, started, work, warnings, visitors })
    }
}

impl Handle for PlanRestart {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<RestartedView> {
        let state = api.state()?;
        let target = Target::parse(&state, &self.body.target)?;
        let deployment = target.deployment(&state).unwrap_or_else(|| "".into());
        let command = Command::Restart { target: target.restart()?, in_place: self.body.in_place };
        let warnings = changes_to_data(&api, &deployment, &command).await?;
        Ok(RestartedView {
            deployment: deployment.to_string(),
            warnings,
            visitors: api.visitors_of(&[command]).await,
            ..RestartedView::default()
        })
    }
}

async fn changes_to_data(
    api: &Api,
    deployment: &DeploymentName,
    restart: &Command,
) -> Result<Vec<Fault>, Fault> {
    let facts = gather::facts(api, api.states.unfiltered());
    let (name, restart) = (deployment.clone(), restart.clone());
    compute(move || restart_warnings(&facts, &name, restart)).await
}

fn matches(query: &ReplicasQuery, row: &ReplicaRow) -> bool {
    let is = |wanted: &Option<String>, is: &str| {
        wanted.as_deref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(is))
    };
    is(&query.deployment, &row.deployment)
        && is(&query.service, &row.service)
        && is(&query.node, &row.host)
        && is(&query.state, row.state.as_str())
}

/// Lists the replicas of a target, sorted by deployment, service and slot.
pub(crate) fn rows(
    state: &State,
    target: Option<&Target>,
    with_past: bool,
    now: WallMs,
) -> Vec<ReplicaRow> {
    let mut replicas: Vec<_> = state.replicas.values().collect();
    replicas.retain(|replica| {
        target.is_none_or(|target| {
            target.contains(&replica.deployment, &replica.service, &replica.id)
        })
    });
    replicas.sort_by_key(|&replica| (&replica.deployment, &replica.service, &replica.slot));
    let mut rows = Vec::new();
    for replica in replicas {
        if with_past {
            rows.extend(replica.past.iter().map(|instance| instance_row(state, instance)));
        }
        let mut instances = state.instances_of(&replica.id).peekable();
        if instances.peek().is_none() {
            rows.push(row(state, replica, None, now));
        }
        rows.extend(instances.map(|instance| row(state, replica, Some(instance), now)));
    }
    rows
}

/// Returns the row of an instance or of an empty slot, with the crashes of the replica.
fn row(state: &State, replica: &Replica, instance: Option<&Instance>, now: WallMs) -> ReplicaRow {
    let mut row = match instance {
        Some(instance) => instance_row(state, instance),
        None => waiting_row(state, replica),
    };
    let Some(crashes) = state.recent_crashes(replica, now) else { return row };
    if instance.is_some_and(|instance| instance.desired == Desired::Stop) {
        return row;
    }
    if row.code.is_none() && (crashes.is_loop() || row.message.is_none()) {
        row.code = crashes.is_loop().then(|| CRASH_LOOP.to_owned());
        row.message = Some(format!("it {}", describe_crashes(state, &crashes)));
    }
    row.crashes = Some(CrashesView {
        count: crashes.count,
        is_loop: crashes.is_loop(),
        instance: crashes.last.instance.to_string(),
        last_at_ms: crashes.last.at.0,
    });
    row
}

fn detail(
    state: &State,
    replica: &Replica,
    instance: Option<&Instance>,
    now: WallMs,
) -> ReplicaDetail {
    let row = row(state, replica, instance, now);
    let rejected = if instance.is_none() { replica.waiting.as_ref() } else { None };
    let history = instance.map(|instance| instance.status.history.as_slice()).unwrap_or_default();
    let past = replica.past.iter().rev();
    ReplicaDetail {
        row,
        digest: instance.map(|instance| instance.image.digest.clone()).unwrap_or_default(),
        depends_on: dependencies(state, replica),
        placement: PlacementView {
            rejected: rejected.map(|fault| fault.details.clone()).unwrap_or_default(),
        },
        state_history: history.iter().map(transition).collect(),
        past: past.map(|instance| instance_row(state, instance)).collect(),
    }
}

fn dependencies(state: &State, replica: &Replica) -> Vec<DependencyView> {
    let record = state.current(&replica.deployment);
    let service = record.and_then(|record| record.spec.services.get(&replica.service));
    let dependencies = service.map(|service| service.depends_on.as_slice()).unwrap_or_default();
    let views = dependencies.iter().map(|dependency| {
        let met = jaco_state::dependency_met(state, &replica.deployment, dependency);
        let unmet_state = met.as_ref().err().and_then(|fault| fault.dependency_state());
        let unmet_state = unmet_state.map(ReplicaState::from);
        DependencyView {
            service: dependency.service.to_string(),
            condition: dependency.condition.into(),
            satisfied: met.is_ok(),
            state: unmet_state.unwrap_or_default(),
        }
    });
    views.collect()
}

fn no_such_replica(state: &State, id: &str) -> ApiError {
    let ids = state.replicas.keys().map(|replica| replica.as_str());
    let fault = not_found("replica", id, format!("there is no replica named \"{id}\""));
    fault.suggesting(id, ids).into()
}

/// Assesses an instance. One that has its image and waits for something else is pending, although
/// its node reports it as pulling.
pub(crate) fn assess_for_users(state: &State, instance: &Instance) -> (InstanceState, Verdict) {
    let (shown, verdict) = assess_instance(state, instance);
    let fault = instance.status.fault.as_ref();
    let has_other_cause = fault.is_some_and(|fault| fault.code != ErrorCode::ImagePullFailed);
    if shown == InstanceState::Pulling && has_other_cause {
        return (InstanceState::Pending, verdict);
    }
    (shown, verdict)
}

fn instance_row(state: &State, instance: &Instance) -> ReplicaRow {
    let status = &instance.status;
    let (shown, verdict) = assess_for_users(state, instance);
    let slot = state.replicas.get(&instance.id.replica).map(|replica| assess(state, replica));
    let slot = slot.filter(|slot| slot.instance.is_some_and(|shown| shown.id == instance.id));
    // An instance without an error of its own shows the reason why it is not replaced.
    let fault = verdict.reason().or(status.fault.as_ref()).or_else(|| slot.as_ref()?.obstacle());
    let kept = if fault.is_none() { kept_run(state, instance) } else { None };
    let waived = kept.or_else(|| waived(state, &instance.deployment, &instance.service, fault));
    let shown_fault = if slot.is_some() { waived.as_ref().or(fault) } else { fault };
    let (code, mut message, mut details) = reason(shown_fault);
    // A kill that the replica has survived does not explain its state, and so has no code.
    if shown_fault.is_none()
        && let Some(kill) = state.memory_kill_in(instance)
    {
        message = Some(kill.message);
        details = kill.details;
    }
    // A closed port has no code either, since the program may still open it.
    if message.is_none() && instance.desired == Desired::Run && shown.has_process() {
        message = unreachable_by_routes(state, instance).map(|closed| closed.message);
    }
    // The slot of a waived job shows no failure.
    let shown = match &slot {
        Some(slot) if waived.is_some() => slot.state,
        _ => shown,
    };
    let ports = state.spec_of(instance).into_iter().flat_map(|spec| &spec.ports);
    // The time of a restart is reported only with the next change, so use that of the transition.
    let restarted =
        (shown == InstanceState::Starting && status.restarts > 0).then_some(status.since);
    ReplicaRow {
        id: instance.id.replica.to_string(),
        deployment: instance.deployment.to_string(),
        service: instance.service.to_string(),
        index: index(&instance.slot),
        state: shown.into(),
        since: rfc3339(status.since),
        ready: shown.is_ready(),
        host: jaco_state::host_of(state, &instance.node),
        image: instance.image.reference.clone(),
        revision: instance.revision.0,
        container_id: status.container_id.clone().unwrap_or_default(),
        restart_count: status.restarts,
        code,
        message,
        details,
        started_at: status.started_at.max(restarted).map(rfc3339),
        last_health_at: status.last_health_at.map(rfc3339),
        instance: instance.id.to_string(),
        generation: instance.id.generation.0,
        ip: status.addresses.values().next().cloned(),
        ips: status.addresses.clone(),
        ports: ports.filter_map(port).collect(),
        crashes: None,
    }
}

/// The row of a slot that has no instance.
fn waiting_row(state: &State, replica: &Replica) -> ReplicaRow {
    let assessed = assess(state, replica);
    let last = replica.past.last().and_then(|instance| instance.status.fault.as_ref());
    let waived = waived(state, &replica.deployment, &replica.service, last);
    let (code, message, details) = reason(assessed.verdict.reason().or(waived.as_ref()));
    let record = state.current(&replica.deployment);
    let service = record.and_then(|record| record.spec.services.get(&replica.service));
    ReplicaRow {
        id: replica.id.to_string(),
        deployment: replica.deployment.to_string(),
        service: replica.service.to_string(),
        index: index(&replica.slot),
        state: assessed.state.into(),
        image: service.map(|service| service.container.image.clone()).unwrap_or_default(),
        revision: record.map_or(0, |record| record.number.0),
        code,
        message,
        details,
        ..ReplicaRow::default()
    }
}

/// Returns the reason to show for a skipped job whose earlier run goes on or has succeeded.
fn kept_run(state: &State, instance: &Instance) -> Option<Fault> {
    if !state.current(&instance.deployment)?.skipped_jobs.contains(&instance.service) {
        return None;
    }
    let verb = if instance.status.state == InstanceState::Completed {
        "ran"
    } else if state.is_running_job(instance) {
        "still runs"
    } else {
        return None;
    };
    let waiver = waiver_of(state, &instance.deployment, &instance.service)?;
    let message = format!(
        "it {verb} for revision {}; a new run was {}",
        instance.revision,
        waiver.activity()
    );
    Some(Fault::new(ErrorCode::RunSkipped, message))
}

/// Returns the reason to show for a job that a rollback has waived, with the error of its last run.
fn waived(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
    last: Option<&Fault>,
) -> Option<Fault> {
    let waiver = waiver_of(state, deployment, service)?;
    let again = format!("`jaco restart {deployment}/{service}` runs it again");
    let last =
        last.map(|fault| format!(", and counts as done; its last run: {}; {again}", fault.message));
    let last = last.unwrap_or_default();
    Some(Fault::new(ErrorCode::RunSkipped, format!("{}{last}", waiver.activity())))
}

/// The index of a slot, for services that number their replicas.
fn index(slot: &Slot) -> Option<u32> {
    match slot {
        Slot::Index(index) => Some(*index),
        Slot::Node(_) => None,
    }
}

/// Splits a fault into the columns `code`, `message` and `details`.
fn reason(fault: Option<&Fault>) -> (Option<String>, Option<String>, BTreeMap<String, String>) {
    let code = fault.map(|fault| fault.code.to_string());
    let message = fault.map(|fault| fault.message.clone());
    (code, message, fault.map(|fault| fault.details.clone()).unwrap_or_default())
}

/// Formats a published port as Docker does.
pub(crate) fn port(port: &PortSpec) -> Option<String> {
    let protocol = match port.protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    };
    let address = port.host_ip.map(|ip| format!("{ip}:")).unwrap_or_default();
    Some(format!("{address}{}->{}/{protocol}", port.published?, port.target))
}

/// One line of an instance's history.
fn transition(step: &Transition) -> TransitionView {
    TransitionView {
        ts: rfc3339(step.ts),
        from: step.from.into(),
        to: step.to.into(),
        code: step.fault.as_ref().map(|fault| fault.code.to_string()),
        message: step.fault.as_ref().map(|fault| fault.message.clone()),
    }
}
