//! Images across the cluster: look-ups, credentials, and copies without a registry (ADR 0030).
//!
//! It joins this node's engine with the content store and with the engines of the other members.

#![forbid(unsafe_code)]

mod builds;
mod calls;
mod choice;
mod comparisons;
mod config;
mod confined;
mod followed;
mod logins;
mod nameless;
mod peers;
mod policy;
mod pulled;
mod pushed;
mod resolve;
mod stored;

pub use confined::with_build_digests;
pub use jaco_runtime::{Lookup, ResolvedImage, WantedImage};

use jaco_content::{Cluster, Store};
use jaco_model::view::EngineImage;
use jaco_model::{ContentId, ErrorCode, Fault, InstanceId};
use jaco_runtime::{ArchiveReader, DriverHandle, Engine, PullFault, engine_unavailable};
use jaco_state::State;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio::sync::Mutex;

/// The images of the cluster, as one node reaches them.
pub struct Images {
    cluster: Arc<dyn Cluster>,
    store: Arc<Store>,
    driver: Arc<OnceLock<DriverHandle>>,
    /// The archives of this engine's images, by image id. Held during an export, so that ten nodes
    /// that ask cause one.
    exports: Mutex<BTreeMap<String, ContentId>>,
    /// Held during the push that accompanies a save, which takes a core of the host.
    recording: Arc<Mutex<()>>,
    lookups: Mutex<Vec<resolve::Cached>>,
    /// The outcomes for the newest digest of each followed tag, so that a look-up repeats no pull.
    comparisons: Mutex<BTreeMap<comparisons::Comparison, bool>>,
    /// The last known progress of pulls on other nodes.
    progress: Arc<Mutex<BTreeMap<InstanceId, String>>>,
    pulled: Mutex<pulled::PulledImages>,
    /// Has a file for each image in `pulled`.
    notes_dir: PathBuf,
}

impl Images {
    /// `driver` is set once this node is a member.
    pub fn new(
        cluster: impl Cluster,
        store: Arc<Store>,
        driver: Arc<OnceLock<DriverHandle>>,
        data_dir: &Path,
    ) -> Images {
        Images {
            cluster: Arc::new(cluster),
            store,
            driver,
            exports: Mutex::default(),
            recording: Arc::default(),
            lookups: Mutex::default(),
            comparisons: Mutex::default(),
            progress: Arc::default(),
            pulled: Mutex::default(),
            notes_dir: data_dir.join("pulled"),
        }
    }

    fn state(&self) -> Arc<State> {
        self.cluster.states().borrow().clone()
    }

    async fn engine(&self) -> Result<Engine, Fault> {
        let driver = self.driver.get().ok_or_else(engine_unavailable)?;
        driver.connected_engine().await.ok_or_else(engine_unavailable)
    }

    async fn open_archive(&self, archive: &ContentId) -> Result<ArchiveReader, Fault> {
        let reader = self.store.clone().reader(archive.clone()).await?;
        Ok(Arc::new(move |ranges| reader.read(ranges)))
    }

    /// This engine's copy of a pinned image.
    async fn find(&self, exact: &str) -> Result<Option<EngineImage>, Fault> {
        let found = self.engine().await?.pinned_image(exact).await.map_err(failed(exact))?;
        Ok(found.map(|(_, image)| image))
    }
}

impl fmt::Debug for Images {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Images").finish_non_exhaustive()
    }
}

fn failed(image: &str) -> impl FnOnce(PullFault) -> Fault {
    move |fault| {
        let failure = Fault::new(ErrorCode::ImagePullFailed, format!("{image}: {}", fault.message))
            .with_image(image)
            .with_pull_reason(fault.reason);
        match fault.retry_after_ms {
            Some(delay) => failure.with_retry_after_ms(delay),
            None => failure,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_runtime::PullReason;

    #[test]
    fn a_rate_limit_keeps_the_delay_that_the_registry_asks_for() {
        let limit = PullFault::new(PullReason::RateLimited, "too many requests");
        let fault = failed("app")(PullFault { retry_after_ms: Some(1), ..limit });
        assert_eq!(fault.detail("retry_after_ms"), Some("1"));
    }
}
