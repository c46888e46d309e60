//! Dispatches RPCs from peers and join API requests on the main thread.

use crate::daemon::hub::{ForwardReply, Hub};
use crate::daemon::membership;
use crate::daemon::peer_server::PeerRequest;
use jaco_liveness_core::Heartbeat;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_wire::peer::Method;
use serde::Serialize;
use tokio::sync::oneshot;

/// The action that the main loop must take after a request.
pub(crate) enum Outcome {
    Handled,
    /// This node was removed from the cluster and must leave.
    Removed,
}

/// Handles a request without blocking; slow requests reply from a spawned task.
pub(crate) fn handle(hub: &Hub, request: PeerRequest) -> Outcome {
    match request {
        PeerRequest::Snapshot { message, installed } => hub.install_snapshot(message, installed),
        PeerRequest::Admit { payload, reply_tx } => {
            let hub = hub.clone();
            spawn_reply(reply_tx, async move { membership::admit(&hub, payload).await });
        }
        PeerRequest::Standing { payload, reply_tx } => {
            let _ = reply_tx.send(hub.membership_status(&payload));
        }
        PeerRequest::Call { from, method, payload, reply_tx } => {
            return call(hub, from, method, payload, reply_tx);
        }
    }
    Outcome::Handled
}

type ReplySender = oneshot::Sender<Result<Vec<u8>, Fault>>;

/// Spawns `work` and sends its result as the reply.
fn spawn_reply(
    reply_tx: ReplySender,
    work: impl Future<Output = Result<Vec<u8>, Fault>> + 'static,
) {
    actix::spawn(async move {
        // The caller may have disconnected.
        let _ = reply_tx.send(work.await);
    });
}

fn call(
    hub: &Hub,
    from: NodeId,
    method: Method,
    payload: Vec<u8>,
    reply_tx: ReplySender,
) -> Outcome {
    let hub = hub.clone();
    match method {
        Method::Ping => {
            let heartbeat = Heartbeat::decode(&payload).map_err(|error| decode_error(&error));
            let _ = reply_tx
                .send(heartbeat.map(|heartbeat| hub.handle_probe(from, heartbeat).encode()));
        }
        Method::Forward => {
            let (sender, outcome) = oneshot::channel();
            hub.forwarded(&from, &payload, sender);
            spawn_reply(reply_tx, async move {
                let outcome = outcome.await.map_err(|_| crate::daemon::api_backend::stopping())?;
                let (index, result) = outcome;
                encode(&ForwardReply { index, result })
            });
        }
        Method::ReadIndex => {
            let (sender, outcome) = oneshot::channel();
            hub.read(true, sender);
            spawn_reply(reply_tx, async move {
                let index = outcome.await.map_err(|_| crate::daemon::api_backend::stopping())??;
                encode(&index)
            });
        }
        Method::Join => {
            spawn_reply(reply_tx, async move { membership::admit(&hub, payload).await })
        }
        Method::Rejoin => {
            spawn_reply(reply_tx, async move { membership::rejoin(&hub, from, payload).await })
        }
        Method::RenewCertificate => spawn_reply(reply_tx, async move {
            let signed = membership::renew(&hub, &from, payload).await?;
            Ok(signed.into_bytes())
        }),
        Method::Status => {
            let advertised = serde_json::from_slice(&payload).map_err(|error| decode_error(&error));
            spawn_reply(reply_tx, async move { encode(&hub.report_members(&from, advertised?)) });
        }
        Method::Look => {
            let look = serde_json::from_slice(&payload).map_err(|error| decode_error(&error));
            spawn_reply(reply_tx, async move { encode(&hub.collect_facts(look?).await) });
        }
        Method::Removed if !hub.accepts_removal_notice(&from) => {
            tracing::warn!(by = %from, "ignoring a removal notice from a non-leader");
            let message = "this node is not leaving, and the notice is not from its leader";
            let _ = reply_tx.send(Err(Fault::new(ErrorCode::Forbidden, message)));
        }
        Method::Removed => {
            tracing::info!(by = %from, "this node was removed from the cluster");
            let _ = reply_tx.send(Ok(Vec::new()));
            return Outcome::Removed;
        }
        other => {
            let message = format!("this version does not support {other:?}");
            let _ = reply_tx.send(Err(Fault::new(ErrorCode::VersionSkew, message)));
        }
    }
    Outcome::Handled
}

fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, Fault> {
    serde_json::to_vec(value).map_err(membership::internal)
}

fn decode_error(error: &dyn std::fmt::Display) -> Fault {
    Fault::new(ErrorCode::VersionSkew, format!("cannot decode the request: {error}"))
}
