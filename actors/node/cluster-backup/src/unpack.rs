//! Verifies a backup while it is read, and passes its content on.

use crate::encryption::{Identities, decrypt};
use crate::format::{self, Meta, Reader};
use crate::report::Report;
use crate::{failed_at, invalid};
use jaco_content::Local;
use jaco_kit::error_chain;
use jaco_model::entity::{ClusterMeta, StoredImage};
use jaco_model::{ContentId, Fault};
use jaco_queries::live_content;
use jaco_state::State;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use zeroize::Zeroizing;

const META_MAX: u64 = 16 << 20;
const STATE_MAX: u64 = 2 << 30;
const KEYS_MAX: u64 = 1 << 20;

/// A backup that was read up to its content.
pub(crate) struct Opened<'a> {
    reader: Reader<'a>,
    pub(crate) head: Head,
    pub(crate) keys: Zeroizing<Vec<u8>>,
}

/// The parts of a backup that are kept in memory.
pub(crate) struct Head {
    pub(crate) meta: Meta,
    pub(crate) state: State,
    pub(crate) cluster: ClusterMeta,
}

/// The content that a backup had.
#[derive(Default)]
pub(crate) struct Unpacked {
    pub(crate) content: BTreeSet<ContentId>,
    /// The exported images, with their content.
    pub(crate) images: Vec<StoredImage>,
}

/// Verifies a backup and writes nothing.
pub fn check(input: impl Read, identities: &Identities) -> Result<Report, Fault> {
    let (head, _) = Opened::new(input, identities)?.unpack(None)?;
    Ok(Report::of(&head))
}

impl<'a> Opened<'a> {
    pub(crate) fn new(input: impl Read + 'a, identities: &Identities) -> Result<Self, Fault> {
        let mut reader = Reader::new(decrypt(input, identities)?)?;
        let meta = Meta::parse(&reader.read_whole(format::META, META_MAX)?)?;
        let entry = reader.require(format::STATE, STATE_MAX)?;
        let state = decode_state(&meta, &reader.read(&entry, read_snapshot)?)?;
        let cluster = state.cluster.clone().filter(|cluster| {
            cluster.cluster_id.as_str() == meta.cluster_id
                && state.applied_index == meta.snapshot_index
        });
        let other = || invalid("altered", "meta.json describes another state than state.snap");
        let cluster = Arc::unwrap_or_clone(cluster.ok_or_else(other)?);
        let keys = Zeroizing::new(reader.read_whole(format::KEYS, KEYS_MAX)?);
        Ok(Opened { reader, head: Head { meta, state, cluster }, keys })
    }

    /// Reads the rest into `store`, or only verifies it.
    pub(crate) fn unpack(self, store: Option<&Local>) -> Result<(Head, Unpacked), Fault> {
        let Opened { mut reader, head, .. } = self;
        let mut unpacked = Unpacked::default();
        let mut room = head.meta.content_bytes;
        let mut unseen = live_content(&head.state);
        let mut images = head.meta.images.iter();
        let last = loop {
            let entry = reader.next_entry()?;
            let (name, size) = &entry;
            let id = name.strip_prefix(format::CONTENT).map(ContentId::new);
            let is_image = *name == format::image_name(unpacked.images.len());
            let image = if is_image { images.next() } else { None };
            if name == format::SUMS && images.len() == 0 {
                break entry;
            }
            let is_expected = image.is_some() || id.as_ref().is_some_and(|id| unseen.remove(id));
            if !is_expected {
                return Err(format::unexpected(name, "only content that its state names"));
            }
            room = room.checked_sub(*size).ok_or_else(|| format::too_large(name, room))?;
            let added = reader
                .read(&entry, |file| Ok(store.map(|store| store.add(file)).transpose()?))?;
            if id.as_ref().zip(added.as_ref()).is_some_and(|(id, added)| id != added) {
                return Err(format::altered(name));
            }
            let content = added.unwrap_or(ContentId::new(""));
            unpacked.images.extend(image.map(|image| StoredImage { content, ..image.clone() }));
            unpacked.content.extend(id);
        };
        reader.finish(&last)?;
        Ok((head, unpacked))
    }
}

/// Reads a snapshot, unless its first bytes show that it is none.
fn read_snapshot(file: &mut dyn Read) -> Result<Vec<u8>, Fault> {
    let start = format::read_all(&mut file.take(64))?;
    if let Err(jaco_wire::Error::Magic) = jaco_wire::verify_snapshot(&start) {
        return Err(invalid("foreign", format!("{} is no snapshot", format::STATE)));
    }
    format::read_all(&mut start.as_slice().chain(file))
}

fn decode_state(meta: &Meta, bytes: &[u8]) -> Result<State, Fault> {
    use jaco_state::SnapshotError::{UnknownSection, UnknownVersion};
    use jaco_wiring::Error::{Decode, Snapshot};
    jaco_wiring::decode_state(meta.snapshot_index, bytes).map_err(|error| match &error {
        Decode { source: jaco_wire::Error::UnknownFormat { .. }, .. }
        | Snapshot { source: UnknownSection(_) | UnknownVersion(_), .. } => {
            format::too_new(&meta.jaco_version)
        }
        _ => invalid("damaged", format!("{} is damaged: {}", format::STATE, error_chain(&error))),
    })
}

/// A private directory for what is not verified yet. It is removed when dropped.
pub(crate) struct Staging {
    /// An empty directory inside the locked one, because raft's store locks its own.
    pub(crate) path: PathBuf,
    locked: PathBuf,
    directory: File,
}

impl Staging {
    /// Creates the directory, or empties the one of an interrupted run.
    pub(crate) fn new(locked: PathBuf) -> Result<Staging, Fault> {
        let path = locked.join("files");
        let create = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
            let directory = File::open(&locked)?;
            directory.try_lock().map_err(|_| io::Error::other("another restore is using it"))?;
            fs::remove_dir_all(&path).and_then(|()| fs::create_dir(&path)).map(|()| directory)
        };
        let directory = create().map_err(failed_at(&locked))?;
        Ok(Staging { path, locked, directory })
    }

    /// Syncs the whole file system, which is faster than syncing each file.
    pub(crate) fn sync(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(&self.directory)?)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The next run removes what is left.
        let _ = fs::remove_dir_all(&self.locked);
    }
}
