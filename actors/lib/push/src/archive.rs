//! Lays out the archive of a pushed image, so that `docker load` gives it the id that it had.
//!
//! Layers come first, from the base up, with constant headers. Two versions of an image therefore
//! start with the same chunks.

use crate::blob::Blob;
use crate::engine::Image;
use crate::registry::Received;
use jaco_model::ContentId;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io;
use tar::Header;

const BLOCK: u64 = 512;

/// A part of an archive.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    Bytes(Vec<u8>),
    Chunks(Vec<ContentId>),
}

/// Returns the archive.
///
/// # Errors
/// If the push is not the whole of `image`.
pub(crate) fn pieces(image: &Image, received: &Received) -> io::Result<Vec<Piece>> {
    let other = || io::Error::other("the push differs from the image");
    let tagged = received.tagged.as_deref().ok_or_else(other)?;
    let manifest = manifest_of(received, tagged, &image.arch).ok_or_else(other)?;
    let blob = |descriptor: &Value| received.blobs.get(descriptor["digest"].as_str()?);
    let layers = manifest["layers"].as_array().into_iter().flatten().map(blob);
    let layers: Vec<&Blob> = layers.collect::<Option<_>>().ok_or_else(other)?;
    let config = blob(&manifest["config"]).ok_or_else(other)?;
    let is_same = if image.is_classic {
        config.digest == image.id && layers.iter().map(|layer| &layer.digest).eq(&image.layers)
    } else {
        tagged == image.id
    };
    if !is_same {
        return Err(other());
    }
    let mut writer = Writer::default();
    let mut written = BTreeSet::new();
    // The other blobs belong to attestations and to further platforms.
    let blobs = layers.iter().copied().chain([config]).chain(received.blobs.values());
    for blob in blobs.filter(|blob| written.insert(&blob.digest)) {
        writer.add_blob(blob)?;
    }
    if !image.is_classic {
        writer.add_layout(received, tagged)?;
    }
    let layers = Vec::from_iter(layers.iter().map(|layer| path(&layer.digest)));
    let listed = json!([{ "Config": path(&config.digest), "RepoTags": null, "Layers": layers }]);
    writer.add_file("manifest.json", listed.to_string().as_bytes())?;
    Ok(writer.finish())
}

/// Returns the manifest with a digest, or the one for `arch` if that is an index.
fn manifest_of(received: &Received, digest: &str, arch: &str) -> Option<Value> {
    let parsed: Value = serde_json::from_slice(&received.manifests.get(digest)?.1).ok()?;
    let Some(listed) = parsed["manifests"].as_array() else { return Some(parsed) };
    let entry = listed.iter().find(|entry| entry["platform"]["architecture"] == arch)?;
    manifest_of(received, entry["digest"].as_str()?, arch)
}

fn path(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}

/// A writer of a tar file in which some files are stored chunks.
#[derive(Default)]
struct Writer {
    pieces: Vec<Piece>,
    /// The bytes after the last piece.
    bytes: Vec<u8>,
}

impl Writer {
    fn add_blob(&mut self, blob: &Blob) -> io::Result<()> {
        self.add_header(&path(&blob.digest), blob.size)?;
        self.pieces.push(Piece::Bytes(std::mem::take(&mut self.bytes)));
        self.pieces.push(Piece::Chunks(blob.chunks.clone()));
        self.pad(blob.size);
        Ok(())
    }

    /// Adds the files of an OCI image layout, from which the containerd store takes the id.
    fn add_layout(&mut self, received: &Received, tagged: &str) -> io::Result<()> {
        for (digest, (_, text)) in &received.manifests {
            self.add_file(&path(digest), text)?;
        }
        let (media_type, text) = &received.manifests[tagged];
        let entry = json!({ "mediaType": media_type, "digest": tagged, "size": text.len() });
        let index = json!({ "schemaVersion": 2, "manifests": [entry] });
        self.add_file("index.json", index.to_string().as_bytes())?;
        self.add_file("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#)
    }

    fn add_file(&mut self, name: &str, content: &[u8]) -> io::Result<()> {
        self.add_header(name, content.len() as u64)?;
        self.bytes.extend(content);
        self.pad(content.len() as u64);
        Ok(())
    }

    fn add_header(&mut self, name: &str, size: u64) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_path(name)?;
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(size);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_cksum();
        self.bytes.extend(header.as_bytes());
        Ok(())
    }

    fn pad(&mut self, size: u64) {
        self.bytes.extend((size..size.next_multiple_of(BLOCK)).map(|_| 0));
    }

    fn finish(mut self) -> Vec<Piece> {
        self.bytes.extend((0..2 * BLOCK).map(|_| 0));
        self.pieces.push(Piece::Bytes(self.bytes));
        self.pieces
    }
}
