//! Images in the engines of other members.

use crate::Images;
use futures_util::future::{BoxFuture, join_all};
use futures_util::{StreamExt, TryFutureExt, stream};
use jaco_content::Cluster;
use jaco_model::entity::{Instance, NodeStatus};
use jaco_model::view::{EngineImage, Login};
use jaco_model::{ContentId, ErrorCode, Fault, InstanceId, NodeId, level};
use jaco_runtime::{Archive, ImageSources, PullFault, PullReason, WantedImage};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout of a peer's look-up. Applies and pulls wait this long for a dead peer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(15);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(1_800);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    /// Replies with the engine's copy of a pinned image, if it has one.
    Find(String),
    /// Exports an image to the peer's content store, and replies with its content id.
    Export(EngineImage),
    /// Releases archives, and removes the loaded images that nothing needs.
    Release(Vec<ContentId>),
    /// Replies with the progress of the pull that an instance waits for.
    Progress(InstanceId),
}

impl Images {
    /// Handles a peer's request.
    pub async fn serve(&self, request: &[u8]) -> Result<Vec<u8>, Fault> {
        let reply = match decode(request)? {
            Request::Find(exact) => json!(self.find(&exact).await?),
            Request::Export(image) => json!(self.export(&image).await?),
            Request::Release(archives) => json!(self.release_here(archives).await?),
            Request::Progress(instance) => json!(self.own_progress(&instance)),
        };
        Ok(reply.to_string().into_bytes())
    }

    /// Frees the space of removed images on all nodes. One that is missed frees it within a week.
    pub async fn release(&self, archives: Vec<ContentId>) {
        let _ = tokio::join!(
            self.ask_peers::<()>(Request::Release(archives.clone())),
            self.release_here(archives)
        );
    }

    /// The progress of the pull that an instance waits for. That of another node is one call behind.
    pub fn progress(&self, instance: &Instance) -> Option<String> {
        if !self.peers().contains(&instance.node) {
            return self.own_progress(&instance.id);
        }
        let (cluster, known, id, node) = (
            self.cluster.clone(),
            self.progress.clone(),
            instance.id.clone(),
            instance.node.clone(),
        );
        tokio::spawn(async move {
            let reply: Result<Option<String>, _> =
                call_peer(cluster.as_ref(), &node, &Request::Progress(id.clone())).await;
            let (mut known, states) = (known.lock().await, cluster.states());
            known.retain(|id, _| states.borrow().instances.contains_key(id));
            known.extend(reply.ok().flatten().map(|text| (id, text)));
        });
        self.progress.try_lock().ok()?.get(&instance.id).cloned()
    }

    fn own_progress(&self, instance: &InstanceId) -> Option<String> {
        let progress = self.driver.get()?.pulls().progress(instance)?;
        (progress.bytes_total > 0 || progress.layers_total > 0).then(|| progress.to_string())
    }

    async fn release_here(&self, archives: Vec<ContentId>) -> Result<(), Fault> {
        self.prune_engine().await?;
        for archive in archives {
            self.store.release(archive).await?;
        }
        Ok(())
    }

    /// The members that answer, each with its copy of a pinned image.
    pub(crate) async fn peer_copies(&self, exact: &str) -> BTreeMap<NodeId, Option<EngineImage>> {
        self.ask_peers(Request::Find(exact.to_owned())).await
    }

    async fn ask_peers<T: DeserializeOwned>(&self, request: Request) -> BTreeMap<NodeId, T> {
        let peers = self.peers();
        let replies =
            join_all(peers.iter().map(|node| call_peer(self.cluster.as_ref(), node, &request)))
                .await;
        peers
            .into_iter()
            .zip(replies)
            .filter_map(|(node, reply)| Some((node, reply.ok()?)))
            .collect()
    }

    /// The other members that are up and understand these requests.
    fn peers(&self) -> Vec<NodeId> {
        let (state, me) = (self.state(), self.cluster.me());
        let up = state
            .nodes
            .values()
            .filter(|it| it.status != NodeStatus::Down && state.feature_level() >= level::COMPOSE);
        up.map(|it| it.id.clone()).filter(|it| Some(it) != me.as_ref()).collect()
    }

