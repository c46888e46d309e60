//! Pushes as both image stores make them, to a registry with a store in memory.

use crate::StoreRequest;
use crate::archive::{Piece, pieces};
use crate::blob::digest;
use crate::engine::{Image, pushable};
use crate::http::{Body, Request};
use crate::records::{RECORDS_MAX, Records};
use crate::registry::Registry;
use crate::save;
use futures_util::FutureExt;
use jaco_model::ContentId;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::path::Path;
use tokio::sync::mpsc;

type Chunks = BTreeMap<ContentId, Vec<u8>>;

/// Runs `work` with a new registry, and serves its requests from `chunks`.
fn with_registry<T: Send>(
    (records, chunks): (&Path, &mut Chunks),
    is_classic: bool,
    work: impl FnOnce(&Registry) -> T + Send,
) -> T {
    let (store, mut requests) = mpsc::channel(1);
    let registry = Registry::new("secret", is_classic, Records(records.to_owned()), store);
    std::thread::scope(|scope| {
        let worker = scope.spawn(move || work(&registry));
        while let Some(request) = requests.blocking_recv() {
            match request {
                StoreRequest::Add(batch) => chunks.extend(batch),
                StoreRequest::Confirm(ids, reply) => {
                    reply.send(ids.iter().all(|id| chunks.contains_key(id))).unwrap();
                }
            }
        }
        worker.join().unwrap()
    })
}

