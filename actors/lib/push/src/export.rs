//! The steps of one export: name the image, receive its push, remove the name, build the archive.
//! A save can take the place of the first three.

use crate::archive::{self, Piece};
use crate::blob::{self, StoreRequest};
use crate::engine::{Engine, Image};
use crate::records::Records;
use crate::registry::{Received, Registry};
use crate::save;
use jaco_kit::Entropy;
use jaco_model::ContentId;
use serde_json::Value;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The size in bytes below which `docker save` takes no longer than a push.
pub const SIZE_MIN: u64 = 32_000_000;
/// The longest wait for the engine's first request. One that cannot connect fails at once.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the chunks of an archive of the image `id` in the engine at `socket`.
///
/// The caller serves `store` meanwhile, until it closes. `records` is a directory for the chunk
/// lists of layers.
///
/// # Errors
/// After any error, `docker save` is the way to read the image.
pub async fn export(
    socket: &Path,
    id: &str,
    records: &Path,
    store: mpsc::Sender<StoreRequest>,
) -> io::Result<Vec<ContentId>> {
    Export::begin(socket, id, records, store).await?.by_push().await
}

/// Like [`export`], but uses `docker save` if the classic store would compress most of the image.
///
/// It calls `before_save` in that case, because the next version is read whole too unless
/// [`record_layers`] has run by then.
pub async fn export_or_save(
    socket: &Path,
    id: &str,
    records: &Path,
    store: mpsc::Sender<StoreRequest>,
    before_save: impl FnOnce(),
) -> io::Result<Vec<ContentId>> {
    let export = Export::begin(socket, id, records, store).await?;
    if export.is_quicker_to_save().await? {
        before_save();
        // A save can fail for the space of its temporary copy, which a push does not need.
        if let Ok(chunks) = export.by_save().await {
            return Ok(chunks);
        }
    }
    export.by_push().await
}

/// Has a saved image pushed, so that later pushes leave out its layers. The classic store offers to
/// omit only a layer that it has pushed or pulled before.
///
/// Nothing is stored: the save gives the same chunks, and a later export confirms them.
pub async fn record_layers(socket: &Path, id: &str, records: &Path) -> io::Result<()> {
    let (store, mut requests) = mpsc::channel(1);
    let discard = async {
        while let Some(request) = requests.recv().await {
            if let StoreRequest::Confirm(_, reply) = request {
                let _ = reply.send(true);
            }
        }
    };
    let (exported, ()) = tokio::join!(export(socket, id, records, store), discard);
    exported.map(drop)
}

/// An image, and the registry that receives it.
struct Export<'a> {
    engine: Engine<'a>,
    image: Image,
    registry: Arc<Registry>,
    password: String,
}

impl<'a> Export<'a> {
    async fn begin(
        socket: &'a Path,
        id: &str,
        records: &Path,
        store: mpsc::Sender<StoreRequest>,
    ) -> io::Result<Export<'a>> {
        let engine = Engine { socket };
        let image = engine.pushable_image(id).await?;
        let password = format!("{:032x}", Entropy.id()?);
        let records = Records(records.to_owned());
        let registry = Arc::new(Registry::new(&password, image.is_classic, records, store));
        Ok(Export { engine, image, registry, password })
    }

    async fn is_quicker_to_save(&self) -> io::Result<bool> {
        let image = self.image.clone();
        let registry = self.registry.clone();
        Ok(spawn_blocking(move || image.is_classic && !registry.has_half_of(&image)).await?)
    }

    async fn by_save(&self) -> io::Result<Vec<ContentId>> {
        let socket = self.engine.socket.to_owned();
        let image = self.image.clone();
        let store = self.registry.store.clone();
        spawn_blocking(move || {
            let received = save::receive(save::request(&socket, &image.id)?, &image, &store)?;
            store_archive(&image, &received, &store)
        })
        .await?
    }

    async fn by_push(self) -> io::Result<Vec<ContentId>> {
        let Export { engine, image, registry, password } = self;
        push(&engine, &image, &registry, &password).await?;
        spawn_blocking(move || {
            registry.records.prune();
            store_archive(&image, &registry.received(), &registry.store)
        })
        .await?
    }
}

/// Stores the bytes between the blobs of an image's archive, and returns all its chunks. Blocks.
fn store_archive(
    image: &Image,
    received: &Received,
    store: &mpsc::Sender<StoreRequest>,
) -> io::Result<Vec<ContentId>> {
    let mut chunks = Vec::new();
    for piece in archive::pieces(image, received)? {
        chunks.extend(match piece {
            Piece::Bytes(bytes) => blob::add(&mut bytes.as_slice(), store)?,
            Piece::Chunks(stored) => stored,
        });
    }
    Ok(chunks)
}

async fn push(
    engine: &Engine<'_>,
    image: &Image,
    registry: &Arc<Registry>,
    password: &str,
) -> io::Result<()> {
    let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await?;
    let address = listener.local_addr()?.to_string();
    let name = format!("{address}/jaco");
    engine.tag(&image.id, &name).await?;
    let untag_early = async {
        timeout(START_TIMEOUT, registry.started.notified()).await?;
        // The engine has looked the name up, so a process that is killed from now on leaves none.
        engine.untag(&name).await;
        std::future::pending().await
    };
    let output = tokio::select! {
        output = engine.push(&name, &address, password) => output,
        error = registry.serve(&listener) => Err(error),
        late = untag_early => late,
    };
    engine.untag(&name).await;
    let Some(digest) = registry.received().tagged.clone() else {
        let last = serde_json::from_str::<Value>(output?.lines().last().unwrap_or_default());
        let reason = last.unwrap_or_default()["error"].take();
        return Err(io::Error::other(reason.as_str().unwrap_or("Docker has ended the push")));
    };
    if image.is_classic {
        engine.untag(&format!("{name}@{digest}")).await;
    }
    Ok(())
}
