//! Pulls images by digest. Replicas that need the same image share one pull.

use super::fault::pull_fault;
use super::local::ArchiveReader;
use super::login::with_logins;
use super::resolve::{lost_build, not_pullable};
use crate::engine::Engine;
use bollard::errors::Error as ClientError;
use bollard::models::CreateImageInfo;
use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::future::{BoxFuture, FutureExt as _, Shared};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use jaco_kit::task;
use jaco_model::entity::ImagePin;
use jaco_model::image::{canonical_repository, familiar};
use jaco_model::name::repository;
use jaco_model::spec::PullPolicy;
use jaco_model::view::Login;
use jaco_model::{DeploymentName, InstanceId};
use jaco_runtime_core::{PullFault, PullReason};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A pull fails after this long without progress. Engines report several times a second while they
/// download or unpack, and their own network timeouts are shorter.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_mins(5);

/// An image that has to be in the engine.
#[derive(Clone, Debug)]
pub struct WantedImage {
    pub pin: ImagePin,
    /// With `Never`, no registry is asked.
    pub policy: PullPolicy,
    /// `os/arch[/variant]`, unless it is the engine's own.
    pub platform: Option<String>,
}

impl WantedImage {
    /// The architecture in its platform.
    pub fn arch(&self) -> Option<String> {
        jaco_model::image::platform_arch(self.platform.as_deref()?)
    }
}

/// The one for whom an image is pulled.
#[derive(Clone, Debug)]
pub enum ImageUser {
    Instance(InstanceId),
    /// A deployment whose services are about to come to this node.
    Deployment(DeploymentName),
}

/// The driver's interface to the cluster's credentials and image copies.
pub trait ImageSources: fmt::Debug + Send + Sync {
    /// The credentials for an image, in the order to try them.
    fn logins<'a>(&'a self, user: &'a ImageUser, pin: &'a ImagePin) -> BoxFuture<'a, Vec<Login>>;

    /// Announces a pull from the registry, so that the image can be removed after its use.
    fn note_pull<'a>(&'a self, pin: &'a ImagePin) -> BoxFuture<'a, ()>;

    /// The image and its size: from the content store or, with `ask_peers`, from another engine.
    fn archive<'a>(
        &'a self,
        image: &'a WantedImage,
        ask_peers: bool,
    ) -> BoxFuture<'a, Result<Option<(ArchiveReader, u64)>, PullFault>>;
}

/// The progress of a pull.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PullProgress {
    /// Layers that are unpacked, or were there before.
    pub layers_done: u32,
    /// Layers known so far.
    pub layers_total: u32,
    /// Bytes downloaded so far.
    pub bytes_done: u64,
    /// Bytes of the layers whose size is known.
    pub bytes_total: u64,
}

impl fmt::Display for PullProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.layers_total > 0 {
            write!(f, "{}/{} layers, ", self.layers_done, self.layers_total)?;
        }
        write!(f, "{}/{} MiB", self.bytes_done >> 20, self.bytes_total.max(self.bytes_done) >> 20)
    }
}

/// The pulls in progress. Cloning shares the table.
#[derive(Clone)]
pub struct PullTable {
    pulls: Arc<Mutex<Pulls>>,
    sources: Option<Arc<dyn ImageSources>>,
}

type Outcome = Result<(), PullFault>;
type Progress = Arc<Mutex<PullProgress>>;

/// The image's exact name and platform.
type Key = (String, Option<String>);

#[derive(Default)]
struct Pulls {
    running: BTreeMap<Key, (Shared<BoxFuture<'static, Outcome>>, Progress)>,
    waiting: BTreeMap<InstanceId, Progress>,
}

impl PullTable {
    pub(crate) fn new(sources: Option<Arc<dyn ImageSources>>) -> PullTable {
        PullTable { pulls: Arc::default(), sources }
    }

    /// The progress of the pull that `instance` is waiting for.
    pub fn progress(&self, instance: &InstanceId) -> Option<PullProgress> {
        self.lock().waiting.get(instance).map(|progress| *lock_unpoisoned(progress))
    }

    /// Pulls an image unless it is present.
    pub(crate) async fn pull(
        &self,
        engine: &Engine,
        user: &ImageUser,
        image: WantedImage,
    ) -> Outcome {
        // A digest cannot go stale: a copy is as good as the registry's, also for `always`.
        if let Some((_, present)) = engine.pinned_image(&image.pin.exact_name()).await?
            && (image.pin.local || image.arch().is_none_or(|arch| arch == present.arch))
        {
            return Ok(());
        }
        let stopwatch = jaco_kit::Stopwatch::start();
        let outcome = self.join(engine, user, image).await;
        if outcome.is_ok() {
            metrics::histogram!("jaco_runtime_pull_seconds").record(stopwatch.elapsed());
        }
        if let ImageUser::Instance(instance) = user {
            self.lock().waiting.remove(instance);
        }
        outcome
    }

