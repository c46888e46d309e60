//! Spares an upload the reading of a large tree that has not changed.
//!
//! A file in the user's cache directory has the tree's fingerprint and the ids of its chunks. The
//! daemon joins those chunks only if it has all of them intact; otherwise the tree is read as usual.

use super::manifest::Checked;
use super::{notices, upload};
use crate::connect::client::Client;
use jaco_endpoints::AddContent;
use jaco_endpoints::view::ContentRequest;
use jaco_manifest::{Loaded, UploadSource};
use jaco_model::ContentId;
use std::fs;
use std::path::PathBuf;

/// The cache of one uploaded path.
pub(crate) struct UploadCache<'a> {
    file: PathBuf,
    path: &'a str,
    /// Taken before the tree is read.
    fingerprint: &'a str,
}

impl<'a> UploadCache<'a> {
    /// Returns `None` for a source without a fingerprint, or a user without a cache directory.
    pub(crate) fn of(checked: &'a Checked, source: &UploadSource) -> Option<UploadCache<'a>> {
        let UploadSource::Path(path) = source else { return None };
        let (path, fingerprint) = checked.fingerprints.get_key_value(path)?;
        let name = notices::digest(&checked.loaded.compose_dir.join(path).to_string_lossy());
        let file = notices::cache_directory()?.join("jaco/uploads").join(name);
        notices::is_own(&file).then_some(UploadCache { file, path, fingerprint })
    }

    /// Completes the upload from the recorded chunks. After a failure, the usual upload reports
    /// whatever is not a missing chunk.
    pub(crate) fn join(&self, client: &Client) -> Option<ContentId> {
        let body = ContentRequest { chunks: self.chunks()? };
        Some(client.call_once(AddContent { body }).ok()?.id)
    }

    fn chunks(&self) -> Option<Vec<ContentId>> {
        let (fingerprint, chunks): (String, _) =
            serde_json::from_slice(&fs::read(&self.file).ok()?).ok()?;
        (fingerprint == self.fingerprint).then_some(chunks)
    }

    /// Records the chunks of the tree, unless it has changed while it was read.
    pub(crate) fn record(&self, loaded: &Loaded, chunks: &[ContentId]) {
        if upload::survey(loaded, self.path).fingerprint.as_deref() == Some(self.fingerprint) {
            self.write(chunks);
        }
    }

    /// If this fails, the next upload reads the tree again.
    fn write(&self, chunks: &[ContentId]) {
        let text = serde_json::json!([self.fingerprint, chunks]).to_string();
        let _ = fs::create_dir_all(self.file.parent().unwrap_or(&self.file))
            .and_then(|()| jaco_kit::write_atomic(&self.file, text.as_bytes()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::input_flags::InputFlags;
    use crate::project::manifest::{Rules, check};

    #[test]
    fn only_a_whole_record_with_the_same_fingerprint_has_chunks() {
        let root = tempfile::tempdir().unwrap();
        let (file, chunks) = (root.path().join("uploads/site"), ["a", "b"].map(ContentId::new));
        let cache = |fingerprint| UploadCache { file: file.clone(), path: "", fingerprint };
        assert_eq!(cache("1").chunks(), None);
        cache("1").write(&chunks);
        assert_eq!([cache("1").chunks(), cache("2").chunks()], [Some(chunks.to_vec()), None]);
        fs::write(&file, r#"["1",["a""#).unwrap();
        assert_eq!(cache("1").chunks(), None);
    }

    #[test]
    fn a_tree_that_no_longer_has_its_fingerprint_is_not_recorded() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("compose.yaml"), "{name: a, services: {a: {image: a}}}")
            .unwrap();
        let flags =
            InputFlags { path: Some(root.path().display().to_string()), ..Default::default() };
        let cache = UploadCache { file: root.path().join("cache"), path: "", fingerprint: "1" };
        cache.record(&check(&flags, &Rules::default()).unwrap().loaded, &[]);
        assert_eq!(cache.chunks(), None);
    }
}
