//! The loads that need a listing of all images, against a mock engine.

use crate::mock;
use futures_util::{StreamExt, stream};
use jaco_runtime::ArchiveReader;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const MIB: usize = 1 << 20;

/// Returns an archive whose layers have these names and sizes. A name is also the layer's diff id.
fn archive(layers: [(&str, usize); 2]) -> ArchiveReader {
    let names = layers.map(|(name, _)| name);
    let manifest = json!([{ "Config": "config", "Layers": names }]);
    let config = json!({ "architecture": "amd64", "rootfs": { "diff_ids": names } });
    let mut files = Vec::from(layers.map(|(name, size)| (name, vec![b'a'; size])));
    files.push(("config", config.to_string().into()));
    files.push(("manifest.json", manifest.to_string().into()));
    let mut builder = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_ustar();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, name, content.as_slice()).unwrap();
    }
    let bytes = builder.into_inner().unwrap();
    Arc::new(move |ranges| {
        let within = |offset: u64| (offset as usize).min(bytes.len());
        let parts = match ranges {
            Some(ranges) => Vec::from_iter(
                ranges.iter().map(|range| bytes[within(range.start)..within(range.end)].to_vec()),
            ),
            None => vec![bytes.clone()],
        };
        stream::iter(parts).map(Ok).boxed()
    })
}

#[tokio::test]
async fn only_an_image_that_is_still_there_and_covers_nearly_all_spares_the_listing() {
    let is_loaded = Arc::new(AtomicBool::new(false));
    let has_image = is_loaded.clone();
    let reply = move |request: &str| match request {
        "GET /v1.51/images/json" => Some("[]"),
        "GET /v1.51/images/sha256:aa/json" if !has_image.load(Relaxed) => None,
        "POST /v1.51/images/load" => {
            has_image.store(true, Relaxed);
            Some(concat!(r#"{"stream":"Loaded image ID: sha256:aa\n"}"#, "\r\n"))
        }
        _ => Some("{}"),
    };
    let (engine, requests, _directory) = mock::engine(reply).await;
    let lists_images = async |layers| {
        requests.lock().unwrap().clear();
        engine.load_as("app:1", &archive(layers)).await.unwrap();
        requests.lock().unwrap().iter().any(|request| request == "GET /v1.51/images/json")
    };

    let base = ("base", 16 * MIB);
    assert!(lists_images([base, ("first", MIB)]).await);
    assert!(!lists_images([base, ("second", MIB)]).await);
    assert!(lists_images([base, ("large", 33 * MIB)]).await);
    assert!(lists_images([("other", MIB), ("third", MIB)]).await);
    assert!(!lists_images([("other", MIB), ("fourth", MIB)]).await);
    is_loaded.store(false, Relaxed);
    assert!(lists_images([("other", MIB), ("fifth", MIB)]).await);
}