    /// Gets an image that belongs to no instance, from the cluster or else from its registry.
    pub async fn fetch(&self, engine: &Engine, image: WantedImage, logins: &[Login]) -> Outcome {
        let pull = Pull { engine: engine.clone(), image, progress: Progress::default() };
        if let Some(sources) = &self.sources
            && let Some(Ok(())) = pull.load(sources.as_ref(), true).await
        {
            return Ok(());
        }
        pull.download(logins).await
    }

    /// Joins the running pull of this image, or starts one.
    fn join(
        &self,
        engine: &Engine,
        user: &ImageUser,
        image: WantedImage,
    ) -> Shared<BoxFuture<'static, Outcome>> {
        let key = (image.pin.exact_name(), image.platform.clone());
        let mut pulls = self.lock();
        let (outcome, progress) = match pulls.running.get(&key) {
            Some(running) => running.clone(),
            None => {
                let progress = Progress::default();
                let pull = Pull { engine: engine.clone(), image, progress: progress.clone() };
                let table = self.clone();
                let user = user.clone();
                let ended = key.clone();
                let run = async move {
                    let download = task::attempt(async {
                        match &table.sources {
                            Some(sources) => pull.try_all(sources.as_ref(), &user).await,
                            None => pull.download(&[]).await,
                        }
                    });
                    let outcome = download.await.unwrap_or_else(|panicked| {
                        Err(PullFault::new(PullReason::Network, panicked.to_string()))
                    });
                    table.lock().running.remove(&ended);
                    outcome
                };
                let started = (run.boxed().shared(), progress);
                pulls.running.insert(key, started.clone());
                started
            }
        };
        if let ImageUser::Instance(instance) = user {
            pulls.waiting.insert(instance.clone(), progress);
        }
        outcome
    }

    fn lock(&self) -> MutexGuard<'_, Pulls> {
        lock_unpoisoned(&self.pulls)
    }
}

impl fmt::Debug for PullTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pulls = self.lock();
        f.debug_struct("PullTable").field("waiting", &pulls.waiting).finish_non_exhaustive()
    }
}

/// Ignores poisoning, because a panic cannot leave these values half written.
fn lock_unpoisoned<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Engine {
    /// Pulls an image from its registry.
    pub async fn pull_image(&self, image: WantedImage, logins: &[Login]) -> Result<(), PullFault> {
        Pull { engine: self.clone(), image, progress: Progress::default() }.download(logins).await
    }
}

struct Pull {
    engine: Engine,
    image: WantedImage,
    progress: Progress,
}

impl Pull {
    async fn try_all(&self, sources: &dyn ImageSources, user: &ImageUser) -> Outcome {
        // A peer sends the whole image. With an older version here, the registry sends only new
        // layers.
        let name = canonical_repository(&self.image.pin.reference);
        let peers_first =
            !self.has_registry() || self.engine.names_in(familiar(&name)).await.is_empty();
        match self.load(sources, peers_first).await {
            Some(Err(fault)) if self.has_registry() => {
                tracing::warn!(name, fault.message, "the cluster's copy of an image did not load")
            }
            Some(outcome) => return outcome,
            None => {}
        }
        sources.note_pull(&self.image.pin).await;
        match self.download(&sources.logins(user, &self.image.pin).await).await {
            Err(fault) if !peers_first => {
                self.load(sources, true).await.and_then(Result::ok).ok_or(fault)
            }
            outcome => outcome,
        }
    }

    fn has_registry(&self) -> bool {
        !self.image.pin.local && self.image.policy != PullPolicy::Never
    }

    /// Loads the cluster's copy, if there is one.
    async fn load(&self, sources: &dyn ImageSources, ask_peers: bool) -> Option<Outcome> {
        let (archive, bytes_total) = match sources.archive(&self.image, ask_peers).await {
            Ok(found) => found?,
            Err(fault) => return Some(Err(fault)),
        };
        let progress = self.progress.clone();
        *lock_unpoisoned(&progress) = PullProgress { bytes_total, ..PullProgress::default() };
        let counted: ArchiveReader = Arc::new(move |ranges| {
            let progress = progress.clone();
            let count = move |bytes: &Vec<u8>| {
                lock_unpoisoned(&progress).bytes_done += bytes.len() as u64;
            };
            archive(ranges).inspect_ok(count).boxed()
        });
        Some(self.engine.load_pinned(&self.image.pin.digest, &counted).await)
    }

