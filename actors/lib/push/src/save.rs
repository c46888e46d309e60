//! Reads a whole image of the classic store with `docker save`, which compresses nothing.
//!
//! The result is that of a push, so both give the same archive of the same chunks. Every function
//! blocks.

use crate::blob::{self, Blob, StoreRequest};
use crate::engine::Image;
use crate::registry::Received;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;

/// The longest pause of the engine, which copies the whole image before it sends the first byte.
const STALL_TIMEOUT: Duration = Duration::from_mins(30);
const LISTING_MAX: u64 = 1 << 20;

/// Returns the output of `docker save`.
pub(crate) fn request(socket: &Path, id: &str) -> io::Result<BufReader<UnixStream>> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(STALL_TIMEOUT))?;
    stream.write_all(format!("GET /images/{id}/get HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut response = BufReader::new(stream);
    let mut lines = (&mut response).lines();
    let status = lines.next().transpose()?.unwrap_or_default();
    if status.split(' ').nth(1) != Some("200") {
        return Err(io::Error::other(format!("docker save: {status}")));
    }
    for header in lines {
        if header?.is_empty() {
            break;
        }
    }
    Ok(response)
}

/// Stores the files of a saved image, and returns them under their digests.
pub(crate) fn receive(
    saved: impl Read,
    image: &Image,
    store: &mpsc::Sender<StoreRequest>,
) -> io::Result<Received> {
    let mut files = BTreeMap::new();
    // It comes after the layers, so an export that has failed midway lacks it.
    let mut listing = Value::Null;
    for entry in tar::Archive::new(saved).entries()? {
        let mut entry = entry?;
        let name = entry.path()?.display().to_string();
        if name == "manifest.json" {
            listing = serde_json::from_reader(entry.take(LISTING_MAX))?;
        } else if entry.header().entry_type().is_file() {
            let size = entry.size();
            files.insert(name, (size, blob::add(&mut entry, store)?));
        }
    }
    let mut received = Received::default();
    let layers = listing[0]["Layers"].as_array().into_iter().flatten().zip(&image.layers);
    for (name, digest) in layers.chain([(&listing[0]["Config"], &image.id)]) {
        // A repeated layer has only one file. The engine that loads it checks the digest.
        if let Some((size, chunks)) = name.as_str().and_then(|name| files.remove(name)) {
            let blob = Blob { pushed_size: size, digest: digest.clone(), size, chunks };
            received.blobs.insert(digest.clone(), blob);
        }
    }
    let layers = Vec::from_iter(image.layers.iter().map(|digest| json!({ "digest": digest })));
    let manifest = json!({ "layers": layers, "config": { "digest": image.id } }).to_string();
    let digest = blob::digest(manifest.as_bytes());
    received.manifests.insert(digest.clone(), (String::new(), manifest.into_bytes()));
    received.tagged = Some(digest);
    Ok(received)
}
