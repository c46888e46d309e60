//! The old node's side of one stream: it runs the sending agent, and vouches that nothing has written
//! while the agent made a point. The agent has the data only read-only.

use super::mounted_directories::MountedDirectories;
use super::pipe::{self, Pipe};
use super::{hurry_once_stopping, leftovers, recorded_group, recorded_operation, survey};
use crate::agent::{Agent, Mounts, Session, unexpected};
use crate::copies::recorded_copy;
use crate::parts::{self, Found, subpath_of};
use crate::purpose::Purpose;
use crate::standbys::history;
use crate::volumes::{Volumes, cluster_id};
use bytes::Bytes;
use jaco_kit::Clock;
use jaco_model::entity::DataOperation;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::rpc::{Items, Raw};
use jaco_runtime::{Audit, Engine};
use jaco_state::State;
use jaco_volumes_core::{Permission, may_pause, may_send};
use jaco_wire::agent::{Answer, Place, Request, SendTask, Task};
use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// Sends until the stream or the move ends, and returns the reason as an error.
pub(super) async fn send(
    volumes: &Volumes,
    caller: &NodeId,
    id: u64,
    output: mpsc::Sender<Raw>,
    input: Items<Raw>,
) -> Result<(), Fault> {
    let me = volumes.member()?;
    let decide = |state: &State| may_send(state, &me, caller, id);
    volumes.permission(decide).await?;
    // The next stream waits until this receiver is dropped, which is after the agent has gone.
    let mut turn = volumes.moves.become_sender(id).await;
    let pipe = Pipe::over(output, input);
    let (agent, sources, mounted) = start_agent(volumes, &me, id).await?;
    let weight = agent.weight();
    let audit = watch::Sender::new(None);
    let session = &Guard { volumes, me: &me, id, sources, mounted, audit };
    let has_ended = volumes.until(|state| decide(state) != Permission::Granted);
    let is_replaced = turn.changed();
    let serve = |socket| async move {
        Err(tokio::select! {
            fault = pipe::serve(socket, pipe, session) => fault,
            fault = session.until_breached() => fault,
            never = hurry_once_stopping(volumes, id, weight) => match never {},
            () = has_ended => super::ended(),
            _ = is_replaced => replaced(),
        })
    };
    agent.run_with(serve).await.map(drop)
}

/// Returns the agent, the sources that it has mounted, and their directories.
async fn start_agent(
    volumes: &Volumes,
    me: &NodeId,
    id: u64,
) -> Result<(Agent, Vec<String>, MountedDirectories), Fault> {
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let operation = recorded_operation(&state, id)?;
    let found = moved_parts(&engine, &state, &operation, me).await?;
    let mounted = MountedDirectories::of(&found).await;
    let mut mounts = Mounts::default();
    let work = leftovers::mount_work(&engine, &operation, &mut mounts).await?;
    let mut places = Vec::new();
    let mut histories = Vec::new();
    for key in operation.incoming() {
        let existing = found.iter().find(|found| found.name == key.name);
        if state.standbys.contains_key(&operation.group) {
            let layout = existing.and_then(|found| found.layout.as_ref());
            histories.push(history::mount(&engine, &key.name, layout, &mut mounts).await?);
        }
        let directory = match existing {
            Some(found) => found.mount(&mut mounts),
            None => leftovers::mount_empty(&engine, &operation, &mut mounts).await?,
        };
        // Both agents name a part as its copy does.
        let part = recorded_copy(&state, key)?.part.clone();
        let subpath = subpath_of(&state, &operation.group, &part);
        places.push(Place { part, directory, subpath, work: work.clone() });
    }
    let agent = Agent::start(volumes, mounts, Task::Send(SendTask { places, histories })).await?;
    Ok((agent, survey::sources(&found), mounted))
}