    async fn download(&self, logins: &[Login]) -> Outcome {
        let WantedImage { pin, platform, .. } = &self.image;
        if pin.local {
            return Err(lost_build(&pin.reference));
        }
        if !self.has_registry() {
            return Err(not_pullable(&pin.reference));
        }
        let options = CreateImageOptionsBuilder::new()
            .from_image(repository(&pin.reference))
            .tag(&pin.digest);
        let options = options.platform(platform.as_deref().unwrap_or_default()).build();
        let docker = self.engine.client(STALL_TIMEOUT);
        let pull = |credentials| {
            read_progress(
                docker.create_image(Some(options.clone()), None, credentials).boxed(),
                &self.progress,
            )
        };
        with_logins(logins, pull).await.map(drop)
    }
}

async fn read_progress(
    mut stream: impl Stream<Item = Result<CreateImageInfo, ClientError>> + Unpin,
    progress: &Progress,
) -> Outcome {
    let mut layers = Layers::default();
    loop {
        match tokio::time::timeout(STALL_TIMEOUT, stream.next()).await {
            Ok(Some(Ok(line))) => {
                layers.take(&line);
                *lock_unpoisoned(progress) = layers.sum();
            }
            Ok(Some(Err(error))) => return Err(pull_fault(&error)),
            Ok(None) => return Ok(()),
            Err(_) => return Err(pull_fault(&ClientError::RequestTimeoutError)),
        }
    }
}

/// Progress by layer id.
#[derive(Default)]
struct Layers(BTreeMap<String, Layer>);

#[derive(Default)]
struct Layer {
    done: bool,
    bytes: u64,
    size: u64,
}

impl Layers {
    fn take(&mut self, line: &CreateImageInfo) {
        let (Some(id), Some(status)) = (&line.id, &line.status) else { return };
        let detail = line.progress_detail.as_ref();
        let bytes = |count: Option<i64>| {
            count.and_then(|count| u64::try_from(count).ok()).unwrap_or_default()
        };
        let current = bytes(detail.and_then(|detail| detail.current));
        let total = bytes(detail.and_then(|detail| detail.total));
        // Other lines, such as "Pulling from …", have the tag where layers have their id.
        match status.as_str() {
            "Pulling fs layer" | "Waiting" | "Verifying Checksum" | "Extracting" => {
                self.layer(id);
            }
            "Downloading" => {
                let layer = self.layer(id);
                layer.bytes = current;
                layer.size = total.max(current);
            }
            "Download complete" => {
                let layer = self.layer(id);
                layer.bytes = layer.size;
            }
            "Pull complete" | "Already exists" => {
                let layer = self.layer(id);
                layer.done = true;
                layer.bytes = layer.size;
            }
            _ => {}
        }
    }

    fn layer(&mut self, id: &str) -> &mut Layer {
        self.0.entry(id.to_owned()).or_default()
    }

    fn sum(&self) -> PullProgress {
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        PullProgress {
            layers_done: count(self.0.values().filter(|layer| layer.done).count()),
            layers_total: count(self.0.len()),
            bytes_done: self.0.values().map(|layer| layer.bytes).sum(),
            bytes_total: self.0.values().map(|layer| layer.size).sum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str) -> CreateImageInfo {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn progress_adds_up_the_layers() {
        let mut layers = Layers::default();
        for text in [
            r#"{"status":"Pulling from web","id":"v1"}"#,
            r#"{"status":"Pulling fs layer","progressDetail":{},"id":"aa"}"#,
            r#"{"status":"Already exists","progressDetail":{},"id":"bb"}"#,
            r#"{"status":"Downloading","progressDetail":{"current":10,"total":40},"id":"aa"}"#,
        ] {
            layers.take(&line(text));
        }
        let half =
            PullProgress { layers_done: 1, layers_total: 2, bytes_done: 10, bytes_total: 40 };
        assert_eq!(layers.sum(), half);
        layers.take(&line(r#"{"status":"Download complete","progressDetail":{},"id":"aa"}"#));
        layers.take(&line(r#"{"status":"Pull complete","progressDetail":{},"id":"aa"}"#));
        let whole =
            PullProgress { layers_done: 2, layers_total: 2, bytes_done: 40, bytes_total: 40 };
        assert_eq!(layers.sum(), whole);
    }
}
