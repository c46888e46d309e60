//! Streams the logs of a container from the engine of its node.

use futures_util::{StreamExt, TryFutureExt, TryStreamExt};
use jaco_model::entity::Instance;
use jaco_model::view::LogLine;
use jaco_model::{ErrorCode, Fault, ReplicaId, WallMs};
use jaco_peers::rpc::{Empty, Items, Method, Rpc, StreamCall};
use jaco_runtime::{DriverHandle, LogError, LogQuery};
use serde::{Deserialize, Serialize};

/// Asks the node of an instance for its log lines.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReadLogs {
    instance: Instance,
    host: String,
    follow: bool,
    since: Option<WallMs>,
    until: Option<WallMs>,
    tail: Option<u64>,
}

impl StreamCall for ReadLogs {
    const METHOD: Method = Method::Logs;
    type Input = Empty;
    type Output = LogLine;
}

/// Streams the logs of an instance on any node. If they cannot be opened, yields a single error.
pub fn logs(rpc: &Rpc, instance: &Instance, host: &str, query: LogQuery) -> Items<LogLine> {
    let LogQuery { follow, since, until, tail } = query;
    let (replica, host) = (instance.id.replica.clone(), host.to_owned());
    let request =
        ReadLogs { instance: instance.clone(), host: host.clone(), follow, since, until, tail };
    let explain = move |fault: Fault| {
        let reason = match fault.code {
            ErrorCode::NodeUnreachable => fault.message,
            ErrorCode::TooManyRequests => format!(
                "this node already reads too many logs from {host}; \
                 end other `jaco logs --follow` commands, or run this one on {host}"
            ),
            _ => return fault,
        };
        let fault = Fault::new(fault.code, format!("no logs of {replica}: {reason}"));
        fault.with("host", &host).with("replica", &replica)
    };
    rpc.stream(&instance.node, request).map_err(explain).boxed()
}

impl ReadLogs {
    /// Reads the lines from this node's engine.
    pub fn serve(self, driver: DriverHandle) -> Items<LogLine> {
        let ReadLogs { instance, host, follow, since, until, tail } = self;
        let query = LogQuery { follow, since, until, tail };
        let opened = async move {
            let Instance { id, status, .. } = instance;
            let container = status.container_id.unwrap_or_else(|| id.to_string());
            let engine = driver.engine().ok_or_else(|| {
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
            let replica = id.replica;
            let lines = lines.map_err(|error| fault(&error, &replica))?;
            Ok(lines.map(move |line| {
                line.map(|line| view(line, &replica, &host)).map_err(|e| fault(&e, &replica))
            }))
        };
        opened.try_flatten_stream().boxed()
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_peers::rpc::Payload;

    const REQUEST: &str = concat!(
        r#"{"instance":{"id":"shop-web-0.g7","deployment":"shop","service":"web","slot":{"index":0},"#,
        r#""node":"n","revision":1,"spec_hash":"","image":{"reference":"","digest":"","local":false},"#,
        r#""restart_nonce":0,"in_place":0,"desired":"run","created_at":0,"status":{"state":"pending","#,
        r#""fault":null,"container_id":null,"restarts":0,"exit_code":null,"in_place_done":0,"since":0,"#,
        r#""started_at":null,"last_health_at":null}},"#,
        r#""host":"a","follow":true,"since":5,"until":null,"tail":10}"#,
    );

    #[test]
    fn the_request_of_0_1_keeps_its_bytes() {
        let request = ReadLogs::decode(REQUEST.into()).unwrap();
        assert_eq!(String::from_utf8(request.encode()).unwrap(), REQUEST);
        assert_eq!(ReadLogs::METHOD.number(), 6);
    }

    #[tokio::test]
    async fn an_unreachable_node_is_named_with_the_replica() {
        let ReadLogs { instance, host, .. } = ReadLogs::decode(REQUEST.into()).unwrap();
        let lines = logs(&Rpc::new(|_| "a".to_owned()), &instance, &host, LogQuery::default());
        let message = "no logs of shop-web-0: a: the node cannot be reached";
        let fault = Fault::new(ErrorCode::NodeUnreachable, message).with("host", "a");
        assert_eq!(lines.collect::<Vec<_>>().await, [Err(fault.with("replica", "shop-web-0"))]);
    }
}
