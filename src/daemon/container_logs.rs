//! Streams container logs to the API, from the local engine or from a peer.

use crate::daemon::peer_server::{LogsRequest, decode_fault};
use futures_util::StreamExt;
use futures_util::stream::once;
use jaco_api::{LogQuery, LogStream};
use jaco_model::entity::Instance;
use jaco_model::view::LogLine;
use jaco_model::{ErrorCode, Fault, ReplicaId, WallMs};
use jaco_peers::transport::{CallError, Peers};
use jaco_runtime::{DriverHandle, LogError};
use jaco_wire::peer::Method;

/// Streams the logs of a local instance. If they cannot be opened, yields a single error.
pub(crate) fn stream(
    driver: Option<DriverHandle>,
    instance: &Instance,
    host: &str,
    query: LogQuery,
) -> LogStream {
    let (replica, host) = (instance.id.replica.clone(), host.to_owned());
    let container = instance.status.container_id.clone();
    let container = container.unwrap_or_else(|| instance.id.to_string());
    let LogQuery { follow, since, until, tail } = query;
    let query = jaco_runtime::LogQuery { follow, since, until, tail };
    let id = instance.id.clone();
    let opened = async move {
        let (engine, driver) =
            driver.as_ref().and_then(DriverHandle::engine).zip(driver).ok_or_else(|| {
                Fault::new(ErrorCode::DockerError, "the Docker Engine does not answer")
                    .with("op", "logs")
            })?;
        let lines = match engine.logs(&container, query.clone()).await {
            // The driver may have saved the logs before it removed the container.
            Err(missing @ LogError::Missing(_)) => {
                driver.kept_logs(&id, &query).await.ok_or(missing)
            }
            lines => lines,
        };
        lines.map_err(|error| fault(&error, &replica)).map(|lines| {
            lines.map(move |line| {
                line.map(|line| view(line, &replica, &host)).map_err(|e| fault(&e, &replica))
            })
        })
    };
    Box::pin(once(opened).flat_map(|opened| match opened {
        Ok(lines) => lines.left_stream(),
        Err(fault) => once(async { Err(fault) }).right_stream(),
    }))
}

/// Streams the logs of an instance on another node.
pub(crate) fn stream_remote(
    peers: Option<&Peers>,
    instance: &Instance,
    host: &str,
    query: LogQuery,
) -> LogStream {
    let lost = {
        let (replica, host) = (instance.id.replica.clone(), host.to_owned());
        move |reason: &str| {
            Fault::new(
                ErrorCode::NodeUnreachable,
                format!("no logs of {replica}: {host}: {reason}"),
            )
            .with("host", &host)
            .with("replica", &replica)
        }
    };
    let refused = too_many_streams(&instance.id.replica, host);
    let Some(peers) = peers else {
        let fault = lost("the peer transport is not running");
        return Box::pin(once(async { Err(fault) }));
    };
    let LogQuery { follow, since, until, tail } = query;
    let (instance, host) = (instance.clone(), host.to_owned());
    let node = instance.node.clone();
    let request = LogsRequest { instance, host, follow, since, until, tail };
    let payload = serde_json::to_vec(&request).unwrap_or_default();
    Box::pin(peers.stream(&node, Method::Logs, payload).map(move |item| match item {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| lost(&error.to_string())),
        Err(CallError::Refused(text)) => Err(decode_fault(&text)),
        Err(CallError::TooMany) => Err(refused.clone()),
        Err(error) => Err(lost(&error.to_string())),
    }))
}

fn too_many_streams(replica: &ReplicaId, host: &str) -> Fault {
    let message = format!(
        "no logs of {replica}: this node already reads too many logs from {host}; \
         end other `jaco logs --follow` commands, or run this one on {host}"
    );
    Fault::new(ErrorCode::TooManyRequests, message).with("host", host).with("replica", replica)
}

fn view(line: jaco_runtime::LogLine, replica: &ReplicaId, host: &str) -> LogLine {
    LogLine {
        ts: rfc3339(line.ts_ns),
        replica: replica.to_string(),
        host: host.to_owned(),
        stream: line.stream.as_str().to_owned(),
        line: line.line,
    }
}

/// Formats RFC 3339 with nanoseconds, as Docker does.
fn rfc3339(ns: u64) -> String {
    let seconds = WallMs(ns / 1_000_000).to_string();
    format!("{}.{:09}Z", seconds.trim_end_matches('Z'), ns % 1_000_000_000)
}

fn fault(error: &LogError, replica: &ReplicaId) -> Fault {
    let code = match error {
        LogError::Missing(_) => ErrorCode::NotFound,
        LogError::Unreadable { .. } => ErrorCode::Unsupported,
        LogError::Engine { .. } => ErrorCode::DockerError,
    };
    Fault::new(code, error.to_string()).with("replica", replica).with("op", "logs")
}
