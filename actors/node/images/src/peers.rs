//! Images in the engines of other members.

use crate::calls::{Export, Find, Progress, Release};
use crate::stored::{describe, missing_image};
use crate::{Images, policy};
use futures_util::future::{BoxFuture, join_all};
use futures_util::{StreamExt, TryFutureExt};
use jaco_kit::task;
use jaco_model::entity::{ImagePin, Instance, StoredImage};
use jaco_model::view::{EngineImage, Login};
use jaco_model::{ContentId, ErrorCode, Fault, InstanceId, NodeId};
use jaco_peers::rpc::Call;
use jaco_runtime::{
    Archive, ArchiveReader, ImageSources, ImageUser, PullFault, PullReason, WantedImage,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

impl Images {
    /// Frees the space of removed images on all nodes. One that is missed frees it within a week.
    pub async fn release(&self, archives: Vec<ContentId>) {
        let _ = tokio::join!(
            self.ask_peers(Release { release: archives.clone() }),
            self.release_here(archives)
        );
    }

    /// The progress of the pull that an instance waits for. That of another node is one call behind.
    pub fn progress(&self, instance: &Instance) -> Option<String> {
        if !self.peers().contains(&instance.node) {
            return self.own_progress(&instance.id);
        }
        let known = self.progress.clone();
        let states = self.cluster.states();
        let id = instance.id.clone();
        let reply = self.cluster.rpc().call(&instance.node, Progress { progress: id.clone() });
        tokio::spawn(task::isolated("pull-progress", async move {
            let reply = reply.await;
            let mut known = known.lock().await;
            known.retain(|id, _| states.borrow().instances.contains_key(id));
            known.extend(reply.ok().flatten().map(|text| (id, text)));
        }));
        self.progress.try_lock().ok()?.get(&instance.id).cloned()
    }

    pub(crate) fn own_progress(&self, instance: &InstanceId) -> Option<String> {
        let progress = self.driver.get()?.pulls().progress(instance)?;
        (progress.bytes_total > 0 || progress.layers_total > 0).then(|| progress.to_string())
    }

    pub(crate) async fn release_here(&self, archives: Vec<ContentId>) -> Result<(), Fault> {
        self.prune_engine().await?;
        for archive in archives {
            self.store.release(archive).await?;
        }
        Ok(())
    }

    /// The members that answer, each with its copy of a pinned image.
    pub(crate) async fn peer_copies(&self, exact: &str) -> BTreeMap<NodeId, Option<EngineImage>> {
        self.ask_peers(Find { find: exact.to_owned() }).await
    }

    async fn ask_peers<C: Call + Clone>(&self, request: C) -> BTreeMap<NodeId, C::Reply> {
        let peers = self.peers();
        let rpc = self.cluster.rpc();
        let replies = join_all(peers.iter().map(move |node| rpc.call(node, request.clone()))).await;
        peers
            .into_iter()
            .zip(replies)
            .filter_map(|(node, reply)| Some((node, reply.ok()?)))
            .collect()
    }

    fn peers(&self) -> Vec<NodeId> {
        policy::peers(&self.state(), self.cluster.me().as_ref())
    }

    /// Removes the loaded images and the tags of builds that no kept revision uses.
    pub async fn prune_engine(&self) -> Result<(), Fault> {
        // Before a member has caught up, its state may lack revisions.
        if self.cluster.me().is_none() {
            return Ok(());
        }
        let engine = self.engine().await?;
        engine.prune_loaded(|digest| !self.state().image_users(digest).is_empty()).await;
        Ok(())
    }

    /// Returns `None` only if another try would find nothing either.
    async fn find_archive(
        &self,
        image: &WantedImage,
        ask_peers: bool,
    ) -> Result<Option<(ArchiveReader, u64)>, Fault> {
        // Each new image is the occasion to drop those whose revisions are gone.
        self.prune_engine().await?;
        let state = self.state();
        let me = self.cluster.me();
        let mut outcome = Ok(None);
        let fits = |offered: &str| policy::fits(&state, me.as_ref(), image, offered);
        if let Some(stored) =
            state.images.get(&image.pin.digest).filter(|stored| fits(&stored.arch))
        {
            let archive = self.open_archive(&stored.content).await;
            outcome = archive.map(|reader| Some((reader, stored.size)));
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
            let Some(copy) = copy.filter(|copy| fits(&copy.arch)) else { continue };
            outcome =
                self.fetch_from_peer(node, &copy).await.map(|reader| Some((reader, copy.size)));
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// Returns the archive of a pinned image from this engine or that of another member, and its
    /// record without the content.
    pub async fn archive_from_engine(
        &self,
        pin: &ImagePin,
    ) -> Result<(StoredImage, Archive), Fault> {
        let exact = pin.exact_name();
        if let Ok(Some(image)) = self.find(&exact).await {
            return Ok((describe(pin, &image), self.engine().await?.export_image(&image)));
        }
        let mut last_fault = missing_image(&pin.reference);
        for (node, copy) in self.peer_copies(&exact).await {
            let Some(image) = copy else { continue };
            match self.fetch_from_peer(node, &image).await {
                Ok(read) => return Ok((describe(pin, &image), read(None))),
                Err(fault) => last_fault = fault,
            }
        }
        Err(last_fault)
    }

    /// The archive of a member's image. Both nodes release it once it is no longer read.
    async fn fetch_from_peer(
        &self,
        node: NodeId,
        image: &EngineImage,
    ) -> Result<ArchiveReader, Fault> {
        self.store.check_space(image.size * 2).await?;
        let store = self.store.clone();
        let rpc = self.cluster.rpc().clone();
        let content = rpc.call(&node, Export { export: image.clone() }).await?;
        let archive = self.open_archive(&content).await?;
        let (users, user) = watch::channel(());
        tokio::spawn(task::isolated("archive-release", async move {
            users.closed().await;
            let _ = rpc.call(&node, Release { release: vec![content.clone()] }).await;
            if let Err(error) = store.release(content).await {
                tracing::debug!(%error, "cannot release the archive of an image");
            }
        }));
        Ok(Arc::new(move |ranges| {
            let user = user.clone();
            archive(ranges).inspect(move |_| _ = user.has_changed()).boxed()
        }))
    }
}

impl ImageSources for Images {
    fn logins<'a>(&'a self, user: &'a ImageUser, pin: &'a ImagePin) -> BoxFuture<'a, Vec<Login>> {
        Box::pin(async move {
            let state = self.state();
            let deployment = match user {
                ImageUser::Instance(id) => state.instances.get(id).map(|found| &found.deployment),
                ImageUser::Deployment(name) => Some(name),
            };
            let Some(deployment) = deployment else { return Vec::new() };
            self.logins_for(deployment, &pin.reference, &[]).await
        })
    }

    fn note_pull<'a>(&'a self, pin: &'a ImagePin) -> BoxFuture<'a, ()> {
        Box::pin(self.note_pulled(pin))
    }

    fn archive<'a>(
        &'a self,
        image: &'a WantedImage,
        ask_peers: bool,
    ) -> BoxFuture<'a, Result<Option<(ArchiveReader, u64)>, PullFault>> {
        Box::pin(self.find_archive(image, ask_peers).map_err(|fault| match fault.code {
            ErrorCode::StorageLow => PullFault::new(PullReason::DiskFull, fault.message),
            ErrorCode::ImagePullFailed => PullFault::new(PullReason::NotFound, fault.message),
            _ => PullFault::new(PullReason::Network, fault.message),
        }))
    }
}
