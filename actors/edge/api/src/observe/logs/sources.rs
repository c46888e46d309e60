//! Finds the logs of a history: those that the state names, and those that the nodes keep.
//!
//! The state forgets where a service has run, so every node is asked.

use super::kept::KeptTarget;
use super::roster::{Roster, has_earlier_run, is_present};
use super::run_logs;
use crate::server::context::Api;
use futures_util::TryStreamExt;
use futures_util::future::join_all;
use jaco_endpoints::LogsRequest;
use jaco_inspect::{ListKeptLogs, ListedLog, LogKey, Role, Source, Sources};
use jaco_model::access::Rights;
use jaco_model::entity::Instance;
use jaco_model::{DeploymentName, ErrorCode, Fault, InstanceId, NodeId, WallMs};
use jaco_state::{State, host_of};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// A node lists its logs from memory.
const LIST_WITHIN: Duration = Duration::from_secs(5);

const UNREACHABLE: &str = "the node is down or cannot be reached";

/// Returns the logs that the caller may read. Fails for a target that neither the state nor a
/// node has.
pub(super) async fn gather(
    api: &Api,
    state: &State,
    rights: &Rights,
    request: &LogsRequest,
    roster: &Roster,
) -> Result<Sources, Fault> {
    let asked_at = api.backend.cluster_time();
    let mut targets =
        Vec::from_iter(request.targets.iter().map(|name| KeptTarget::new(state, name)));
    targets.retain(|target| !request.previous && target.needs_list(state));
    let Listing { mut logs, unlisted } = list(api, state, &targets, request).await;
    logs.retain(|(_, log)| rights.reads(&log.key.deployment));
    if request.follow {
        // The roster adds the instances that are placed from now on.
        logs.retain(|(_, log)| log.key.placed_at <= asked_at);
    }
    for target in &targets {
        target.check(state, rights, logs.iter().map(|(_, log)| log), &unlisted)?;
    }
    logs.retain(|(_, log)| targets.iter().any(|target| target.reads(state, rights, log)));

    let named = roster.with_containers(state).map(|instance| {
        (
            instance.id.clone(),
            of_instance(state, &instance, role(state, request, roster, &instance)),
        )
    });
    let mut logs = combine(state, named.collect(), logs);
    logs.retain(|log| is_selected(state, request, log));
    if is_only_tail(request) && targets.iter().all(KeptTarget::exists) {
        drop_ended_series(state, &mut logs);
    }
    Ok(Sources { logs, unlisted })
}

/// Returns true if a node that answers keeps a log of `target`, of a deployment that `counts`.
pub(super) async fn has_kept_logs(
    api: &Api,
    state: &State,
    target: &str,
    counts: impl Fn(&DeploymentName) -> bool,
) -> bool {
    let listing =
        list(api, state, &[KeptTarget::new(state, target)], &LogsRequest::default()).await;
    listing.logs.iter().any(|(_, log)| counts(&log.key.deployment))
}

/// Returns false only if every node answers that it keeps no log of `deployment`.
pub(crate) async fn may_have_kept_logs(
    api: &Api,
    state: &State,
    deployment: &DeploymentName,
) -> bool {
    let targets = [KeptTarget::new(state, deployment.as_str())];
    let Listing { logs, unlisted } = list(api, state, &targets, &LogsRequest::default()).await;
    !unlisted.is_empty() || logs.iter().any(|(_, log)| log.key.deployment == *deployment)
}

/// The answers of all nodes.
#[derive(Default)]
struct Listing {
    logs: Vec<(NodeId, ListedLog)>,
    unlisted: Vec<Fault>,
}

