//! Chooses the parts of an archive that an engine needs. Every function here is pure.

use super::layer_check::{Contents, Entry};
use jaco_model::name::normalise_path;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::ops::Range;

const INDEX: &str = "index.json";
const LAYOUT: &str = "oci-layout";
const OCI_TYPE: &str = "application/vnd.oci.image";
const GZIP: u8 = 0x1f;

/// The only image of an archive.
pub(super) struct Image<'a> {
    contents: &'a Contents,
    config: &'a [u8],
    pub(super) arch: String,
    /// The digests of the uncompressed layers, base first.
    pub(super) diff_ids: Vec<String>,
    /// The file of each layer. Equal layers may share one.
    layers: Vec<(&'a String, &'a Entry)>,
}

/// An archive that is made of ranges of another, and then of bytes of its own.
pub(super) struct Trimmed {
    pub(super) ranges: Vec<Range<u64>>,
    pub(super) tail: Vec<u8>,
}

/// Returns the place of the image's configuration.
pub(super) fn find_config(contents: &Contents) -> Option<Range<u64>> {
    Some(file(contents, &listing(contents)?["Config"])?.1.data.clone())
}

impl<'a> Image<'a> {
    pub(super) fn new(contents: &'a Contents, config: &'a [u8]) -> Option<Image<'a>> {
        let listing = listing(contents)?;
        let parsed = serde_json::from_slice::<Value>(config).ok()?;
        let layers = listing["Layers"].as_array()?.iter().map(|name| file(contents, name));
        let layers: Vec<_> = layers.collect::<Option<_>>()?;
        let diff_ids = texts(&parsed["rootfs"]["diff_ids"]);
        let arch = parsed["architecture"].as_str()?.to_owned();
        if diff_ids.len() != layers.len() {
            return None;
        }
        Some(Image { contents, config, arch, diff_ids, layers })
    }

    pub(super) fn has_index(&self) -> bool {
        [INDEX, LAYOUT].iter().all(|name| self.contents.entries.contains_key(*name))
    }

    /// Returns the number of leading layers that another image has too. An engine stores a layer
    /// together with all below it, so an equal layer further up does not count.
    pub(super) fn shared_layers(&self, other: &[String]) -> usize {
        self.diff_ids.iter().zip(other).take_while(|(own, other)| own == other).count()
    }

    /// Returns true if the first `known` layers are a quarter of the archive or more.
    pub(super) fn is_much(&self, known: usize) -> bool {
        self.bytes_of(known) >= self.contents.end / 4
    }

    /// Returns the size of the archive without its first `known` layers.
    pub(super) fn bytes_without(&self, known: usize) -> u64 {
        self.contents.end.saturating_sub(self.bytes_of(known))
    }

    fn bytes_of(&self, known: usize) -> u64 {
        self.spans_of(known).iter().map(|span| span.end - span.start).sum()
    }

    /// Returns the archive without its first `known` layers.
    pub(super) fn without(&self, known: usize) -> Trimmed {
        Trimmed { ranges: self.ranges_between(self.spans_of(known)), tail: vec![0; 1_024] }
    }

    /// Like [`Image::without`], with a new OCI index that gives the image an id of its own in the
    /// containerd store. Returns `None` if the digest of a compressed layer is unknown.
    pub(super) fn with_new_index(&self, known: usize) -> Option<Trimmed> {
        let layers = self.layers.iter().zip(&self.diff_ids);
        let layers = layers.map(|((name, entry), diff_id)| describe_layer(name, entry, diff_id));
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": format!("{OCI_TYPE}.manifest.v1+json"),
            "config": describe("config.v1+json", &digest(self.config), self.config.len() as u64),
            "layers": layers.collect::<Option<Vec<_>>>()?,
            "annotations": { "jaco.loaded": "1" },
        });
        let manifest = manifest.to_string();
        let id = digest(manifest.as_bytes());
        let listed = [describe("manifest.v1+json", &id, manifest.len() as u64)];
        let mut tail = tar::Builder::new(Vec::new());
        for (name, text) in [
            (format!("blobs/{}", id.replace(':', "/")).as_str(), manifest),
            (INDEX, json!({ "schemaVersion": 2, "manifests": listed }).to_string()),
            (LAYOUT, json!({ "imageLayoutVersion": "1.0.0" }).to_string()),
        ] {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o644);
            tail.append_data(&mut header, name, text.as_bytes()).ok()?;
        }
        let mut omitted = self.spans_of(known);
        let replaced =
            [INDEX, LAYOUT].into_iter().filter_map(|name| self.contents.entries.get(name));
        omitted.extend(replaced.map(|entry| entry.span.clone()));
        Some(Trimmed { ranges: self.ranges_between(omitted), tail: tail.into_inner().ok()? })
    }

    /// Returns the places of the files that only the first `known` layers use.
    fn spans_of(&self, known: usize) -> Vec<Range<u64>> {
        let uses = |layers: &[(&String, _)], name| layers.iter().any(|layer| layer.0 == name);
        let (old, new) = self.layers.split_at(known);
        let entries = self.contents.entries.iter();
        let unused = entries.filter(|(name, _)| uses(old, *name) && !uses(new, *name));
        unused.map(|(_, entry)| entry.span.clone()).collect()
    }

    fn ranges_between(&self, mut omitted: Vec<Range<u64>>) -> Vec<Range<u64>> {
        let mut start = 0;
        let mut ranges = Vec::new();
        omitted.sort_unstable_by_key(|span| span.start);
        for span in omitted {
            ranges.push(start..span.start);
            start = span.end;
        }
        ranges.push(start..self.contents.end);
        ranges.retain(|range| !range.is_empty());
        ranges
    }
}

