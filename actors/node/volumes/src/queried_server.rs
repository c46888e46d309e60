//! Answers the questions of an agent about the PostgreSQL whose WAL it reads (ADR 0073, 0108).

use crate::capture;
use crate::parts::Found;
use crate::standbys::lock;
use crate::volumes::Volumes;
use bytes::Bytes;
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault};
use jaco_state::DataGroup;
use jaco_wire::agent::ControlQuery;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::timeout;

/// The longest wait for an answer. The WAL batches stand still meanwhile.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The most bytes that `pg_controldata` may print. It prints about 2,500.
const OUTPUT_BYTES_MAX: usize = 64 << 10;

/// The replica that runs the server, once one has answered.
#[derive(Default)]
pub(crate) struct QueriedServer(Mutex<Option<Instance>>);

impl QueriedServer {
    /// Returns the replica that has answered last.
    pub(crate) fn instance(&self) -> Result<Instance, Fault> {
        lock(&self.0).clone().ok_or_else(not_running)
    }

    /// Returns the output of the first program that succeeds in a replica that can write the data.
    pub(crate) async fn control_data(
        &self,
        volumes: &Volumes,
        group: &DataGroup,
        parts: &[Found],
        query: &ControlQuery,
    ) -> Result<Bytes, Fault> {
        // Docker starts no command in a container that a backup has paused.
        let _turns = capture::take_turns(volumes, group).await;
        let mut replicas = capture::writers(volumes, group, parts);
        replicas.retain(|instance| instance.run.is_none() && !instance.status.state.has_ended());
        replicas.sort_by_key(|instance| {
            (!has_directory(instance, parts, query), instance.service != group.key.service)
        });
        let mut first_fault = None;
        for instance in replicas {
            for program in &query.programs {
                match in_time(output(volumes, &instance, program, query)).await {
                    Ok(output) => {
                        *lock(&self.0) = Some(instance);
                        return Ok(output);
                    }
                    Err(fault) => first_fault = first_fault.or(Some(fault)),
                }
            }
        }
        Err(first_fault.unwrap_or_else(not_running))
    }

    /// Returns the container of the replica that has answered last, and the time of its start.
    pub(crate) async fn start(&self, volumes: &Volumes) -> Result<Bytes, Fault> {
        let instance = self.instance()?;
        let driver = volumes.driver()?;
        let start = in_time(driver.last_start(&instance)).await?;
        let (container, time) = start.ok_or_else(not_running)?;
        Ok(Bytes::from(format!("{container} {time}")))
    }
}

/// Returns true if a part has the data directory under the name of the instance's service.
fn has_directory(instance: &Instance, parts: &[Found], query: &ControlQuery) -> bool {
    parts.iter().any(|Found { part, .. }| {
        part.service == instance.service && Path::new(&query.directory).starts_with(&part.target)
    })
}

async fn output(
    volumes: &Volumes,
    instance: &Instance,
    program: &str,
    query: &ControlQuery,
) -> Result<Bytes, Fault> {
    let command = [program, "-D", query.directory.as_str()].map(str::to_owned).into();
    let mut running = volumes.driver()?.run_query(instance, command, query.uid, query.gid).await?;
    let mut output = Vec::new();
    while let Some(bytes) = running.next().await? {
        output.extend_from_slice(&bytes);
        if output.len() > OUTPUT_BYTES_MAX {
            return Err(too_much_output());
        }
    }
    Ok(Bytes::from(output))
}

async fn in_time<T>(answer: impl Future<Output = Result<T, Fault>>) -> Result<T, Fault> {
    timeout(ANSWER_TIMEOUT, answer).await.map_err(|_| no_answer())?
}

fn not_running() -> Fault {
    Fault::new(ErrorCode::Conflict, "no replica of the service is running")
}

fn no_answer() -> Fault {
    Fault::new(ErrorCode::Conflict, "the replica or Docker has not answered within 10 seconds")
}

fn too_much_output() -> Fault {
    Fault::new(ErrorCode::LimitExceeded, "`pg_controldata` has printed more than 64 KiB")
}
