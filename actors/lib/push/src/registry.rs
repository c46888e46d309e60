//! A registry that accepts one push (OCI Distribution Specification) and serves no content.
//!
//! All local users can connect to it, so a request without the password gets no further than its
//! head. Blobs are filed under the digest of the bytes that have arrived, never under a claimed one.

use crate::blob::{self, Blob, StoreRequest};
use crate::engine::Image;
use crate::http::{Body, Request, response};
use crate::records::Records;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

pub(crate) const USER: &str = "jaco";
const CONNECTIONS_MAX: usize = 64;
/// Blobs that are received at once. Each takes about 8 MB of memory.
const UPLOADS_MAX: usize = 2;
const MANIFEST_MAX: u64 = 4 << 20;
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest pause within a body.
const STALL_TIMEOUT: Duration = Duration::from_mins(2);
/// All uploads have one location, because each arrives in one request.
const UPLOAD: &str = "Location: /v2/jaco/blobs/uploads/1\r\nDocker-Upload-Uuid: 1\r\n";

pub(crate) struct Registry {
    /// The digest of the valid `Authorization`. Comparing digests reveals no common prefix.
    authorization: String,
    inflates: bool,
    pub(crate) records: Records,
    pub(crate) store: mpsc::Sender<StoreRequest>,
    /// Notified of each request that has the password.
    pub(crate) started: Notify,
    uploads: Semaphore,
    received: Mutex<Received>,
}

/// The parts of an image, by the digests under which they were pushed.
#[derive(Default)]
pub(crate) struct Received {
    pub(crate) blobs: BTreeMap<String, Blob>,
    /// The media type and the text of each manifest and index.
    pub(crate) manifests: BTreeMap<String, (String, Vec<u8>)>,
    /// The manifest or index that has got the tag, which ends a push.
    pub(crate) tagged: Option<String>,
}

impl Registry {
    pub(crate) fn new(
        password: &str,
        inflates: bool,
        records: Records,
        store: mpsc::Sender<StoreRequest>,
    ) -> Registry {
        let header = format!("Basic {}", BASE64_STANDARD.encode(format!("{USER}:{password}")));
        Registry {
            authorization: blob::digest(header.as_bytes()),
            inflates,
            records,
            store,
            started: Notify::new(),
            uploads: Semaphore::new(UPLOADS_MAX),
            received: Mutex::default(),
        }
    }

    pub(crate) fn received(&self) -> MutexGuard<'_, Received> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Serves until a request of the engine fails. The engine would retry that for a minute.
    pub(crate) async fn serve(self: &Arc<Self>, listener: &TcpListener) -> io::Error {
        let mut connections = FuturesUnordered::new();
        loop {
            let outcome = tokio::select! {
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                    accepted.map(|(stream, _)| connections.push(self.clone().connection(stream)))
                }
                Some(outcome) = connections.next() => outcome,
            };
            if let Err(error) = outcome {
                return error;
            }
        }
    }

    async fn connection(self: Arc<Self>, mut stream: TcpStream) -> io::Result<()> {
        let request = timeout(HEAD_TIMEOUT, Request::read(&mut stream)).await.ok().flatten();
        let Some(request) = request.filter(|request| self.admits(request)) else {
            let refusal = response(401, 0, "Www-Authenticate: Basic realm=\"jaco\"\r\n");
            // A stranger's broken connection must not end the push.
            let _ = stream.write_all(refusal.as_bytes()).await;
            return Ok(());
        };
        self.started.notify_one();
        let _permit = match request.length {
            Some(0) => None,
            _ => self.uploads.acquire().await.ok(),
        };
        let registry = self.clone();
        let stream = stream.into_std()?;
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(STALL_TIMEOUT))?;
        spawn_blocking(move || {
            let mut input =
                BufReader::with_capacity(64 << 10, Read::chain(&*request.rest, &stream));
            let reply = registry.answer(&request, &mut Body::new(&mut input, request.length))?;
            (&stream).write_all(reply.as_bytes())
        })
        .await?
    }

    pub(crate) fn admits(&self, request: &Request) -> bool {
        blob::digest(request.authorization.as_bytes()) == self.authorization
    }

    /// Returns the response to an admitted request. Blocks.
    pub(crate) fn answer(&self, request: &Request, body: &mut dyn Read) -> io::Result<String> {
        let target = request.target.replace("%3A", ":");
        let (kind, name) =
            target.trim_start_matches("/v2/jaco/").split_once('/').unwrap_or_default();
        let found = |status, length, digest: &str| {
            response(status, length, &format!("Docker-Content-Digest: {digest}\r\n"))
        };
        Ok(match (request.method.as_str(), kind) {
            ("HEAD", "blobs") => match self.find(name) {
                Some(size) => found(200, size, name),
                None => response(404, 0, ""),
            },
            ("POST", "blobs") => response(202, 0, UPLOAD),
            ("PATCH", "blobs") => {
                let last = self.receive(body)?.saturating_sub(1);
                response(202, 0, &format!("{UPLOAD}Range: 0-{last}\r\n"))
            }
            ("PUT", "blobs") => {
                if request.length != Some(0) {
                    self.receive(body)?;
                }
                let (_, digest) = name.split_once("digest=").unwrap_or_default();
                if !self.received().blobs.contains_key(digest) {
                    return Err(io::Error::other(format!("no upload has the digest {digest}")));
                }
                found(201, 0, digest)
            }
            ("PUT", "manifests") => {
                let mut text = Vec::new();
                body.take(MANIFEST_MAX).read_to_end(&mut text)?;
                let digest = blob::digest(&text);
                let mut received = self.received();
                received.manifests.insert(digest.clone(), (request.content_type.clone(), text));
                if name == "latest" {
                    received.tagged = Some(digest.clone());
                }
                found(201, 0, &digest)
            }
            _ => response(404, 0, ""),
        })
    }

    /// Returns true if a push from the classic store would leave out half of an image. Blocks.
    pub(crate) fn has_half_of(&self, image: &Image) -> bool {
        let mut records = self.records.of_layers(&image.layers);
        records.sort_by_key(|(_, blob)| Reverse(blob.size));
        let mut sizes = BTreeMap::new();
        for (digest, blob) in records {
            if self.find(&digest).is_some() {
                sizes.insert(blob.digest, blob.size);
            }
            if sizes.values().sum::<u64>() >= image.size / 2 {
                return true;
            }
        }
        false
    }

    /// Returns the pushed size of a blob that need not be sent.
    fn find(&self, digest: &str) -> Option<u64> {
        if let Some(blob) = self.received().blobs.get(digest) {
            return Some(blob.pushed_size);
        }
        let blob = self.records.read(digest)?;
        // A record from the classic store is inflated, but the containerd store needs its own bytes.
        let fits = self.inflates || blob.digest == digest;
        (fits && blob::is_stored(&blob, &self.store)).then(|| self.keep(digest.to_owned(), blob))
    }

    fn receive(&self, body: &mut dyn Read) -> io::Result<u64> {
        let (digest, blob) = blob::receive(body, self.inflates, &self.store)?;
        Ok(self.keep(digest, blob))
    }

    /// Returns the blob's pushed size. Writing a record again keeps it from being pruned.
    fn keep(&self, digest: String, blob: Blob) -> u64 {
        let size = blob.pushed_size;
        self.records.write(&digest, &blob);
        self.received().blobs.insert(digest, blob);
        size
    }
}
