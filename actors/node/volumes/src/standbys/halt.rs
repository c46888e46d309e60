//! Reports a group with a standby that cannot serve on this node, although the node is up.
//!
//! Docker may hang while its containers go on, so only the kernel's list of processes counts. A group
//! in sync whose commits nothing can release is ended here, so that its standby takes over.

use crate::parts;
use crate::volumes::Volumes;
use jaco_kit::task;
use jaco_model::NodeId;
use jaco_model::command::DataReport;
use jaco_model::entity::{GroupKey, Standby};
use jaco_runtime::Cgroup;
use jaco_state::State;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Runs for the life of the daemon. It sleeps while this node is the source of no whole standby.
pub(crate) async fn report_halts(volumes: &Volumes) -> ! {
    loop {
        volumes.until(|state| !fed_standbys(volumes, state).is_empty()).await;
        sleep(CHECK_INTERVAL).await;
        let state = volumes.state();
        for (standby, me) in fed_standbys(volumes, &state) {
            let Some(is_halted) = is_halted(volumes, &state, standby, me).await else { continue };
            if is_halted == standby.halted_since.is_some() {
                continue;
            }
            let group = &standby.group;
            let report = DataReport::Halted { group: group.clone(), is_halted };
            if let Err(fault) = volumes.report(report).await {
                tracing::warn!(%group, %fault, "cannot report whether a service can run here");
            }
        }
    }
}

/// Returns the whole standbys of this node's groups, each with this node.
fn fed_standbys<'a>(volumes: &Volumes, state: &'a State) -> Vec<(&'a Standby, &'a NodeId)> {
    let me = volumes.cluster.me();
    let placed = state.placed_standbys();
    let fed = placed.filter(|(standby, place)| {
        Some(&place.source) == me.as_ref()
            && (place.phase.is_whole() || standby.halted_since.is_some())
    });
    fed.map(|(standby, place)| (standby, &place.source)).collect()
}

/// Returns `None` if this node cannot tell at present.
async fn is_halted(
    volumes: &Volumes,
    state: &State,
    standby: &Standby,
    me: &NodeId,
) -> Option<bool> {
    let group = state.group(&standby.group)?;
    let instances = state.group_instances(&group);
    let engine = volumes.driver().ok()?.engine();
    let has_process = instances.iter().any(|instance| instance.status.state.has_process());
    let sync = volumes.standbys.sync.group(&group.key);
    let is_halting = sync.is_some_and(|sync| sync.core().is_halting());
    let is_gone = match &engine {
        _ if is_halting => true,
        Some(_) if has_process => false,
        Some(engine) => parts::lacks_any(engine, state, &group, me).await.ok()?,
        // A daemon that has just started has no connection yet.
        None => state.nodes.get(me)?.lacks_engine(),
    };
    if !is_gone {
        return Some(false);
    }
    let ids = instances.iter().filter_map(|instance| instance.status.container_id.clone());
    let containers = BTreeSet::from_iter(ids);
    if is_halting {
        for container in &containers {
            kill(&group.key, container.clone()).await;
        }
    }
    let running = task::blocking(move || Cgroup::find(&containers)).await;
    Some(running.is_some_and(|running| running.is_empty()))
}

/// Needs no engine. The caller repeats it while the container has a process.
pub(super) async fn kill(group: &GroupKey, container: String) {
    let killed = task::blocking(move || {
        jaco_runtime::has_process(&container).then(|| jaco_runtime::terminate(&container, true))
    });
    if let Some(result) = killed.await {
        tracing::warn!(%group, ?result, "killing a replica, because nothing can release its commits");
    }
}
