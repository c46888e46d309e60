//! TCP connections from a client to the ports of a container.

use crate::session::{Input, Session};
use jaco_endpoints::frame::{Control, Frame};
use jaco_kit::task;
use jaco_link::{CONNECTIONS_MAX, Multiplexer};
use jaco_model::Fault;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

/// The request of the stream. Each connection names its port.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Ports {}

/// Serves connections until the client leaves.
pub(crate) async fn run(session: Session, mut input: Input) -> Result<u8, Fault> {
    let Session { engine, container, output, .. } = session;
    let mut channels = Multiplexer::new(output.0.clone());
    let mut connections = JoinSet::new();
    loop {
        let frame = input.next().await?;
        let Frame::Control(Control::Connect { channel: number, port }) = frame else {
            channels.deliver(frame);
            continue;
        };
        while connections.try_join_next().is_some() {}
        let Some(channel) = channels.open(number) else {
            let reason = Some(format!("a forward has at most {CONNECTIONS_MAX} connections"));
            output.send(Control::Reset { channel: number, reason }).await?;
            continue;
        };
        let engine = engine.clone();
        let container = container.clone();
        connections.spawn(task::isolated("forwarded-connection", async move {
            match engine.connect_to_port(&container.id, port).await {
                Ok(socket) => channel.relay(socket).await,
                Err(fault) => {
                    channel.reset(Some(format!("{}: {}", container.instance, fault.reason))).await;
                }
            }
        }));
    }
}
