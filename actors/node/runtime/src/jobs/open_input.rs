//! Notes of the attached runs whose input has not reached its end.
//!
//! The engine closes a piped input with its connection, and the command takes that for the end. It
//! never closes a terminal, so a shell would wait forever. A note is a file, so that the next daemon
//! learns of the cut as well.

use crate::files::Files;
use crate::watch::Deliver;
use jaco_model::InstanceId;
use jaco_runtime_core::Input;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Tells the core of a cut if it is dropped before [`OpenInput::close`].
pub(crate) struct OpenInput {
    note: PathBuf,
    deliver: Deliver,
    is_open: AtomicBool,
}

impl Files {
    /// The directory of the notes, which are named after their containers.
    pub(crate) fn open_inputs(&self) -> PathBuf {
        self.directory.join("inputs")
    }

    /// Writes the note of the container `name`, and returns its path.
    pub(crate) async fn note_open_input(&self, name: &str) -> PathBuf {
        let note = self.open_inputs().join(name);
        // A full disk must not keep a command from running.
        let _ = tokio::fs::create_dir_all(self.open_inputs()).await;
        let _ = tokio::fs::write(&note, "").await;
        note
    }

    /// Returns the runs that have a note.
    pub(crate) fn noted_inputs(&self) -> Vec<InstanceId> {
        let notes = std::fs::read_dir(self.open_inputs()).into_iter().flatten().flatten();
        notes.filter_map(|note| instance_of(&note.path())).collect()
    }
}

impl OpenInput {
    pub(crate) fn new(note: PathBuf, deliver: Deliver) -> OpenInput {
        OpenInput { note, deliver, is_open: AtomicBool::new(true) }
    }

    /// Records that the input is whole, or that the command has ended without needing its end.
    pub(crate) async fn close(&self) {
        if self.is_open.swap(false, Relaxed) {
            let _ = tokio::fs::remove_file(&self.note).await;
        }
    }
}

impl Drop for OpenInput {
    fn drop(&mut self) {
        if self.is_open.load(Relaxed)
            && let Some(instance) = instance_of(&self.note)
        {
            (self.deliver)(Input::InputCut(instance));
        }
    }
}

impl fmt::Debug for OpenInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.note, f)
    }
}

fn instance_of(note: &Path) -> Option<InstanceId> {
    note.file_name()?.to_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[tokio::test]
    async fn only_an_input_without_an_end_is_cut_for_this_daemon_and_the_next() {
        let (sender, cuts) = std::sync::mpsc::channel();
        let deliver: Deliver = Arc::new(move |input| {
            if let Input::InputCut(instance) = input {
                sender.send(instance.to_string()).unwrap();
            }
        });
        let directory = tempfile::tempdir().unwrap();
        let files = Files { directory: directory.path().into(), content: None };
        let whole = "shop-web.run1.g1";
        let cut = "shop-web.run2.g1";
        OpenInput::new(files.note_open_input(whole).await, deliver.clone()).close().await;
        drop(OpenInput::new(files.note_open_input(cut).await, deliver.clone()));
        assert_eq!(cuts.try_iter().collect::<Vec<_>>(), [cut]);
        assert_eq!(files.noted_inputs(), [cut.parse::<InstanceId>().unwrap()]);
    }
}
