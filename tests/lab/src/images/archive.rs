//! Builds reproducible image archives, so that an image has the same ID on every engine.
//!
//! `docker import` would not work, because it writes the current time into the configuration.

use std::path::Path;
use std::thread;

use anyhow::{Result, bail};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::hosts::host::Host;
use crate::images::tar;
use crate::lab::Lab;

/// The archive of an image from scratch whose only file is `/probe`, also its entrypoint.
pub(crate) fn archive(binary: &[u8], tag: &str) -> Result<Vec<u8>> {
    archive_of(&[("probe", binary)], &json!({ "Entrypoint": ["/probe"] }), tag)
}

/// Like [`archive`], with the given files and configuration.
pub(crate) fn archive_of(
    files: &[(&str, &[u8])],
    config: &serde_json::Value,
    tag: &str,
) -> Result<Vec<u8>> {
    let layer = tar::files(files)?;
    let config = json!({
        "architecture": "amd64",
        "os": "linux",
        "created": "1970-01-01T00:00:00Z",
        "config": config,
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", hex(&layer))] },
        "history": [{ "created": "1970-01-01T00:00:00Z", "created_by": "jaco lab" }],
    })
    .to_string();
    let config_name = format!("{}.json", hex(config.as_bytes()));
    let tag = if tag.contains(':') { tag.to_owned() } else { format!("{tag}:latest") };
    let manifest =
        json!([{ "Config": config_name, "RepoTags": [tag], "Layers": ["layer.tar"] }]).to_string();
    tar::files(&[
        ("manifest.json", manifest.as_bytes()),
        (&config_name, config.as_bytes()),
        ("layer.tar", &layer),
    ])
}

fn hex(content: &[u8]) -> String {
    Sha256::digest(content).iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Host {
    /// Loads (path, content) pairs as image `tag`, which has no entrypoint.
    pub fn import_files(&self, files: &[(&str, &[u8])], tag: &str) -> Result<()> {
        self.load(&archive_of(files, &json!({}), tag)?)
    }

    /// Docker does not sync an image, which a test takes for one that the host has long had.
    fn load(&self, archive: &[u8]) -> Result<()> {
        self.engine().load(archive)?;
        self.sync_disk()
    }
}

impl Lab {
    /// Loads the static binary at `path` as image `tag` on every host, with entrypoint `/probe`.
    pub fn import_probe_everywhere(&self, path: &Path, tag: &str) -> Result<()> {
        self.load_everywhere(&archive(&std::fs::read(path)?, tag)?)
    }

    /// Like [`Lab::import_probe_everywhere`], with (path, content) pairs that include `probe`.
    pub fn import_files_everywhere(&self, files: &[(String, Vec<u8>)], tag: &str) -> Result<()> {
        self.import_image_everywhere(files, &json!({ "Entrypoint": ["/probe"] }), tag)
    }

    /// Like [`Lab::import_files_everywhere`], with a custom OCI image `config`.
    pub fn import_image_everywhere(
        &self,
        files: &[(String, Vec<u8>)],
        config: &serde_json::Value,
        tag: &str,
    ) -> Result<()> {
        let files: Vec<(&str, &[u8])> =
            files.iter().map(|(path, content)| (path.as_str(), content.as_slice())).collect();
        self.load_everywhere(&archive_of(&files, config, tag)?)
    }

    /// Loads an archive in the format of `docker save` on every host.
    pub fn load_everywhere(&self, archive: &[u8]) -> Result<()> {
        thread::scope(|scope| {
            let load = |host: &Host| host.load(archive);
            let loads: Vec<_> =
                self.hosts().iter().map(|host| scope.spawn(move || load(host))).collect();
            loads.into_iter().try_for_each(|load| match load.join() {
                Ok(outcome) => outcome,
                Err(_) => bail!("loading an image panicked"),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_binaries_are_equal_archives() {
        let text = |binary: &[u8], tag| {
            String::from_utf8_lossy(&archive(binary, tag).unwrap()).into_owned()
        };
        assert_eq!(text(b"x", "a:b"), text(b"x", "a:b"));
        assert_ne!(text(b"x", "a:b"), text(b"y", "a:b"));
        assert!(text(b"x", "name").contains(r#""RepoTags":["name:latest"]"#));
        assert_eq!(hex(b""), "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    }
}