async fn list(
    api: &Api,
    state: &State,
    targets: &[KeptTarget<'_>],
    request: &LogsRequest,
) -> Listing {
    let mut listing = Listing::default();
    if targets.is_empty() {
        return listing;
    }
    let call = ListKeptLogs {
        targets: targets.iter().map(|target| target.name.to_owned()).collect(),
        since: request.since.map(WallMs),
        until: request.until.map(WallMs),
    };
    let warning = |host: &str, reason: &str| {
        let name = format!("{} on {host}", call.targets.join(", "));
        jaco_inspect::gap(&name, None, None, reason).with_host(host)
    };
    let answers = join_all(state.nodes.keys().map(|node| ask(api, node, call.clone()))).await;
    for (node, answer) in state.nodes.keys().zip(answers) {
        match answer {
            Ok(logs) => listing.logs.extend(logs.into_iter().map(|log| (node.clone(), log))),
            Err(reason) => listing.unlisted.push(warning(&host_of(state, node), &reason)),
        }
    }
    for former in state.tombstones.values() {
        let was_member = call.since.is_some_and(|since| since <= former.removed_at);
        if was_member && !state.nodes.contains_key(&former.node) {
            listing.unlisted.push(warning(former.name.as_str(), "the node has left the cluster"));
        }
    }
    listing
}

/// Returns a node's logs, or the reason why they are missing.
async fn ask(api: &Api, node: &NodeId, call: ListKeptLogs) -> Result<Vec<ListedLog>, String> {
    if api.backend.peer_reachability().is_silent(node) {
        return Err(UNREACHABLE.to_owned());
    }
    let answer = timeout(LIST_WITHIN, api.backend.logs().list(node, call).try_concat()).await;
    let answer = answer.map_err(|_| "the node has not answered in time".to_owned())?;
    answer.map_err(|fault| match fault.code {
        ErrorCode::NodeUnreachable => UNREACHABLE.to_owned(),
        _ => fault.message,
    })
}

fn role(state: &State, request: &LogsRequest, roster: &Roster, instance: &Instance) -> Role {
    if request.follow {
        return if roster.has_ended(&instance.id) { Role::Earlier } else { Role::Followed };
    }
    if !roster.reads(&instance.id) {
        return Role::Earlier;
    }
    let is_ended_run =
        request.previous && is_present(state, &instance.id) && has_earlier_run(instance);
    Role::Current { is_ended_run }
}

fn of_instance(state: &State, instance: &Instance, role: Role) -> Source {
    Source {
        key: LogKey::of(instance),
        node: instance.node.clone(),
        host: host_of(state, &instance.node),
        is_run: run_logs::beside_replicas(state, &instance.id).is_some(),
        role,
        instance: Some(Box::new(instance.clone())),
        lines: None,
    }
}

/// Returns each log once. A node lists a log before it removes the container, and the state names
/// the container for some time after that.
fn combine(
    state: &State,
    mut named: BTreeMap<InstanceId, Source>,
    listed: Vec<(NodeId, ListedLog)>,
) -> Vec<Source> {
    let mut logs = Vec::new();
    for (node, log) in listed {
        if let Some(same) = named.get(&log.key.instance)
            && same.node == node
            && same.key.identifies(&log.key)
        {
            if same.role != Role::Earlier {
                continue;
            }
            named.remove(&log.key.instance);
        }
        logs.push(Source {
            is_run: log.run_beside_replicas().is_some(),
            key: log.key,
            host: host_of(state, &node),
            node,
            role: Role::Earlier,
            instance: None,
            lines: log.lines,
        });
    }
    // A node keeps one record for all the logs of a series that it has dropped.
    for record in logs.iter().filter(|log| log.lines == Some(0)) {
        named.retain(|_, log| !is_dropped_with(log, record));
    }
    logs.extend(named.into_values());
    logs
}

fn is_dropped_with(log: &Source, record: &Source) -> bool {
    log.role == Role::Earlier
        && log.node == record.node
        && log.key.placed_at <= record.key.placed_at
        && log.series() == record.series()
}

/// Leaves out the instances that have ended outside the selected time, so that no warning names them.
fn is_selected(state: &State, request: &LogsRequest, log: &Source) -> bool {
    let (Role::Earlier, Some(instance)) = (log.role, &log.instance) else { return true };
    let run = run_logs::beside_replicas(state, &instance.id);
    let ended_at = run.and_then(|run| run.finished_at).unwrap_or(instance.status.since);
    !request.previous
        && request.since.is_none_or(|since| since <= ended_at.0)
        && request.until.is_none_or(|until| instance.created_at.0 <= until)
}

fn is_only_tail(LogsRequest { since, until, tail, grep, .. }: &LogsRequest) -> bool {
    tail.is_some() && since.is_none() && until.is_none() && grep.is_none()
}

/// Drops the replicas that are gone and the runs that have ended, unless nothing else is left. A
/// tail alone asks for the latest lines, not for those of a replica of last week.
fn drop_ended_series(state: &State, logs: &mut Vec<Source>) {
    let goes_on = |log: &&Source| {
        log.role != Role::Earlier || state.replicas.contains_key(&log.key.instance.replica)
    };
    let current = BTreeSet::from_iter(logs.iter().filter(goes_on).map(Source::series));
    if !current.is_empty() {
        logs.retain(|log| current.contains(&log.series()));
    }
}
