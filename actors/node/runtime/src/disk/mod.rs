//! Finds out what takes the space of this host's disks.
//!
//! `docker system df` is of no use here: it has no bound in time, goes on after its caller has left,
//! and omits logs. So the engine only says where its files are, and the daemon counts them.

mod engine_files;
mod paths;
mod walk;

pub use engine_files::{ContainerFiles, EngineFiles, ImageFiles, LayerFiles, VolumeFiles};
pub use paths::{FileSystem, PathSize, measure_paths, subdirectories};

use futures_util::stream::{self, StreamExt};
use std::collections::BTreeMap;
use std::time::Duration;

const CONCURRENCY: usize = 8;

/// Returns the results that are there within `limit`, each by the position of its task.
async fn finished_within<T>(
    limit: Duration,
    tasks: Vec<impl Future<Output = T>>,
) -> BTreeMap<usize, T> {
    let mut numbered = Vec::new();
    for (index, task) in tasks.into_iter().enumerate() {
        numbered.push(async move { (index, task.await) });
    }
    let results = stream::iter(numbered).buffer_unordered(CONCURRENCY);
    results.take_until(tokio::time::sleep(limit)).collect().await
}
