//! Connects the content store and the image store to the cluster and to the engine driver.

use crate::api_backend::{Request, send_request};
use crate::config::Config;
use crate::hub::StatusChannels;
use futures_util::future::BoxFuture;
use jaco_content::{Cluster, Store};
use jaco_images::Images;
use jaco_kit::{Branch, task};
use jaco_membership::system_envelope;
use jaco_model::command::Command;
use jaco_model::spec::{FileMount, IdShift};
use jaco_model::{DeploymentName, Fault, NodeId};
use jaco_peers::rpc::Rpc;
use jaco_runtime::DriverHandle;
use jaco_state::State;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// The time for which the removal of a container waits for the report of its written files.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// This node's content store and the image store built on it.
#[derive(Clone, Debug)]
pub(crate) struct Content {
    pub(crate) store: Arc<Store>,
    pub(crate) images: Arc<Images>,
}

/// Creates both stores and spawns the content store's maintenance task.
pub(crate) fn start(
    config: &Config,
    cluster: &ClusterHandle,
    engine: Arc<OnceLock<DriverHandle>>,
) -> Content {
    let store = Arc::new(Store::new(cluster.clone(), &config.data_dir, config.run_dir()));
    let background = store.clone();
    actix::spawn(task::restarting(Branch::Node, "content-store", move || {
        let store = background.clone();
        async move { store.run().await }
    }));
    Content { images: Arc::new(Images::new(cluster.clone(), store.clone(), engine)), store }
}

/// Gives a task access to the state, to proposals and to other nodes.
#[derive(Clone)]
pub(crate) struct ClusterHandle {
    pub(crate) channels: StatusChannels,
    pub(crate) requests: mpsc::Sender<Request>,
}

impl Cluster for ClusterHandle {
    fn me(&self) -> Option<NodeId> {
        self.channels.me()
    }

    fn states(&self) -> watch::Receiver<Arc<State>> {
        self.channels.state.subscribe()
    }

    fn propose(&self, command: Command) -> BoxFuture<'static, Result<(), Fault>> {
        let requests = self.requests.clone();
        Box::pin(async move {
            let envelope = Box::new(system_envelope(command)?);
            send_request(&requests, |reply_tx| Request::Propose(envelope, reply_tx)).await.map(drop)
        })
    }

    fn rpc(&self) -> &Rpc {
        &self.channels.rpc
    }
}

impl jaco_runtime::Content for Content {
    fn unpack<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        file: &'a FileMount,
        shift: IdShift,
    ) -> BoxFuture<'a, Result<PathBuf, Fault>> {
        Box::pin(async move { Ok(self.store.unpack(deployment, file, shift).await?) })
    }

    fn report_writes(&self) -> BoxFuture<'_, ()> {
        // A node without a leader must still get rid of its containers.
        Box::pin(async {
            _ = tokio::time::timeout(REPORT_TIMEOUT, self.store.report_writes()).await
        })
    }
}
