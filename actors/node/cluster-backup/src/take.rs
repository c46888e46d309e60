//! Takes a backup on a running member.
//!
//! All parts are first brought to this node and verified, so that `meta.json` can list what is
//! missing. Then a thread writes them into a stream, as fast as that is read.

use crate::encryption::{RECIPIENTS_MAX, Recipient, encrypt, parse_recipient};
use crate::format::{self, Meta, Writer};
use crate::remote::{Destination, Label};
use crate::{failed_at, internal};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use jaco_content::{Cluster, Local, Store};
use jaco_endpoints::view::{BackupImages, BackupRequest, BackupView};
use jaco_endpoints::view::{UploadBackupRequest, UploadedBackupView};
use jaco_images::Images;
use jaco_kit::{Entropy, task};
use jaco_membership::Host;
use jaco_model::entity::{BackupSchedule, ClusterMeta, ImagePin, StoredImage};
use jaco_model::spec::PullPolicy;
use jaco_model::{ContentId, ErrorCode, Fault, NodeId, WallMs};
use jaco_queries::{content_names, content_of_every_node};
use jaco_raft_core::{Members, Position};
use jaco_state::{State, host_of};
use jaco_targets::{Patience, Targets};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufWriter, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

/// The most requested backups that a node writes at a time.
const RUNNING_MAX: usize = 4;

/// The number of missing parts that a [`BackupView`] names. It travels in a header.
const NAMED_MAX: usize = 20;

pub(crate) const PART: usize = 256 << 10;

/// The bytes of a backup. After an error, those so far are no backup.
pub type Parts = BoxStream<'static, Result<Vec<u8>, Fault>>;

/// A state to back up.
#[derive(Debug)]
pub struct Source {
    pub state: Arc<State>,
    /// The term of the last applied entry.
    pub term: u64,
    /// The leader that has confirmed that the state has all acknowledged writes.
    pub leader: Option<NodeId>,
}

/// The member whose cluster is backed up.
pub trait Member: Cluster {
    /// Returns the newest state that this node can get, also without a leader.
    fn source(&self) -> BoxFuture<'static, Result<Source, Fault>>;

    /// Returns cluster time while this node takes itself for the leader.
    fn time_as_leader(&self) -> Option<WallMs>;
}

/// The backups of one node.
pub struct Backups {
    pub(crate) host: Host,
    pub(crate) member: Box<dyn Member>,
    store: Arc<Store>,
    images: Arc<Images>,
    targets: Arc<dyn Targets>,
    permits: Arc<Semaphore>,
    /// `None` without `backup.schedule`.
    pub(crate) schedule: watch::Sender<Option<BackupSchedule>>,
}

impl std::fmt::Debug for Backups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backups").field("schedule", &self.schedule).finish_non_exhaustive()
    }
}

/// A backup whose parts are all on this node.
pub(crate) struct Prepared {
    pub(crate) meta: Meta,
    source: Source,
    recipients: Vec<Recipient>,
    local: Option<Local>,
    /// The size of each.
    content: BTreeMap<ContentId, u64>,
    exports: Vec<File>,
}

impl Backups {
    pub fn new(
        host: Host,
        member: impl Member,
        store: Arc<Store>,
        images: Arc<Images>,
        targets: Arc<dyn Targets>,
    ) -> Backups {
        let permits = Arc::new(Semaphore::new(RUNNING_MAX));
        let schedule = watch::Sender::new(None);
        Backups { host, member: Box::new(member), store, images, targets, permits, schedule }
    }

    /// Takes a backup for a caller of the API.
    pub async fn take(&self, request: &BackupRequest) -> Result<(BackupView, Parts), Fault> {
        let permit = self.permit()?;
        let source = self.member.source().await?;
        let recipients = self.recipients(&source.state, request)?;
        let prepared = self.prepare(source, recipients, request.images).await?;
        let view = prepared.view();
        Ok((view, prepared.stream(None).inspect(move |_| _ = permit.num_permits()).boxed()))
    }

