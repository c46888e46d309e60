//! Passes the requests of a stream to an agent that has the directory mounted.

use super::buffers::Buffers;
use super::{ServeDirectory, pieces, unavailable};
use crate::agent::{Agent, Connection, Mounts};
use crate::pacing;
use crate::volumes::Volumes;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use jaco_model::{ErrorCode, Fault};
use jaco_peers::rpc::{Items, Raw};
use jaco_runtime::{PathContent, path_content};
use jaco_wire::agent::{Outcome, Reply, Request, StoreRequest, Task};
use std::io;
use tokio::sync::{Mutex, mpsc};

/// The requests that the agent serves at a time.
const CONNECTIONS: usize = 4;

impl ServeDirectory {
    pub(crate) fn serve(self, volumes: Volumes, input: Items<Raw>) -> Items<Raw> {
        volumes.worker.clone().stream(|output| async move {
            let agent = start(&volumes, self.path).await?;
            let served = agent.run_with(|socket| async move {
                let mut connections = Vec::new();
                while connections.len() < CONNECTIONS {
                    let mut connection = socket.accept().await?;
                    connection.receive::<Request>().await.map_err(lost)?;
                    connections.push(connection);
                }
                relay(connections, input, output).await.map(|()| Outcome::Done)
            });
            served.await.map(drop)
        })
    }
}

async fn start(volumes: &Volumes, path: String) -> Result<Agent, Fault> {
    let engine = volumes.engine().await?;
    let host = volumes.host();
    match path_content(Some(&engine), &path).await {
        Some(PathContent::Missing) => return Err(no_directory(&host, &path)),
        // The engine would hang as well, with the container half made.
        None => return Err(unavailable(&format!("{path} on {host} does not answer"))),
        Some(PathContent::EmptyDirectory | PathContent::Present) => {}
    }
    let mut mounts = Mounts::default();
    let directory = mounts.in_place(path);
    Agent::start(volumes, mounts, Task::Serve { directory, connections: CONNECTIONS }).await
}

/// Spreads the requests over the connections, and sends the replies in the order of the requests.
pub(super) async fn relay(
    connections: Vec<Connection>,
    input: Items<Raw>,
    output: mpsc::Sender<Raw>,
) -> Result<(), Fault> {
    let connections = &Vec::from_iter(connections.into_iter().map(Mutex::new));
    let buffers = &Buffers::default();
    let answer =
        move |index: usize, frame| call(&connections[index % connections.len()], buffers, frame);
    relay_calls(input, output, connections.len(), answer).await
}

/// Sends the replies of `answer`, which gets each request with its number, `at_once` at a time.
pub(crate) async fn relay_calls<F: Future<Output = Result<(Reply, Bytes), Fault>> + Send>(
    input: Items<Raw>,
    output: mpsc::Sender<Raw>,
    at_once: usize,
    answer: impl Fn(usize, Result<(StoreRequest, Bytes), Fault>) -> F + Send,
) -> Result<(), Fault> {
    let (sender, pieces) = pacing::channel();
    let calls = pieces::join(pacing::pace(pieces, output, input)).enumerate();
    let calls = calls.map(move |(index, frame)| answer(index, frame));
    let mut replies = calls.buffered(at_once).boxed();
    while let Some((reply, payload)) = replies.try_next().await? {
        let mut pieces = pieces::cut(&reply, payload);
        while let Some(piece) = pieces.try_next().await? {
            if sender.send(piece).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

async fn call(
    connection: &Mutex<Connection>,
    buffers: &Buffers,
    frame: Result<(StoreRequest, Bytes), Fault>,
) -> Result<(Reply, Bytes), Fault> {
    let (request, payload) = frame?;
    let mut connection = connection.lock().await;
    connection.send(&request, &payload).await.map_err(lost)?;
    drop(payload);
    let (reply, length) = connection.receive_message().await.map_err(lost)?;
    let payload = connection.receive_into(buffers.take(length), length).await.map_err(lost)?;
    Ok((reply, buffers.lend(payload)))
}

fn no_directory(host: &str, path: &str) -> Fault {
    Fault::new(ErrorCode::TargetMissing, format!("{host} has no {path}"))
        .with("hint", "mount its share, or create it if the target is new")
}

fn lost(error: io::Error) -> Fault {
    unavailable(&format!("its volume agent has ended: {error}"))
}