/// Returns the status of the response.
fn send(registry: &Registry, method: &str, path: &str, mut body: &[u8]) -> io::Result<String> {
    let method = method.to_owned();
    let target = format!("/v2/jaco/{path}");
    let request = Request { method, target, length: Some(body.len() as u64), ..Request::default() };
    Ok(registry.answer(&request, &mut body)?[9..12].to_owned())
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

/// Pushes an image. Returns it, and the number of blobs that had to be sent.
fn push(registry: &Registry, is_classic: bool, layers: &[&str]) -> (Image, usize) {
    let config = layers.join("+").into_bytes();
    let mut sent = 0;
    let mut upload = |bytes: &[u8]| {
        let digest = digest(bytes);
        if send(registry, "HEAD", &format!("blobs/{digest}"), b"").unwrap() == "404" {
            sent += 1;
            let commit = format!("blobs/uploads/1?digest={}", digest.replace(':', "%3A"));
            if is_classic {
                send(registry, "PATCH", "blobs/uploads/1", bytes).unwrap();
            }
            send(registry, "PUT", &commit, if is_classic { b"" } else { bytes }).unwrap();
        }
        json!({ "digest": digest })
    };
    let listed = Vec::from_iter(layers.iter().map(|layer| upload(&gzip(layer))));
    let mut top = json!({ "layers": listed, "config": upload(&config) }).to_string().into_bytes();
    if !is_classic {
        send(registry, "PUT", &format!("manifests/{}", digest(&top)), &top).unwrap();
        let entry = json!({ "digest": digest(&top), "platform": { "architecture": "amd64" } });
        top = json!({ "manifests": [{ "digest": "other" }, entry] }).to_string().into_bytes();
    }
    send(registry, "PUT", "manifests/latest", &top).unwrap();
    let id = digest(if is_classic { &config } else { &top });
    (Image { id, is_classic, ..classic_image(layers) }, sent)
}

fn classic_image(layers: &[&str]) -> Image {
    Image {
        id: digest(layers.join("+").as_bytes()),
        arch: "amd64".to_owned(),
        size: layers.concat().len() as u64,
        layers: layers.iter().map(|layer| digest(layer.as_bytes())).collect(),
        is_classic: true,
    }
}

/// Returns the output of `docker save`, in which a repeated layer is a link.
fn saved(layers: &[&str]) -> Vec<u8> {
    let names = Vec::from_iter((0..layers.len()).map(|index| format!("{index}/layer.tar")));
    let listing = json!([{ "Config": "id.json", "Layers": names }]).to_string();
    let config = layers.join("+");
    let files = names.iter().map(String::as_str).zip(layers.iter().copied()).rev();
    let others = [("0/VERSION", "1.0"), ("id.json", &*config), ("manifest.json", &*listing)];
    let mut builder = tar::Builder::new(Vec::new());
    let mut written = BTreeMap::new();
    for (name, text) in files.chain(others) {
        let mut header = tar::Header::new_gnu();
        if let Some(first) = written.insert(text, name) {
            header.set_entry_type(tar::EntryType::Symlink);
            header.set_size(0);
            builder.append_link(&mut header, name, format!("../{first}")).unwrap();
        } else {
            header.set_entry_type(tar::EntryType::Regular);
            header.set_size(text.len() as u64);
            builder.append_data(&mut header, name, text.as_bytes()).unwrap();
        }
    }
    builder.into_inner().unwrap()
}

fn files(pieces: Vec<Piece>, chunks: &Chunks) -> BTreeMap<String, Vec<u8>> {
    let bytes = |piece| match piece {
        Piece::Bytes(bytes) => bytes,
        Piece::Chunks(ids) => ids.iter().flat_map(|id| chunks[id].clone()).collect(),
    };
    let archive = Vec::from_iter(pieces.into_iter().flat_map(bytes));
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(archive.as_slice()).entries().unwrap() {
        let mut entry = entry.unwrap();
        let mut content = Vec::new();
        entry.read_to_end(&mut content).unwrap();
        assert!(files.insert(entry.path().unwrap().display().to_string(), content).is_none());
    }
    files
}

#[test]
fn only_layers_that_the_store_lacks_are_sent_and_the_archive_has_all() {
    // The second store finds the records of the first.
    let records = tempfile::tempdir().unwrap();
    let mut chunks = Chunks::new();
    for is_classic in [true, false] {
        let stored = |text: &str| if is_classic { text.as_bytes().to_vec() } else { gzip(text) };
        for (top, loses_base, expected) in [("1", false, 3), ("2", false, 2), ("2", true, 1)] {
            let top = format!("{is_classic} {top}");
            let layers = ["base", &top, "base"];
            chunks.retain(|_, chunk| !loses_base || *chunk != stored("base"));
            let (image, sent, pieces) =
                with_registry((records.path(), &mut chunks), is_classic, |registry| {
                    let (image, sent) = push(registry, is_classic, &layers);
                    let pieces = pieces(&image, &registry.received()).unwrap();
                    (image, sent, pieces)
                });
            assert_eq!(sent, expected, "{top}");
            let files = files(pieces, &chunks);
            let parsed = |name| serde_json::from_slice::<Value>(&files[name]).unwrap();
            let names = parsed("manifest.json")[0]["Layers"].as_array().unwrap().clone();
            let found = names.iter().map(|name| files[name.as_str().unwrap()].clone());
            assert_eq!(Vec::from_iter(found), layers.map(stored));
            assert!(files.contains_key(&format!("blobs/{}", image.id.replace(':', "/"))));
            assert!(is_classic || parsed("index.json")["manifests"][0]["digest"] == image.id);
        }
    }
}

#[test]
fn a_save_gives_the_archive_and_the_chunks_of_a_push() {
    let records = tempfile::tempdir().unwrap();
    let large = String::from_iter((0..500_000).map(|number: u32| number.to_string()));
    let layers = ["twice", &large, "twice", "top"];
    let image = classic_image(&layers);
    let mut chunks = Chunks::new();
    let by_save = with_registry((records.path(), &mut chunks), true, |registry| {
        let received = save::receive(saved(&layers).as_slice(), &image, &registry.store);
        pieces(&image, &received.unwrap()).unwrap()
    });
    let by_push = with_registry((records.path(), &mut Chunks::new()), true, |registry| {
        push(registry, true, &layers);
        pieces(&image, &registry.received()).unwrap()
    });
    assert_eq!(by_save, by_push);
    assert_eq!(files(by_push, &chunks).len(), 5);
}

#[test]
fn a_save_that_ends_early_gives_no_archive() {
    let image = classic_image(&["a", "b"]);
    let whole = saved(&["a", "b"]);
    // The listing is in the last block before the two that end a tar file.
    let listing_at = whole.len() - 3 * 512;
    with_registry((Path::new(""), &mut Chunks::new()), true, |registry| {
        for length in (0..=listing_at).step_by(256) {
            let received = save::receive(&whole[..length], &image, &registry.store);
            assert!(received.and_then(|received| pieces(&image, &received)).is_err(), "{length}");
        }
    });
}

#[test]
fn a_layer_counts_as_known_if_it_was_pushed_and_is_still_stored() {
    let records = tempfile::tempdir().unwrap();
    let mut chunks = Chunks::new();
    let has_half_of = |chunks: &mut Chunks, layers: &[&str]| {
        let image = classic_image(layers);
        with_registry((records.path(), chunks), true, |registry| registry.has_half_of(&image))
    };
    assert!(!has_half_of(&mut chunks, &["base", "lib", "1"]));
    with_registry((records.path(), &mut chunks), true, |registry| {
        push(registry, true, &["base", "lib", "1"])
    });
    assert!(has_half_of(&mut chunks, &["base", "lib", "2"]));
    assert!(has_half_of(&mut chunks, &["base", "lib", "longer"]));
    assert!(!has_half_of(&mut chunks, &["base", "lib", "very much longer"]));
    assert!(!has_half_of(&mut chunks, &["new base", "lib", "1"]));
    chunks.retain(|_, chunk| chunk.as_slice() != b"base");
    assert!(!has_half_of(&mut chunks, &["base", "lib", "longer"]));
}

#[test]
fn a_push_that_is_not_the_image_gives_no_archive() {
    let records = tempfile::tempdir().unwrap();
    for is_classic in [true, false] {
        with_registry((records.path(), &mut Chunks::new()), is_classic, |registry| {
            let claimed = format!("blobs/uploads/1?digest={}", digest(b"one"));
            assert!(send(registry, "PUT", &claimed, b"other").is_err());
            let (image, _) = push(registry, is_classic, &["a", "b"]);
            let other = Image { id: digest(b""), ..push(registry, is_classic, &["a", "b"]).0 };
            assert!(pieces(&other, &registry.received()).is_err());
            registry.received().blobs.remove(&digest(&gzip("a")));
            assert!(pieces(&image, &registry.received()).is_err());
        });
    }
}

#[test]
fn only_a_request_with_the_password_is_admitted() {
    let registry = Registry::new("secret", true, Records("".into()), mpsc::channel(1).0);
    let head = |header: &str| format!("HEAD /v2/ HTTP/1.1\r\n{header}\r\n\r\n");
    for (text, expected) in [
        (head("authorization: Basic amFjbzpzZWNyZXQ="), Some(true)),
        (head("Authorization: Basic amFjbzpzZWNyZXM="), Some(false)),
        (head("Host: a"), Some(false)),
        (head(&format!("Host: {}", "a".repeat(9_000))), None),
        ("\x16\x03\x01".to_owned(), None),
    ] {
        let request = Request::read(&mut text.as_bytes()).now_or_never().unwrap();
        assert_eq!(request.map(|request| registry.admits(&request)), expected, "{text}");
    }
}

#[test]
fn a_body_that_ends_early_is_an_error() {
    for (input, length, expected) in [
        ("abcdef", Some(4), Some("abcd")),
        ("abc", Some(4), None),
        ("2\r\nab\r\nA\r\n0123456789\r\n0\r\n\r\n", None, Some("ab0123456789")),
        ("2\r\nab\r\n", None, None),
        ("2\r\na", None, None),
    ] {
        let read = io::read_to_string(Body::new(&mut input.as_bytes(), length));
        assert_eq!(read.ok().as_deref(), expected, "{input}");
    }
}

#[test]
fn an_image_is_pushed_only_where_that_is_safe_and_pays() {
    let containerd = json!([["driver-type", "io.containerd.snapshotter.v1"]]);
    for (field, value, is_classic) in [
        ("DriverStatus", json!([["Backing Filesystem", "extfs"]]), Some(true)),
        ("DriverStatus", containerd, Some(false)),
        ("OperatingSystem", json!("Docker Desktop"), None),
        ("SecurityOptions", json!(["name=rootless"]), None),
        ("Size", json!(1_000_000), None),
        ("RepoTags", json!([]), None),
        ("Metadata", json!({ "LastTagTime": "0001-01-01T00:00:00Z" }), None),
        ("Manifests", json!([{ "Available": true }, { "Available": false }]), None),
    ] {
        let tagged = json!({ "LastTagTime": "2026-01-02T03:04:05.678+01:00" });
        let mut both = json!({ "Size": 500_000_000, "RepoTags": ["app:1"], "Metadata": tagged });
        both[field] = value;
        assert_eq!(pushable(&both, &both).ok().map(|image| image.is_classic), is_classic, "{both}");
    }
}

#[test]
fn the_number_of_records_is_bounded() {
    let directory = tempfile::tempdir().unwrap();
    for index in 0..RECORDS_MAX + 2 {
        std::fs::write(directory.path().join(index.to_string()), "").unwrap();
    }
    Records(directory.path().to_owned()).prune();
    assert_eq!(directory.path().read_dir().unwrap().count(), RECORDS_MAX);
}