    async fn prune_engine(&self) -> Result<(), Fault> {
        self.engine()?.prune_loaded(|digest| !self.state().image_users(digest).is_empty()).await;
        Ok(())
    }

    /// Returns `None` only if another try would find nothing either.
    async fn find_archive(
        &self,
        image: &WantedImage,
        ask_peers: bool,
    ) -> Result<Option<(Archive, u64)>, Fault> {
        // Each new image is the occasion to drop those whose revisions are gone.
        self.prune_engine().await?;
        let (state, mut outcome) = (self.state(), Ok(None));
        // A registry's digest stands for all platforms, and an archive has one of them.
        let arch = image
            .arch()
            .or_else(|| Some(&state.nodes.get(&self.cluster.me()?)?.facts.platform.arch));
        let fits = |offered: &str| image.pin.local || Some(offered) == arch;
        if let Some(stored) = state.images.get(&image.pin.digest).filter(|it| fits(&it.arch)) {
            outcome = self
                .store
                .clone()
                .stream(stored.content.clone())
                .await
                .map(|it| Some((it, stored.size)))
                .map_err(Fault::from);
        }
        if !ask_peers || matches!(outcome, Ok(Some(_))) {
            return outcome;
        }
        let copies = self.peer_copies(&image.pin.exact_name()).await;
        if copies.len() < self.peers().len() {
            outcome = Err(Fault::new(
                ErrorCode::NodeUnreachable,
                "a node that may have it does not answer",
            ));
        }
        for (node, copy) in copies {
            let Some(copy) = copy.filter(|it| fits(&it.arch)) else { continue };
            outcome = self.fetch_from_peer(node, &copy).await.map(|it| Some((it, copy.size)));
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// The archive of a member's image. Both nodes release it once it has been read.
    async fn fetch_from_peer(&self, node: NodeId, image: &EngineImage) -> Result<Archive, Fault> {
        self.store.check_space(image.size * 2).await?;
        let (store, cluster) = (self.store.clone(), self.cluster.clone());
        let content: ContentId =
            call_peer(cluster.as_ref(), &node, &Request::Export(image.clone())).await?;
        let archive = store.clone().stream(content.clone()).await?;
        let release = async move {
            let _ =
                call_peer::<()>(cluster.as_ref(), &node, &Request::Release(vec![content.clone()]))
                    .await;
            store.release(content).await
        };
        let at_end = async {
            tokio::spawn(release);
            stream::empty()
        };
        Ok(archive.chain(stream::once(at_end).flatten()).boxed())
    }
}

impl ImageSources for Images {
    fn logins<'a>(&'a self, instance: &'a InstanceId) -> BoxFuture<'a, Vec<Login>> {
        Box::pin(async {
            let Some(instance) = self.state().instances.get(instance).cloned() else {
                return Vec::new();
            };
            self.logins_for(&instance.deployment, &instance.image.reference, &[]).await
        })
    }

    fn archive<'a>(
        &'a self,
        image: &'a WantedImage,
        ask_peers: bool,
    ) -> BoxFuture<'a, Result<Option<(Archive, u64)>, PullFault>> {
        Box::pin(self.find_archive(image, ask_peers).map_err(|fault| match fault.code {
            ErrorCode::StorageLow => PullFault::new(PullReason::DiskFull, fault.message),
            ErrorCode::ImagePullFailed => PullFault::new(PullReason::NotFound, fault.message),
            _ => PullFault::new(PullReason::Network, fault.message),
        }))
    }
}

async fn call_peer<T: DeserializeOwned>(
    cluster: &dyn Cluster,
    node: &NodeId,
    request: &Request,
) -> Result<T, Fault> {
    let limit = match request {
        Request::Find(_) | Request::Progress(_) => LOOKUP_TIMEOUT,
        Request::Release(_) => RELEASE_TIMEOUT,
        Request::Export(_) => EXPORT_TIMEOUT,
    };
    decode(&cluster.call(node, json!(request).to_string().into_bytes(), limit).await?)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Fault> {
    serde_json::from_slice(bytes)
        .map_err(|error| Fault::new(ErrorCode::Internal, error.to_string()))
}
