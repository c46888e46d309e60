//! The source's side of one stream: it checks its parts, and runs the source's agent.
//!
//! The source keeps nothing for a standby that is away. Without a stream, it does not even list.

use super::calls::{FeedStandby, SourceParts};
use super::scans::Scans;
use super::{boots, changed, history, interrupted};
use crate::agent::{Agent, Mounts};
use crate::moves::mounted_directories::MountedDirectories;
use crate::moves::pipe::{self, Pipe};
use crate::moves::prefetch;
use crate::parts::{self, Found, subpath_of};
use crate::purpose::Purpose;
use crate::volumes::{Volumes, id_shift};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, NodeId, Revision};
use jaco_peers::rpc::{Items, Raw};
use jaco_runtime::{AgentSource, Engine, VolumeLayout};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{FeedTerms, Permission, may_feed, standby_at};
use jaco_wire::agent::{FeedTask, Place, Task};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The wait for a state that grants a request. The standby's node asks again.
const PERMISSION_TIMEOUT: Duration = Duration::from_secs(20);

/// Answers the standby's node before each stream.
pub(super) async fn list(volumes: Volumes, caller: NodeId, id: u64) -> Result<SourceParts, Fault> {
    let me = permit(&volumes, &caller, id).await?;
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let group = fed_group(&state, id)?;
    prefetch::images_with_volumes(&volumes, &state, &group, &me).await?;
    let found = all_parts(&engine, &state, &group, &me).await?;
    Ok(SourceParts {
        parts: found.into_iter().map(|found| (found.name, found.part)).collect(),
        id_shift: id_shift(&engine, &state, &group.key).await?,
    })
}

/// Sends until the stream ends or the standby changes, and returns the reason as an error.
pub(super) async fn send(
    volumes: &Volumes,
    caller: &NodeId,
    call: &FeedStandby,
    output: mpsc::Sender<Raw>,
    input: Items<Raw>,
) -> Result<(), Fault> {
    let id = call.standby;
    let me = permit(volumes, caller, id).await?;
    // Both are dropped after the agent has gone, and its hold has been dropped.
    let mut closing = volumes.is_closing.subscribe();
    let mut turn = volumes.standbys.turns.take(id).await;
    let pipe = Pipe::over(output, input);
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let group = fed_group(&state, id)?;
    let terms = FeedTerms::of(&state, id).ok_or_else(changed)?;
    let containers = containers_of(&state, id);
    let found = all_parts(&engine, &state, &group, &me).await?;
    let mounted = MountedDirectories::of(&found).await;
    let (mounts, task) = task(&engine, &state, &group, &terms, &found, call).await?;
    let shape = shape_of(&state, id);
    drop(state);
    let agent = Agent::start(volumes, mounts, task).await?;
    if found.iter().any(|found| !matches!(found.layout, Some(VolumeLayout::Below(_)))) {
        volumes.standbys.shares_histories.notify_one();
    }
    let session = &Scans::new(volumes, group, found, mounted, agent.weight());
    let has_changed = volumes.until(|state| {
        may_feed(state, &me, caller, id) != Permission::Granted
            || FeedTerms::of(state, id).as_ref() != Some(&terms)
    });
    let has_other_parts = until_other_parts(volumes, &me, call, shape, containers);
    let is_replaced = turn.changed();
    let is_closing = async { drop(closing.wait_for(|is_closing| *is_closing).await) };
    let serve = |socket| async move {
        let fault = tokio::select! {
            biased;
            () = has_changed => changed(),
            () = has_other_parts => changed(),
            () = is_closing => interrupted("its daemon is stopping"),
            _ = is_replaced => interrupted("a later connection has taken over"),
            fault = pipe::serve(socket, pipe, session) => fault,
        };
        // The writers must not wait for the removal of the agent.
        session.abandon_capture().await;
        Err(fault)
    };
    let result = agent.run_with(serve).await;
    session.abandon_capture().await;
    result.map(drop)
}

/// Completes when the group has other parts than the stream. The volumes that only an image declares
/// come into being with a container, which may be created long after the stream has begun.
async fn until_other_parts(
    volumes: &Volumes,
    me: &NodeId,
    call: &FeedStandby,
    mut shape: Option<Shape>,
    mut seen: BTreeSet<String>,
) {
    let id = call.standby;
    loop {
        let may_differ = |state: &State| {
            shape_of(state, id) != shape || !containers_of(state, id).is_subset(&seen)
        };
        volumes.until(may_differ).await;
        let state = volumes.state();
        shape = shape_of(&state, id);
        seen = containers_of(&state, id);
        // After an error, the next stream finds out.
        if has_same_parts(volumes, &state, me, call).await != Ok(true) {
            return;
        }
    }
}

