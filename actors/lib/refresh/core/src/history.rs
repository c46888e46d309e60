//! The guard that keeps a standby from being overwritten with other data, or with older data.
//!
//! A primary may return with an empty volume, or from an old image of its machine. A refresh would
//! then destroy the last good copy.
//!
//! A file beside each part names the part's **history**: a random id, and a count of the refreshes.
//! The file also has the inode and the birth time of the part's root, and a part with another root
//! begins a new history. A move hands the histories to its copies. So a volume that was created anew
//! has another id, and one from an old image of the machine has a lower count.
//!
//! The source stores a higher count before the standby may keep new data. So the standby is ahead
//! only if the source has lost something. It then refuses the source, and is kept as **diverged**.

use jaco_model::{ErrorCode, Fault};
use serde::{Deserialize, Serialize};

/// The identity of a part's root directory, which lasts through reboots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootId {
    pub inode: u64,
    /// In nanoseconds, or 0 if the file system has no birth times.
    pub birth: u64,
}

/// The data of one part over time, on whichever node it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    pub id: u64,
    pub count: u64,
}

/// The history files of the parts of a group, in the order of [`crate::Files::parts`].
pub trait HistoryFiles {
    /// Returns the present root of each part.
    fn roots(&self) -> Result<Vec<RootId>, Fault>;

    /// Returns `None` if the file is absent.
    fn read_history(&self, part: usize) -> Result<Option<Vec<u8>>, Fault>;

    /// Replaces the file, whole and durably or not at all.
    fn replace_history(&mut self, part: usize, bytes: &[u8]) -> Result<(), Fault>;
}

/// The contents of a history file.
#[derive(Serialize, Deserialize)]
struct Stored {
    root: RootId,
    history: History,
}

impl History {
    /// Returns the history of each part, and begins one where there is none. The seed must be random.
    pub fn of_source(files: &mut dyn HistoryFiles, seed: u64) -> Result<Vec<History>, Fault> {
        let mut histories = Vec::new();
        for (part, root) in files.roots()?.into_iter().enumerate() {
            let history = match load(files, part, root)? {
                Some(history) => history,
                None => {
                    let history = History { id: seed.wrapping_add(part as u64), count: 0 };
                    store(files, part, root, history)?;
                    history
                }
            };
            histories.push(history);
        }
        Ok(histories)
    }

    /// Returns the histories of those parts that have one.
    pub fn stored(files: &dyn HistoryFiles) -> Result<Vec<History>, Fault> {
        let mut histories = Vec::new();
        for (part, root) in files.roots()?.into_iter().enumerate() {
            histories.extend(load(files, part, root)?);
        }
        Ok(histories)
    }

    /// Raises and stores each count. Call it after reading data, and before the standby may keep it.
    pub fn advance(files: &mut dyn HistoryFiles) -> Result<Vec<History>, Fault> {
        let mut histories = Vec::new();
        for (part, root) in files.roots()?.into_iter().enumerate() {
            let former = load(files, part, root)?.ok_or_else(history_gone)?;
            let history = History { count: former.count.saturating_add(1), ..former };
            store(files, part, root, history)?;
            histories.push(history);
        }
        Ok(histories)
    }

    /// Lets the copies of a move continue the histories of their source.
    pub fn adopt(files: &mut dyn HistoryFiles, histories: &[History]) -> Result<(), Fault> {
        for (part, (root, history)) in files.roots()?.into_iter().zip(histories).enumerate() {
            store(files, part, root, *history)?;
        }
        Ok(())
    }

    /// Returns the history of one part, if it has one.
    pub(crate) fn of_part(files: &dyn HistoryFiles, part: usize) -> Result<Option<History>, Fault> {
        load(files, part, files.roots()?[part])
    }

    pub(crate) fn store_for(self, files: &mut dyn HistoryFiles, part: usize) -> Result<(), Fault> {
        let root = files.roots()?[part];
        store(files, part, root, self)
    }

    /// Fails unless the source has all that a standby with the histories `held` has.
    ///
    /// Parts are matched by their ids, because they can be renamed, added and dropped.
    pub fn check(held: &[History], source: &[History]) -> Result<(), Fault> {
        let mut n_matched = 0;
        for ours in held {
            let Some(theirs) = source.iter().find(|theirs| theirs.id == ours.id) else { continue };
            if theirs.count < ours.count {
                return Err(History::older_data());
            }
            n_matched += 1;
        }
        if n_matched < held.len().min(source.len()) {
            return Err(other_data());
        }
        Ok(())
    }

    /// Returns the reason for which a standby refuses a source that has gone back in time.
    pub fn older_data() -> Fault {
        let message = "the data of the service is older than the standby, as after its machine was \
                       restored from an image";
        Fault::new(ErrorCode::Conflict, message).with("hint", KEPT)
    }
}

fn load(files: &dyn HistoryFiles, part: usize, root: RootId) -> Result<Option<History>, Fault> {
    let Some(bytes) = files.read_history(part)? else { return Ok(None) };
    let stored = serde_json::from_slice::<Stored>(&bytes).ok();
    Ok(stored.filter(|stored| stored.root == root).map(|stored| stored.history))
}

fn store(
    files: &mut dyn HistoryFiles,
    part: usize,
    root: RootId,
    history: History,
) -> Result<(), Fault> {
    let bytes = serde_json::to_vec(&Stored { root, history }).expect("it consists of numbers");
    files.replace_history(part, &bytes)
}

const KEPT: &str = "the standby's copy is kept; `jaco volume ls` shows it, and `jaco promote --copy` \
                    starts the service on it";

fn other_data() -> Fault {
    let message = "a volume of the service is not the one from which the standby was copied";
    Fault::new(ErrorCode::Conflict, message).with("hint", KEPT)
}

fn history_gone() -> Fault {
    Fault::new(ErrorCode::Conflict, "a volume of the service was replaced during a refresh")
}