    /// Takes a backup for a caller of the API, and stores it in a target.
    pub async fn upload(&self, request: UploadBackupRequest) -> Result<UploadedBackupView, Fault> {
        let UploadBackupRequest { target, recipients, images } = request;
        let _permit = self.permit()?;
        let source = self.member.source().await?;
        let recipients = self.required_recipients(&source.state, recipients)?;
        let destination = self.destination(&target, Patience::brief()).await?;
        let prepared = self.prepare(source, recipients, images).await?;
        let backup = prepared.view();
        let label = self.label(&prepared, None);
        let (name, bytes) = destination.upload(prepared.stream(None), &label, self.now()).await?;
        Ok(UploadedBackupView { name, bytes, backup })
    }

    fn permit(&self) -> Result<OwnedSemaphorePermit, Fault> {
        self.permits.clone().try_acquire_owned().map_err(|_| {
            let message = format!("this node is writing {RUNNING_MAX} backups already");
            Fault::new(ErrorCode::TooManyRequests, message).with_retry_after_seconds(5)
        })
    }

    pub(crate) async fn destination(
        &self,
        target: &str,
        patience: Patience,
    ) -> Result<Destination, Fault> {
        let store = self.targets.open(target, true, patience).await?;
        let state = self.member.states().borrow().clone();
        let may_delete = state.backup_targets.get(target).is_some_and(|target| target.prune);
        Ok(Destination { store, may_delete })
    }

    pub(crate) fn label(
        &self,
        Prepared { meta, source, .. }: &Prepared,
        due: Option<WallMs>,
    ) -> Label {
        Label {
            cluster_id: meta.cluster_id.clone(),
            epoch: meta.epoch,
            lineage: Some(source.state.lineage().id),
            snapshot_index: meta.snapshot_index,
            host: String::from_iter(self.member.me().map(|me| host_of(&source.state, &me))),
            due,
            is_cluster_wide: false,
            is_complete: meta.missing.is_empty(),
        }
    }

    /// Returns the public keys of a backup that must be encrypted.
    pub(crate) fn required_recipients(
        &self,
        state: &State,
        recipients: Vec<String>,
    ) -> Result<Vec<Recipient>, Fault> {
        let request = BackupRequest { recipients, ..BackupRequest::default() };
        let recipients = self.recipients(state, &request)?;
        if recipients.is_empty() {
            let message = "there is no key to encrypt to; run `jaco cluster recovery-key create`";
            return Err(Fault::new(ErrorCode::ValidationFailed, message));
        }
        Ok(recipients)
    }

    /// Returns the public keys of the cluster, of this node and of the request.
    fn recipients(&self, state: &State, request: &BackupRequest) -> Result<Vec<Recipient>, Fault> {
        let refuse = |message: String| {
            Err(Fault::new(ErrorCode::ValidationFailed, message).with("field", "recipients"))
        };
        if request.plaintext {
            if !request.recipients.is_empty() {
                return refuse("--plaintext and --recipient exclude each other".into());
            }
            return Ok(Vec::new());
        }
        let field = ClusterMeta::RECOVERY_KEY;
        let own = state
            .cluster
            .iter()
            .filter_map(|cluster| cluster.settings.get(field))
            .map(|key| (key, field));
        let configured =
            self.host.config.backup.recipients.iter().map(|key| (key, "backup.recipients"));
        let requested = request.recipients.iter().map(|key| (key, "recipient"));
        let all: BTreeMap<_, _> = own.chain(configured).chain(requested).collect();
        if all.len() > RECIPIENTS_MAX {
            return refuse(format!("a backup can have at most {RECIPIENTS_MAX} recipients"));
        }
        all.into_iter().map(|(text, field)| parse_recipient(field, text)).collect()
    }

