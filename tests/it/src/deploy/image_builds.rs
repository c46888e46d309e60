//! Helpers that check which build of an image each node runs.

use crate::{Cluster, IMAGE, Node, Stack, probe};
use anyhow::{Context, Result, ensure};
use jaco_lab::{Host, output, until, until_true};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::Duration;

const BASE_BYTES: u64 = 8_000_000;
/// A smaller image is read with `docker save`.
const LARGE_BYTES: u64 = 32_000_000;

/// Builds the test image on one node under another name, marked with a version.
pub fn build(c: &Cluster, node: usize, tag: &str, version: &str) -> Result<()> {
    c.node(node).host().build_image(tag, IMAGE, version, version.as_bytes())
}

/// Builds an image on the first node, and pushes it to the registry there. Returns its reference.
pub fn publish(c: &Cluster, path: &str, version: &str) -> Result<String> {
    let tag = format!("127.0.0.1:5000/{path}");
    build(c, 0, &tag, version)?;
    push(c.node(0), &tag)?;
    Ok(tag)
}

/// Pushes an image, and leaves no copy in the engine.
pub fn push(node: &Node, tag: &str) -> Result<()> {
    node.host().run_docker(&["push", tag])?;
    node.host().run_docker(&["rmi", tag])
}

/// A deployment with one replica of an image on every node.
pub fn everywhere(name: &str, image: &str) -> Result<Stack> {
    let at_once = json!({ "monitor": "0s", "parallelism": 0 });
    let deploy = json!({ "mode": "global", "update_config": at_once, "rollback_config": at_once });
    let app = probe(
        json!({ "image": image, "pull_policy": "missing", "network_mode": "none", "deploy": deploy }),
    );
    Stack::new(name, json!({ "services": { "app": app } }))
}

/// Waits until every node runs one container, and checks the version that [`build`] gave it.
pub fn all_run(c: &Cluster, stack: &Stack, version: &str) -> Result<()> {
    for node in c.nodes() {
        let only = until("one container", Duration::from_secs(60), || {
            let app = node.container(stack.name(), "app").ok();
            Ok(app.filter(|app| app.state == "running"))
        })?;
        let container = node.engine().inspect(&only.id)?;
        let found = &container["Config"]["Labels"]["file"];
        ensure!(
            found == version,
            "{} runs {found} of {}, not {version}",
            node.name(),
            stack.name()
        );
    }
    Ok(())
}

/// Builds the test image with one more layer, which is large and cannot be compressed.
pub fn build_base(c: &Cluster, node: usize, tag: &str) -> Result<()> {
    c.node(node).host().build_image(tag, IMAGE, "noise", &noise(BASE_BYTES)?)
}

/// Builds an image that is mostly new, and too large for a plain `docker save`.
pub fn build_large(c: &Cluster, node: usize, tag: &str) -> Result<()> {
    c.node(node).host().build_image(tag, IMAGE, "noise", &noise(LARGE_BYTES)?)
}

/// Applies two builds on `base`, from [`build_base`]. The other nodes' engines must read the base
/// for the first, and not for the second.
pub fn only_changed_layers_are_loaded(c: &Cluster, node: usize, base: &str) -> Result<()> {
    let (stack, builder) = (everywhere("layers", "layers")?, c.node(node));
    let counters = || -> Result<Vec<u64>> {
        let others = c.nodes().iter().filter(|node| node.name() != builder.name());
        others.map(|node| bytes_read(node.host())).collect()
    };
    for (version, reads_base) in [("first", true), ("second", false)] {
        builder.host().build_image("layers", base, version, version.as_bytes())?;
        let before = counters()?;
        builder.ok(&["apply", &stack.path(), "--timeout", "60s"])?;
        all_run(c, &stack, version)?;
        for read in counters()?.iter().zip(before).map(|(after, before)| after - before) {
            ensure!((read >= BASE_BYTES) == reads_base, "{read} bytes were read for the {version}");
        }
    }
    builder.ok(&["delete", "layers", "--yes"]).map(drop)
}

/// Pushes two large builds from the engine of `builder` through the daemon of `receiver`. The engine
/// must read the base for the first and not for the second, and be left with no further name. If the
/// two nodes are the same, the engine must have the classic store.
pub fn only_changed_layers_are_read(c: &Cluster, builder: usize, receiver: usize) -> Result<()> {
    let (host, tag) = (c.node(builder).host(), &format!("read-{builder}-{receiver}"));
    let (cache, socket) = (tempfile::tempdir()?, c.node(receiver).socket());
    build_large(c, builder, "large")?;
    for (version, reads_base) in [("first", true), ("second", false)] {
        host.build_image(tag, "large", version, version.as_bytes())?;
        let (before, mut push) =
            (bytes_read(host)?, c.node(builder).command(&["image", "push", tag]));
        output(push.env("JACO_SOCKET", &socket).env("XDG_CACHE_HOME", cache.path()))?;
        let read = bytes_read(host)? - before;
        ensure!((read >= LARGE_BYTES) == reads_base, "{read} bytes were read for the {version}");
        if reads_base && builder == receiver {
            // The daemon has saved the image, and has the engine push it in the background.
            let records = c.node(builder).daemon_dir().join("content/layers");
            until_true("the record of the base", Duration::from_secs(120), || {
                let is_done = has_large_record(&records) && !has_temporary_name(c, builder)?;
                Ok(is_done)
            })?;
            let read = bytes_read(host)? - before;
            ensure!(read >= 2 * LARGE_BYTES, "{read} bytes are too few for a save and a push");
        }
    }
    ensure!(!has_temporary_name(c, builder)?, "a temporary name is left");
    Ok(())
}

fn has_temporary_name(c: &Cluster, node: usize) -> Result<bool> {
    Ok(c.node(node).engine().get("/images/json")?.to_string().contains("127.0.0.1"))
}

fn has_large_record(directory: &Path) -> bool {
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    let texts = files.filter_map(|file| fs::read(file.path()).ok());
    let mut records = texts.filter_map(|text| serde_json::from_slice::<Value>(&text).ok());
    records.any(|record| record["size"].as_u64() >= Some(LARGE_BYTES))
}

fn noise(size: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open("/dev/urandom")?.take(size).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns the bytes that a host's engine has read from files and sockets.
fn bytes_read(host: &Host) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{}/io", host.engine_pid()?))?;
    Ok(text.split_whitespace().nth(1).context("no rchar")?.parse()?)
}
