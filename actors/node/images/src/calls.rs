//! The calls about the images in a node's engine, and their handlers.

use crate::Images;
use crate::comparisons::Comparison;
use jaco_model::view::EngineImage;
use jaco_model::{ContentId, InstanceId};
use jaco_peers::rpc::{Call, Handlers, Method};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Asks for the engine's copy of a pinned image.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Find {
    pub(crate) find: String,
}

impl Call for Find {
    const METHOD: Method = Method::Images;
    /// Applies and pulls wait this long for a dead peer.
    const TIMEOUT: Duration = Duration::from_secs(1);
    type Reply = Option<EngineImage>;
}

/// Exports an image to the node's content store.
#[derive(Serialize, Deserialize)]
pub(crate) struct Export {
    pub(crate) export: EngineImage,
}

impl Call for Export {
    const METHOD: Method = Method::Images;
    const TIMEOUT: Duration = Duration::from_mins(30);
    type Reply = ContentId;
}

/// Asks whether two digests have the same image. The node pulls those that it lacks.
#[derive(Serialize, Deserialize)]
pub(crate) struct Compare {
    pub(crate) compare: Comparison,
}

impl Call for Compare {
    const METHOD: Method = Method::Images;
    const TIMEOUT: Duration = Duration::from_mins(10);
    type Reply = bool;
}

/// Releases archives, and removes the loaded images that nothing needs.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Release {
    pub(crate) release: Vec<ContentId>,
}

impl Call for Release {
    const METHOD: Method = Method::Images;
    const TIMEOUT: Duration = Duration::from_secs(15);
    type Reply = ();
}

/// Asks for the progress of the pull that an instance waits for.
#[derive(Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) progress: InstanceId,
}

impl Call for Progress {
    const METHOD: Method = Method::Images;
    const TIMEOUT: Duration = Duration::from_secs(1);
    type Reply = Option<String>;
}

impl Images {
    /// Adds the handlers of the calls about images.
    pub fn register(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.call(self.clone(), async |images, _, Find { find }| images.find(&find).await);
        handlers.call(self.clone(), async |images, _, Export { export }| {
            images.export(&export, &[]).await
        });
        handlers.call(self.clone(), async |images, _, Compare { compare }| {
            images.compare_here(&compare).await
        });
        handlers.call(self.clone(), async |images, _, Release { release }| {
            images.release_here(release).await
        });
        handlers.call(self.clone(), async |images, _, Progress { progress }| {
            Ok(images.own_progress(&progress))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_peers::rpc::Payload;

    /// Decodes the bytes of a request and encodes them again.
    fn check<C: Call>(bytes: &str) {
        assert_eq!(String::from_utf8_lossy(&C::decode(bytes.into()).unwrap().encode()), bytes);
        assert_eq!(C::METHOD.number(), 15);
    }

    #[test]
    fn the_calls_keep_their_bytes() {
        check::<Find>(r#"{"find":"web@sha256:ab"}"#);
        check::<Export>(
            r#"{"export":{"id":"a","repo_digests":[],"arch":"arm64","size":1,"tagged_at":null}}"#,
        );
        check::<Release>(r#"{"release":["ab"]}"#);
        check::<Progress>(r#"{"progress":"shop-web-0.g3"}"#);
        assert_eq!(().encode(), b"null");
    }
}