    pub(crate) async fn prepare(
        &self,
        source: Source,
        recipients: Vec<Recipient>,
        images: BackupImages,
    ) -> Result<Prepared, Fault> {
        let state = source.state.clone();
        let local = self.store.local().await;
        let mut content = BTreeMap::new();
        let mut lacking = BTreeSet::new();
        for (id, is_required) in wanted_content(&state, images) {
            let size = if local.is_some() { self.verify(id).await? } else { None };
            if let Some(size) = size {
                content.insert(id.clone(), size);
            } else if is_required {
                lacking.insert(id);
            }
        }
        let mut meta = self.describe(&source);
        let mut exports = Vec::new();
        for pin in wanted_pins(&state, images) {
            let stored = state.images.get(&pin.digest);
            if stored.is_some_and(|stored| content.contains_key(&stored.content)) {
                continue;
            }
            if let Some((image, file)) = self.export(&pin).await? {
                meta.content_bytes += file.metadata().map_err(internal)?.len();
                meta.images.push(stored.map_or(image, |stored| StoredImage::clone(stored)));
                exports.push(file);
                lacking.retain(|id| stored.is_none_or(|stored| stored.content != **id));
            } else if stored.is_none() {
                meta.missing.push(format!("image {}", pin.reference));
            }
        }
        meta.content_bytes += content.values().sum::<u64>();
        if !lacking.is_empty() {
            meta.missing.extend(content_names(&state, |id| lacking.contains(id)));
        }
        Ok(Prepared { meta, source, recipients, local, content, exports })
    }

    fn describe(&self, Source { state, term, leader }: &Source) -> Meta {
        Meta {
            schema_version: format::SCHEMA,
            cluster_id: state.cluster.iter().map(|cluster| cluster.cluster_id.as_str()).collect(),
            epoch: state.lineage().epoch,
            snapshot_index: state.applied_index,
            snapshot_term: *term,
            jaco_version: self.host.version.to_owned(),
            feature_level: state.feature_level(),
            taken_at: WallMs(self.host.clock.wall().0).to_string(),
            leader_at_snapshot: leader.iter().map(|node| host_of(state, node)).collect(),
            ..Meta::default()
        }
    }

    /// Returns the size of some content, or `None` if no reachable node has it intact.
    async fn verify(&self, id: &ContentId) -> Result<Option<u64>, Fault> {
        match self.store.verify(id).await.map_err(Fault::from) {
            Err(fault) if fault.code == ErrorCode::StorageLow => Err(fault),
            outcome => Ok(outcome.ok()),
        }
    }

    /// Exports an image into a file without a name, because tar needs the size first. Returns `None`
    /// if no engine delivers it.
    async fn export(&self, pin: &ImagePin) -> Result<Option<(StoredImage, File)>, Fault> {
        let Ok((image, mut archive)) = self.images.archive_from_engine(pin).await else {
            return Ok(None);
        };
        let directory = &self.host.config.data_dir;
        jaco_content::check_space(directory, image.size)?;
        let path = directory.join(format!("export-{:x}.tmp", Entropy.seed().map_err(internal)?));
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path);
        let file = file.and_then(|file| fs::remove_file(&path).map(|()| file));
        let mut file = tokio::fs::File::from_std(file.map_err(failed_at(&path))?);
        loop {
            match archive.try_next().await {
                Ok(Some(part)) => file.write_all(&part).await.map_err(failed_at(directory))?,
                Ok(None) => break,
                Err(_) => return Ok(None),
            }
        }
        file.flush().await.map_err(failed_at(directory))?;
        Ok(Some((image, file.into_std().await)))
    }
}

/// Returns the content to include. The flag is false for the files of earlier revisions, which only
/// a rollback needs, and which `cluster reset-keys` may have given up.
fn wanted_content(state: &State, images: BackupImages) -> BTreeMap<&ContentId, bool> {
    let used: BTreeSet<_> = current_pins(state).map(|pin| pin.digest).collect();
    let stored = state.images.values().filter(|image| match images {
        BackupImages::None => false,
        BackupImages::Needed => {
            used.contains(&image.digest) || image.pushed && !image.references.is_empty()
        }
        BackupImages::All => true,
    });
    let earlier = state.revisions.values().flat_map(|record| record.spec.files());
    let current = state.deployments.keys().filter_map(|name| state.current(name));
    let required = (current.flat_map(|record| record.spec.files()).map(|file| &file.content))
        .chain(content_of_every_node(state))
        .chain(stored.map(|image| &image.content));
    earlier.map(|file| (&file.content, false)).chain(required.map(|id| (id, true))).collect()
}