/// Returns the strings of a JSON array.
pub(super) fn texts(array: &Value) -> Vec<String> {
    array.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Returns the entry of `manifest.json`, if that has exactly one, and one without names.
fn listing(contents: &Contents) -> Option<Value> {
    let mut images: Vec<Value> = serde_json::from_slice(&contents.manifest).ok()?;
    images.pop().filter(|image| images.is_empty() && texts(&image["RepoTags"]).is_empty())
}

/// Finds a file, also behind the link that `docker save` writes for a repeated layer.
fn file<'a>(contents: &'a Contents, name: &Value) -> Option<(&'a String, &'a Entry)> {
    let (name, entry) = contents.entries.get_key_value(name.as_str()?)?;
    let Some(link) = &entry.link else { return Some((name, entry)) };
    let target = normalise_path(&format!("/{name}/../{link}"));
    let found = contents.entries.get_key_value(target.trim_start_matches('/'));
    found.filter(|(_, entry)| entry.link.is_none())
}

fn describe_layer(name: &str, entry: &Entry, diff_id: &str) -> Option<Value> {
    let named = name.strip_prefix("blobs/").map(|path| path.replace('/', ":"));
    let (kind, digest) = match (named.as_deref().unwrap_or(diff_id), entry.first_byte) {
        (_, GZIP) => ("layer.v1.tar+gzip", named.as_deref()?),
        (digest, _) if digest == diff_id => ("layer.v1.tar", digest),
        (digest, _) => ("layer.v1.tar+zstd", digest),
    };
    Some(describe(kind, digest, entry.data.end - entry.data.start))
}

fn describe(kind: &str, digest: &str, size: u64) -> Value {
    json!({ "mediaType": format!("{OCI_TYPE}.{kind}"), "digest": digest, "size": size })
}

