//! The content store within the daemon: its way to the other members, and the engine driver's way to it.

use crate::daemon::backend::{Request, ask};
use crate::daemon::cluster::system_envelope;
use crate::daemon::config::Config;
use crate::daemon::hub::Boards;
use futures_util::future::BoxFuture;
use jaco_content::{Cluster, Store};
use jaco_images::Images;
use jaco_model::command::Command;
use jaco_model::spec::FileMount;
use jaco_model::{DeploymentName, Fault, NodeId};
use jaco_runtime::DriverHandle;
use jaco_state::State;
use jaco_wire::peer::Method;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// This node's content store, and the images that travel through it.
#[derive(Clone, Debug)]
pub(crate) struct Content {
    pub(crate) store: Arc<Store>,
    pub(crate) images: Arc<Images>,
}

/// Makes both and starts the store's upkeep.
pub(crate) fn start(
    config: &Config,
    boards: &Boards,
    requests: &mpsc::Sender<Request>,
    engine: Arc<OnceLock<DriverHandle>>,
) -> Content {
    let members = |method| Members { method, boards: boards.clone(), requests: requests.clone() };
    let store = Arc::new(Store::new(members(Method::Content), &config.data_dir, config.run_dir()));
    let tended = store.clone();
    actix::spawn(async move { tended.run().await });
    Content { images: Arc::new(Images::new(members(Method::Images), store.clone(), engine)), store }
}

struct Members {
    method: Method,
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
        Box::pin(self.boards.call(node, self.method, request, limit))
    }
}

impl jaco_runtime::Content for Content {
    fn unpack<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        file: &'a FileMount,
    ) -> BoxFuture<'a, Result<PathBuf, Fault>> {
        Box::pin(async { Ok(self.store.unpack(deployment, file).await?) })
    }
}
