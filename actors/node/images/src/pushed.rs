//! Reads one of this engine's images into the content store, if possible only its new layers.

use crate::Images;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use jaco_content::{ChunkOwner, Prefetch};
use jaco_kit::task;
use jaco_model::{ContentId, NodeId};
use jaco_push::StoreRequest;
use std::io;
use std::path::PathBuf;
use tokio::sync::mpsc;

/// Batches that are stored at once, so that the engine does not wait for each sync of the disk.
const AT_ONCE: usize = 3;

impl Images {
    /// Returns the archive of the image `id`. After an error, `docker save` is the way to read it.
    pub(crate) async fn export_layers(
        &self,
        id: &str,
        readers: &[NodeId],
    ) -> io::Result<ContentId> {
        let engine = self.engine().await.map_err(io::Error::other)?;
        let owner = ChunkOwner::default();
        let prefetch = self.store.prefetch_on(readers).await.map_err(io::Error::other)?;
        let (sender, mut requests) = mpsc::channel(1);
        let records = self.store.layer_records();
        let serve = stream::poll_fn(move |cx| requests.poll_recv(cx))
            .map(Ok)
            .try_for_each_concurrent(AT_ONCE, |request| {
                self.serve_export(&owner, &prefetch, request)
            })
            .boxed();
        let before_save = || self.start_recording(engine.socket().to_owned(), id.to_owned());
        let export = jaco_push::export_or_save(engine.socket(), id, &records, sender, before_save);
        let (chunks, ()) = tokio::try_join!(export, serve)?;
        self.store.join_chunks(&owner, chunks).await.map_err(io::Error::other)
    }

    async fn serve_export(
        &self,
        owner: &ChunkOwner,
        prefetch: &Prefetch,
        request: StoreRequest,
    ) -> io::Result<()> {
        match request {
            StoreRequest::Add(batch) => {
                // The store accepts no ids, so that a name always matches its bytes.
                let chunks = batch.into_iter().map(|(_, chunk)| chunk).collect();
                let ids = self.store.add_chunks(owner, chunks).await.map_err(io::Error::other)?;
                prefetch.add(owner, &ids);
            }
            StoreRequest::Confirm(chunks, reply) => {
                let missing = self.store.missing_chunks(owner, chunks).await;
                let _ = reply.send(missing.is_ok_and(|missing| missing.is_empty()));
            }
        }
        Ok(())
    }

    /// Prepares the export of the image's next version, while this one is saved and loaded.
    fn start_recording(&self, socket: PathBuf, id: String) {
        let recording = self.recording.clone();
        let records = self.store.layer_records();
        let states = self.cluster.states();
        tokio::spawn(task::isolated("layer-records", async move {
            let _one_at_a_time = recording.lock().await;
            // A push renews the time of the tag, so the image would win over its successor.
            let is_replaced =
                states.borrow().images.get(&id).is_some_and(|stored| stored.references.is_empty());
            if is_replaced {
                return;
            }
            if let Err(reason) = jaco_push::record_layers(&socket, &id, &records).await {
                tracing::debug!(image = id, %reason, "the next version is read whole too");
            }
        }));
    }
}