async fn has_same_parts(
    volumes: &Volumes,
    state: &State,
    me: &NodeId,
    call: &FeedStandby,
) -> Result<bool, Fault> {
    let group = fed_group(state, call.standby)?;
    let has_images = prefetch::images_with_volumes(volumes, state, &group, me).await.is_ok();
    let found = all_parts(&volumes.engine().await?, state, &group, me).await?;
    let present = BTreeSet::from_iter(found.iter().map(|found| &found.name));
    let sent = BTreeSet::from_iter(call.parts.iter().map(|(name, _)| name));
    // An image that cannot be pulled hides its volumes, and the earlier container still has them.
    Ok(if has_images { present == sent } else { present.is_subset(&sent) })
}

/// The revision of a group, and for each service the replicas whose anonymous volumes it has.
type Shape = (Revision, Vec<Vec<u32>>);

fn shape_of(state: &State, id: u64) -> Option<Shape> {
    let DataGroup { key, services, .. } = fed_group(state, id).ok()?;
    let replicas = services.iter().map(|service| state.anonymous_replicas(&key, service));
    Some((state.current(&key.deployment)?.number, replicas.collect()))
}

fn containers_of(state: &State, id: u64) -> BTreeSet<String> {
    let Ok(group) = fed_group(state, id) else { return BTreeSet::new() };
    let instances = state.group_instances(&group);
    instances.iter().filter_map(|instance| instance.status.container_id.clone()).collect()
}

/// Returns this node, once its state makes it the source for `caller`.
pub(super) async fn permit(volumes: &Volumes, caller: &NodeId, id: u64) -> Result<NodeId, Fault> {
    let me = volumes.member()?;
    until_granted(volumes, &me, caller, id).await?;
    boots::until_recorded(volumes, &fed_group(&volumes.state(), id)?.key).await?;
    // The state that has an unclean boot withdraws the permission.
    until_granted(volumes, &me, caller, id).await?;
    Ok(me)
}

async fn until_granted(
    volumes: &Volumes,
    me: &NodeId,
    caller: &NodeId,
    id: u64,
) -> Result<(), Fault> {
    let granted = volumes.permission(|state| may_feed(state, me, caller, id));
    let late = |_| interrupted("its state does not allow them at present");
    timeout(PERMISSION_TIMEOUT, granted).await.map_err(late)?
}

fn fed_group(state: &State, id: u64) -> Result<DataGroup, Fault> {
    let (standby, _) = standby_at(state, id).ok_or_else(changed)?;
    let group = state.group(&standby.group).ok_or_else(changed)?;
    Ok(DataGroup { capture: group.capture.for_standby(), ..group })
}

/// Fails unless every needed part exists. An empty stand-in could never become the real part.
async fn all_parts(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
) -> Result<Vec<Found>, Fault> {
    let found = parts::find(engine, state, group, me, Purpose::Standby).await?;
    for (part, source) in &group.parts {
        let name = source.copy_name(part);
        if state.standby_needs(&group.key, part, source)
            && !found.iter().any(|found| found.name == name)
        {
            return Err(not_created(&format!("{name} of the service {}", part.service)));
        }
    }
    if found.is_empty() {
        return Err(not_created(&format!("the data of {}", group.key)));
    }
    Ok(found)
}

fn not_created(name: &str) -> Fault {
    Fault::new(ErrorCode::VolumeWaiting, format!("{name} does not exist yet"))
        .with("hint", "the standby is filled once each service that shares the data has started")
}

async fn task(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    terms: &FeedTerms,
    found: &[Found],
    call: &FeedStandby,
) -> Result<(Mounts, Task), Fault> {
    if found.len() != call.parts.len() {
        return Err(changed());
    }
    let mut mounts = Mounts::default();
    let mut places = Vec::new();
    let mut histories = Vec::new();
    for (name, part) in &call.parts {
        let found = found.iter().find(|found| found.name == *name).ok_or_else(changed)?;
        let history = history::mount(engine, name, found.layout.as_ref(), &mut mounts).await?;
        let directory = match &found.layout {
            // A mount of the volume itself would keep anyone from removing it.
            Some(VolumeLayout::Below(above)) => {
                mounts.writable(AgentSource::Path(above.clone())).join(VolumeLayout::FILES)
            }
            _ => found.mount(&mut mounts),
        };
        let subpath = subpath_of(state, &group.key, &found.part);
        let work = history.with_extension("work");
        places.push(Place { part: part.clone(), directory, subpath, work });
        histories.push(history);
    }
    let task = FeedTask {
        places,
        histories,
        wal_prohibition: wal_prohibition(group),
        exclude: terms.exclude.clone(),
        cut_wal_within: terms.cut_wal_within,
    };
    Ok((mounts, Task::Feed(task)))
}

/// Returns a reason unless the group wants its WAL shipped, and WAL can continue its points.
fn wal_prohibition(group: &DataGroup) -> Option<String> {
    if group.standby.as_ref().is_none_or(|spec| !spec.log) {
        return Some("`standby.log` is `false`".to_owned());
    }
    if !matches!(group.capture, Capture::Pause { .. }) {
        return Some("that needs `capture: pause`".to_owned());
    }
    None
}