fn digest(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::layer_check::read_contents;
    use crate::image::local::ArchiveReader;
    use futures_util::{StreamExt, stream};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    const LAYER: usize = 1 << 20;
    const CONFIG: &str = r#"{"architecture":"amd64","rootfs":{"diff_ids":["d:1","d:2","d:3"]}}"#;

    /// Builds an archive from names. `a>b` is a link, and a name with a digit is a layer, compressed
    /// if it ends with `z`.
    fn archive(names: &str, layers: [&str; 3]) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for name in names.split(' ') {
            let content = match name {
                "manifest.json" => json!([{ "Config": "c", "Layers": layers }]).to_string().into(),
                _ if name.contains('>') => Vec::new(),
                _ if name.ends_with('z') => vec![GZIP; LAYER],
                _ if name.contains(char::is_numeric) => vec![b'a'; LAYER],
                _ => Vec::from(CONFIG),
            };
            let mut header = tar::Header::new_ustar();
            header.set_size(content.len() as u64);
            builder.append_pax_extensions([("comment", name.as_bytes())]).unwrap();
            if let Some((name, target)) = name.split_once('>') {
                header.set_entry_type(tar::EntryType::Symlink);
                builder.append_link(&mut header, name, target).unwrap();
            } else {
                builder.append_data(&mut header, name, content.as_slice()).unwrap();
            }
        }
        builder.into_inner().unwrap()
    }

    fn cut(bytes: &[u8], ranges: &[Range<u64>]) -> Vec<u8> {
        let within = |offset: u64| (offset as usize).min(bytes.len());
        let parts = ranges.iter().map(|range| &bytes[within(range.start)..within(range.end)]);
        parts.collect::<Vec<_>>().concat()
    }

    /// Returns the name and content of each file of a trimmed archive.
    async fn trimmed(
        bytes: &[u8],
        trim: impl Fn(&Image<'_>) -> Option<Trimmed>,
    ) -> Option<Vec<(String, Vec<u8>)>> {
        let stored = bytes.to_vec();
        let read = Arc::new(AtomicUsize::new(0));
        let counter = read.clone();
        let reader: ArchiveReader = Arc::new(move |ranges| {
            let part = cut(&stored, ranges.unwrap());
            counter.fetch_add(part.len(), Relaxed);
            stream::iter([Ok(part)]).boxed()
        });
        let contents = read_contents(&reader).await?;
        assert!(read.load(Relaxed) < LAYER / 4, "layers are skipped");
        let config = cut(bytes, &[find_config(&contents)?]);
        let Trimmed { ranges, tail } = trim(&Image::new(&contents, &config)?)?;
        let bytes = [cut(bytes, &ranges), tail].concat();
        let mut archive = tar::Archive::new(bytes.as_slice());
        let files = archive.entries().unwrap().map(|entry| {
            let mut entry = entry.unwrap();
            let mut content = Vec::new();
            std::io::copy(&mut entry, &mut content).unwrap();
            (entry.path().unwrap().display().to_string(), content)
        });
        Some(files.collect())
    }

    fn names(files: &[(String, Vec<u8>)]) -> String {
        files.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(" ")
    }

    #[tokio::test]
    async fn only_the_leading_layers_that_an_image_shares_are_omitted() {
        let plain = "manifest.json 3 1 c 2";
        let linked = "1/l 2/l 3/l>../1/l c manifest.json";
        for (files, layers, other, expected) in [
            (plain, ["1", "2", "3"], "d:1 d:2 d:9", "manifest.json 3 c"),
            (plain, ["1", "2", "3"], "d:1 d:9 d:3", "manifest.json 3 c 2"),
            (plain, ["1", "2", "3"], "d:2 d:3", plain),
            (plain, ["1", "2", "3"], "d:1 d:2 d:3 d:4", "manifest.json c"),
            (plain, ["1", "2", "1"], "d:1 d:2", "manifest.json 3 1 c"),
            (linked, ["1/l", "2/l", "3/l"], "d:1 d:2", "1/l 3/l c manifest.json"),
            (linked, ["3/l", "1/l", "2/l"], "d:1 d:2", "2/l 3/l c manifest.json"),
        ] {
            let other: Vec<_> = other.split(' ').map(str::to_owned).collect();
            let trim = |image: &Image<'_>| Some(image.without(image.shared_layers(&other)));
            assert_eq!(names(&trimmed(&archive(files, layers), trim).await.unwrap()), expected);
        }
    }

    #[tokio::test]
    async fn a_new_index_replaces_the_old_one_and_lists_the_omitted_layers_too() {
        let layers = ["1/l", "blobs/g/2z", "blobs/s/3"];
        let bytes =
            archive("1/l index.json blobs/g/2z blobs/s/3 c manifest.json oci-layout", layers);
        let files = trimmed(&bytes, |image| image.with_new_index(2)).await.unwrap();
        let id = digest(&files[3].1);
        let blob = id.replace(':', "/");
        let expected = format!("blobs/s/3 c manifest.json blobs/{blob} index.json oci-layout");
        assert_eq!(names(&files), expected);
        let parse = |index: usize| serde_json::from_slice::<Value>(&files[index].1).unwrap();
        assert_eq!(parse(4)["manifests"][0]["digest"], id);
        assert_eq!(parse(3)["config"]["digest"], digest(CONFIG.as_bytes()));
        let listed = [("", "d:1"), ("+gzip", "g:2z"), ("+zstd", "s:3")]
            .map(|(kind, digest)| describe(&format!("layer.v1.tar{kind}"), digest, LAYER as u64));
        assert_eq!(parse(3)["layers"], json!(listed));
    }

    #[tokio::test]
    async fn an_archive_that_lacks_a_layer_or_its_digest_is_not_trimmed() {
        for files in ["1 2 c manifest.json", "1 2 3z c manifest.json"] {
            let bytes = archive(files, ["1", "2", "3z"]);
            assert!(trimmed(&bytes, |image| image.with_new_index(1)).await.is_none(), "{files}");
        }
    }
}
