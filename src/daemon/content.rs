//! Connects the content store, the image store and the backups to the cluster and to the engine.

use crate::hub::{HubHandle, StatusChannels};
use crate::main_requests::{Request, send_request};
use futures_util::future::BoxFuture;
use jaco_api::Membership;
use jaco_cluster_backup::{Backups, Source};
use jaco_content::{Cluster, Store};
use jaco_images::Images;
use jaco_kit::{Branch, Clock, task};
use jaco_kit_core::Mono;
use jaco_membership::{Host, system_envelope};
use jaco_model::command::Command;
use jaco_model::spec::{FileMount, FileSource, IdShift, OBJECT_MAX};
use jaco_model::{DeploymentName, ErrorCode, Fault, InstanceId, NodeId, WallMs};
use jaco_peers::rpc::Rpc;
use jaco_runtime::DriverHandle;
use jaco_runtime_core::PrivateValues;
use jaco_state::State;
use jaco_volumes::Volumes;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// The time for which the removal of a container waits for the report of its written files.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// This node's content store, and the image store and the backups that are built on it.
#[derive(Clone, Debug)]
pub(crate) struct Content {
    pub(crate) store: Arc<Store>,
    pub(crate) images: Arc<Images>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) volumes: Volumes,
}

/// Creates the stores, and spawns their maintenance and the backups of the cluster and of volumes.
pub(crate) fn start(
    host: &Host,
    cluster: &ClusterHandle,
    engine: Arc<OnceLock<DriverHandle>>,
) -> Content {
    let config = &host.config;
    let store = Arc::new(Store::new(cluster.clone(), &config.data_dir, config.run_dir()));
    let background = store.clone();
    task::spawn_local(task::restarting(Branch::Node, "content-store", move || {
        let store = background.clone();
        async move { store.run().await }
    }));
    let images =
        Arc::new(Images::new(cluster.clone(), store.clone(), engine.clone(), &config.data_dir));
    cluster.channels.images.send_replace(Some(images.clone()));
    let background = images.clone();
    task::spawn_local(task::restarting(Branch::Node, "pulled-images", move || {
        let images = background.clone();
        async move { images.remove_unused().await }
    }));
    let background = images.clone();
    task::spawn_local(task::restarting(Branch::Node, "built-images", move || {
        let images = background.clone();
        async move { images.keep_builds().await }
    }));
    let volumes = Volumes::new(cluster.clone(), store.clone(), engine, &config.data_dir);
    cluster.channels.volumes.send_replace(Some(volumes.clone()));
    let background = volumes.clone();
    task::spawn_local(task::restarting(Branch::Node, "volumes", move || background.clone().run()));
    let member = cluster.clone();
    let targets = Arc::new(volumes.clone());
    let backups =
        Arc::new(Backups::new(host.clone(), member, store.clone(), images.clone(), targets));
    let background = backups.clone();
    task::spawn_local(task::restarting(Branch::Node, "backups", move || {
        let backups = background.clone();
        async move { backups.run().await }
    }));
    Content { store, images, backups, volumes }
}

/// Gives a task access to the state, to proposals and to other nodes.
#[derive(Clone)]
pub(crate) struct ClusterHandle {
    pub(crate) channels: StatusChannels,
    pub(crate) requests: mpsc::Sender<Request>,
    pub(crate) hub: HubHandle,
    pub(crate) clock: Clock,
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

impl jaco_cluster_backup::Member for ClusterHandle {
    fn source(&self) -> BoxFuture<'static, Result<Source, Fault>> {
        self.hub.run(async |hub| Ok(hub.backup_source().await))
    }

    fn time_as_leader(&self) -> Option<WallMs> {
        let is_leader = matches!(
            &*self.channels.membership.borrow(),
            Membership::Member { node, leader: Some(leader) } if node == leader
        );
        let is_waiting = self.channels.health.borrow().floor_wait.is_some();
        if is_leader && !is_waiting { self.channels.cluster_time(self.clock) } else { None }
    }
}

impl jaco_volumes::Member for ClusterHandle {
    fn now(&self) -> WallMs {
        self.channels.cluster_time(self.clock).unwrap_or_else(|| WallMs(self.clock.wall().0))
    }

    fn read_index(&self) -> BoxFuture<'static, Result<u64, Fault>> {
        send_request(&self.requests, Request::Read)
    }

    fn renew_lease(&self, record: u64, asked_at: Mono) {
        // With this order of the two readings, a stall between them only shortens the lease.
        let now = self.clock.mono();
        let age_ms = Clock::since_boot().saturating_sub(asked_at.0);
        let asked_at = Mono(now.0.saturating_sub(age_ms));
        self.hub.offer(move |hub| hub.standby_confirmed(record, asked_at));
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

    fn private_values<'a>(
        &'a self,
        instance: &'a InstanceId,
    ) -> BoxFuture<'a, Result<Option<PrivateValues>, Fault>> {
        Box::pin(async move {
            let state = self.store.state();
            let specs = state.instances.get(instance).and_then(|found| state.specs_of(found));
            let Some((deployment, service)) = specs else {
                return Err(Fault::new(ErrorCode::NotFound, format!("{instance} does not exist")));
            };
            let mut contents = Vec::new();
            for file in &service.container.files {
                if let FileSource::Object(object) = &file.source {
                    let content = self.store.read(file.content.clone(), OBJECT_MAX).await?;
                    contents.push((object.kind, content));
                }
            }
            if contents.is_empty() {
                return Ok(None);
            }
            // Large contents take too long for the thread of the driver.
            let service = service.clone();
            let deployment = deployment.clone();
            let collect = move || PrivateValues::with_contents(&service, &deployment, &contents);
            Ok(Some(task::blocking(collect).await))
        })
    }

    fn remove_garbage(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let (stored, loaded) =
                tokio::join!(self.store.collect_garbage(), self.images.prune_engine());
            if let Err(fault) = stored.map_err(Fault::from).and(loaded) {
                tracing::debug!(%fault, "cannot remove all unused files and images");
            }
        })
    }

    fn report_writes(&self) -> BoxFuture<'_, ()> {
        // A node without a leader must still get rid of its containers.
        Box::pin(async {
            _ = tokio::time::timeout(REPORT_TIMEOUT, self.store.report_writes()).await
        })
    }
}
