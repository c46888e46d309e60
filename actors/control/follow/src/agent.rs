//! Runs one check in an agent, which has nothing of the host but its socket and the pack.

use jaco_agents::{AgentFile, Agents};
use jaco_api::{Cluster, serve_follow_agent};
use jaco_endpoints::follow_agent::{PACK, SOCKET, VERB, WORK};
use jaco_model::command::{FollowCheck, FollowFinding};
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_runtime::{AgentEnd, AgentPlan};
use std::sync::Arc;

const CHECK_TIMEOUT: Millis = Millis::secs(10 * 60);

/// Returns `None` if the commit was applied. Dropping the future removes the agent.
pub(crate) async fn run(
    cluster: Cluster,
    agents: Agents,
    pack: Arc<AgentFile>,
    check: FollowCheck,
) -> Result<Option<FollowFinding>, Fault> {
    let socket = agents.files().new_file()?;
    let listener = socket.listen()?.into_std().map_err(|error| {
        Fault::new(ErrorCode::Internal, format!("cannot use the agent's socket: {error}"))
    })?;
    let files = [(&socket, SOCKET), (&*pack, PACK)];
    let mut container = agents.start_confined(socket.name(), VERB, &files, WORK).await?;
    tokio::select! {
        // An agent exits right after it has sent its result.
        biased;
        finding = serve_follow_agent(cluster, listener, check) => finding,
        end = container.ended() => Err(death(&end)),
        () = tokio::time::sleep(CHECK_TIMEOUT.std()) => {
            let message = format!("reading the commit has taken more than {CHECK_TIMEOUT}");
            Err(Fault::new(ErrorCode::LimitExceeded, message))
        }
    }
}

/// Describes an agent that has ended without a result. What it has printed may quote a secret.
fn death(end: &AgentEnd) -> Fault {
    let fault =
        |code, cause: &str| Fault::new(code, format!("the agent that reads the commit {cause}"));
    match end {
        AgentEnd::OutOfMemory => {
            let megabytes = AgentPlan::MEMORY_MAX >> 20;
            let hint = format!("it may use {megabytes} MiB, if the leader has that much free");
            fault(ErrorCode::LimitExceeded, "ran out of memory").with("hint", hint)
        }
        AgentEnd::Exited { code, .. } => {
            fault(ErrorCode::DockerError, &format!("exited with code {code}"))
        }
        AgentEnd::Removed => fault(ErrorCode::DockerError, "was removed while it ran"),
    }
}