/// Returns the images that must come from an engine unless the store has them.
fn wanted_pins(state: &State, images: BackupImages) -> Vec<ImagePin> {
    let unpullable = unpullable_digests(state);
    let pins = current_pins(state).filter(|pin| match images {
        BackupImages::None => false,
        BackupImages::Needed => {
            pin.local || state.images.contains_key(&pin.digest) || unpullable.contains(&pin.digest)
        }
        BackupImages::All => true,
    });
    BTreeMap::from_iter(pins.map(|pin| (pin.digest.clone(), pin))).into_values().collect()
}

/// Returns the images that a restored node would not pull, even if a registry has them.
fn unpullable_digests(state: &State) -> BTreeSet<&String> {
    let mut digests = BTreeSet::new();
    for record in state.deployments.keys().filter_map(|name| state.current(name)) {
        for (name, service) in &record.spec.services {
            if service.container.pull_policy == PullPolicy::Never {
                digests.extend(record.images.get(name).into_iter().flat_map(ImagePin::digests));
            }
        }
    }
    digests
}

/// Returns the images of the current revisions, with a pin for each architecture.
fn current_pins(state: &State) -> impl Iterator<Item = ImagePin> {
    let current = state.deployments.keys().filter_map(|name| state.current(name));
    current.flat_map(|record| record.images.values()).flat_map(|pin| {
        let plain = pin.for_arch("");
        pin.digests().map(move |digest| ImagePin { digest: digest.clone(), ..plain.clone() })
    })
}

impl Prepared {
    fn view(&self) -> BackupView {
        let named = self.meta.missing.iter().take(NAMED_MAX);
        BackupView {
            cluster_id: self.meta.cluster_id.clone(),
            snapshot_index: self.meta.snapshot_index,
            recipients: self.recipients.iter().map(ToString::to_string).collect(),
            missing: named.map(|name| name.chars().take(200).collect()).collect(),
            missing_count: self.meta.missing.len() as u64,
            stale: self.source.leader.is_none(),
        }
    }

    /// Writes the backup on another thread, which ends when the stream is dropped. `unlisted` is a
    /// further key that opens it.
    pub(crate) fn stream(self, unlisted: Option<Recipient>) -> Parts {
        let (sender, mut parts) = mpsc::channel(4);
        let write = move || {
            let mut output = BufWriter::with_capacity(PART, Channel(sender));
            encrypt(&mut output, (&self.recipients, unlisted.as_ref()), |plain| self.write(plain))?;
            output.flush()
        };
        let writer = tokio::spawn(task::awaited("backup-writer", task::blocking(write)));
        let failure = stream::once(writer).filter_map(async |outcome| {
            let error = outcome.unwrap_or_else(|panic| Err(io::Error::other(panic))).err()?;
            tracing::warn!(target: crate::LOG_TARGET, %error, "a backup was not finished");
            let message = format!("cannot write the backup: {error}");
            Some(Err(Fault::new(ErrorCode::StorageFailed, message)))
        });
        stream::poll_fn(move |cx| parts.poll_recv(cx)).map(Ok).chain(failure).boxed()
    }

    fn write(&self, output: &mut dyn Write) -> io::Result<()> {
        let Source { state, term, .. } = &self.source;
        let mut writer = Writer::new(output, state.cluster_time().0 / 1_000);
        writer.add_bytes(format::META, &serde_json::to_vec_pretty(&self.meta)?)?;
        let at = Position { index: state.applied_index, term: *term };
        let snapshot = jaco_wiring::encode_state(state, at, &Members::default());
        writer.add_bytes(format::STATE, &snapshot.map_err(io::Error::other)?)?;
        let keys = self.local.as_ref().map(Local::keys).unwrap_or_default();
        writer.add_bytes(format::KEYS, &keys)?;
        if let Some(local) = &self.local {
            for (id, size) in &self.content {
                let reader = local.reader(id).map_err(io::Error::other)?;
                writer.add(&format!("{}{id}", format::CONTENT), *size, reader)?;
            }
        }
        for (number, mut file) in self.exports.iter().enumerate() {
            file.rewind()?;
            writer.add(&format::image_name(number), file.metadata()?.len(), file)?;
        }
        writer.finish()
    }
}

struct Channel(mpsc::Sender<Vec<u8>>);

impl Write for Channel {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(bytes.to_vec()).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
