//! The content store within the daemon: its way to the other members, and the engine driver's way to it.

use crate::daemon::backend::{Request, ask};
use crate::daemon::cluster::system_envelope;
use crate::daemon::config::Config;
use crate::daemon::hub::Boards;
use futures_util::future::BoxFuture;
use jaco_content::{Cluster, Store};
use jaco_model::command::Command;
use jaco_model::spec::FileMount;
use jaco_model::{DeploymentName, Fault, NodeId};
use jaco_state::State;
use jaco_wire::peer::Method;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Makes this node's store and starts its upkeep.
pub(crate) fn start(
    config: &Config,
    boards: Boards,
    requests: mpsc::Sender<Request>,
) -> Arc<Store> {
    let store =
        Arc::new(Store::new(Members { boards, requests }, &config.data_dir, config.run_dir()));
    let tended = store.clone();
    actix::spawn(async move { tended.run().await });
    store
}

struct Members {
    boards: Boards,
    requests: mpsc::Sender<Request>,
}

impl Cluster for Members {
    fn me(&self) -> Option<NodeId> {
        self.boards.me()
    }

    fn states(&self) -> watch::Receiver<Arc<State>> {
        self.boards.state.subscribe()
    }

    fn propose(&self, command: Command) -> BoxFuture<'static, Result<(), Fault>> {
        let requests = self.requests.clone();
        Box::pin(async move {
            let envelope = Box::new(system_envelope(command)?);
            ask(&requests, |answer| Request::Propose(envelope, answer)).await.map(drop)
        })
    }

    fn call(
        &self,
        node: &NodeId,
        request: Vec<u8>,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, Fault>> {
        Box::pin(self.boards.call(node, Method::Content, request, limit))
    }
}

/// The store as the engine driver sees it.
#[derive(Debug)]
pub(crate) struct ForEngine(pub(crate) Arc<Store>);

impl jaco_runtime::Content for ForEngine {
    fn unpack<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        file: &'a FileMount,
    ) -> BoxFuture<'a, Result<PathBuf, Fault>> {
        Box::pin(async { Ok(self.0.unpack(deployment, file).await?) })
    }
}