/// Returns the parts that exist. Fails unless they are those of the operation's copies, because the
/// state cannot see the volumes that an image declares.
async fn moved_parts(
    engine: &Engine,
    state: &State,
    operation: &DataOperation,
    me: &NodeId,
) -> Result<Vec<Found>, Fault> {
    let group = recorded_group(state, &operation.group)?;
    let found = parts::find(engine, state, &group, me, Purpose::Move).await?;
    let existing = BTreeSet::from_iter(found.iter().map(|found| found.name.clone()));
    let mut expected = existing.clone();
    expected.extend(group.parts.iter().map(|(part, source)| source.copy_name(part)));
    let copied = BTreeSet::from_iter(operation.incoming().into_iter().map(|key| key.name.clone()));
    if !existing.is_subset(&copied) || !copied.is_subset(&expected) {
        return Err(parts_changed(operation));
    }
    Ok(found)
}

/// Answers the agent's `Pause` and `Resume`. The scheduler has stopped the containers, so it only
/// checks.
struct Guard<'a> {
    volumes: &'a Volumes,
    me: &'a NodeId,
    id: u64,
    sources: Vec<String>,
    mounted: MountedDirectories,
    /// It is set from a `Pause` to its `Resume`.
    audit: watch::Sender<Option<Arc<Audit>>>,
}

impl Guard<'_> {
    async fn pause(&self) -> Result<(), Fault> {
        self.volumes.permission(|state| may_pause(state, self.me, self.id)).await?;
        let engine = self.volumes.engine().await?;
        let state = self.volumes.state();
        let operation = recorded_operation(&state, self.id)?;
        // The point takes the count of the refreshes along, which must not rise afterwards.
        self.volumes.standbys.end_feed(&state, &operation.group).await;
        let (found, audit) = tokio::join!(
            moved_parts(&engine, &state, &operation, self.me),
            Audit::begin_unused(&engine, cluster_id(&state), &self.sources),
        );
        if survey::sources(&found?) != self.sources {
            return Err(part_created(&operation));
        }
        self.mounted.check().await?;
        self.audit.send_replace(Some(Arc::new(audit.map_err(survey::breached)?)));
        Ok(())
    }

    async fn resume(&self) -> Result<(), Fault> {
        let audit = self.audit.borrow().clone().ok_or_else(|| unexpected(&Request::Resume))?;
        audit.finish(Clock::wall_nanos()).await.map_err(survey::breached)?;
        self.audit.send_replace(None);
        self.mounted.check().await?;
        self.volumes.permission(|state| may_pause(state, self.me, self.id)).await
    }

    /// Completes if a container could write between a `Pause` and its `Resume`.
    async fn until_breached(&self) -> Fault {
        let mut audits = self.audit.subscribe();
        loop {
            let audit = audits.borrow_and_update().clone();
            let breach = async {
                match &audit {
                    Some(audit) => audit.watch().await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                breach = breach => return survey::breached(breach),
                // `self` keeps the channel open.
                _ = audits.changed() => {}
            }
        }
    }
}

impl Session for Guard<'_> {
    async fn answer(&self, request: Request, _: Bytes) -> Result<(Answer, Bytes), Fault> {
        let answer = match request {
            Request::Pause => {
                self.pause().await?;
                Answer::Time(self.volumes.cluster.now())
            }
            Request::Resume => {
                self.resume().await?;
                Answer::Done
            }
            other => return Err(unexpected(&other)),
        };
        Ok((answer, Bytes::new()))
    }
}

fn parts_changed(operation: &DataOperation) -> Fault {
    let message = format!("the volumes of {} have changed during the move", operation.group);
    Fault::new(ErrorCode::MoveFailed, message).with("hint", "start the move again")
}

/// The next attempt has that part mounted.
fn part_created(operation: &DataOperation) -> Fault {
    let message = format!("a volume of {} was created during the move", operation.group);
    Fault::new(ErrorCode::Conflict, message)
}

fn replaced() -> Fault {
    Fault::new(ErrorCode::Conflict, "a later connection of the move has taken over")
}
