//! The snapshots, index files and packs of trees that were last used. rustic reads them several times.

use bytes::Bytes;
use rustic_core::Id;
use std::collections::VecDeque;

pub(super) const BYTES_MAX: usize = 24 << 20;

/// Files by their id, the least recently used first.
#[derive(Debug, Default)]
pub(super) struct Cache {
    files: VecDeque<(Id, Bytes)>,
    bytes: usize,
}

impl Cache {
    pub(super) fn get(&mut self, id: &Id) -> Option<Bytes> {
        let index = self.files.iter().rposition(|(cached, _)| cached == id)?;
        let (id, file) = self.files.remove(index)?;
        self.files.push_back((id, file.clone()));
        Some(file)
    }

    pub(super) fn insert(&mut self, id: Id, file: Bytes) {
        self.bytes += file.len();
        while self.bytes > BYTES_MAX
            && let Some((_, oldest)) = self.files.pop_front()
        {
            self.bytes -= oldest.len();
        }
        self.files.push_back((id, file));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_file_makes_room() {
        let mut cache = Cache::default();
        let half = Bytes::from(vec![0; BYTES_MAX / 2]);
        let ids = [1, 2, 3].map(|byte| Id::new([byte; 32]));
        cache.insert(ids[0], half.clone());
        cache.insert(ids[1], half.clone());
        cache.get(&ids[0]);
        cache.insert(ids[2], half);
        assert_eq!(ids.map(|id| cache.get(&id).is_some()), [true, false, true]);
    }
}
