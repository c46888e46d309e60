//! Remembers the state of the hash within large content, so that joining its next version reads only
//! the chunks after the common prefix. A restart loses the states, which costs one whole read.

use blake3::Hasher;
use jaco_model::ContentId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Chunks between two states: about 10 MB.
const STEP: usize = 16;
/// Allows for 20 GB of content in 6 MB of memory.
const STATES_MAX: usize = 2048;

type Digest = [u8; 32];

/// The prefixes that were hashed since the daemon started.
#[derive(Default)]
pub(crate) struct Prefixes(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// By the digest of the prefix's chunk names. A name stands for the same bytes for ever.
    states: BTreeMap<Digest, Box<Hasher>>,
    /// The digests of the names in those prefixes.
    chunks: BTreeSet<Digest>,
}

impl Prefixes {
    /// Feeds the chunks `names` to `hasher`, and calls `read` for the position of each one that
    /// follows the longest known prefix.
    pub(crate) fn hash<E>(
        &self,
        names: &[ContentId],
        hasher: &mut Hasher,
        read: impl Fn(usize) -> Result<Vec<u8>, E>,
    ) -> Result<(), E> {
        let keys = keys(names);
        let mut start = 0;
        let longest = |known: &Known| {
            keys.iter()
                .enumerate()
                .rev()
                .find_map(|(at, key)| Some((at, known.states.get(key)?.clone())))
        };
        if let Some((step, state)) = longest(&self.known()) {
            *hasher = *state;
            start = (step + 1) * STEP;
        }
        for position in start..names.len() {
            hasher.update(&read(position)?);
            if (position + 1) % STEP == 0 {
                self.remember(
                    keys[position / STEP],
                    hasher,
                    &names[position + 1 - STEP..=position],
                );
            }
        }
        Ok(())
    }

    /// Returns true if a chunk was intact when a known prefix was hashed.
    pub(crate) fn cover(&self, name: &ContentId) -> bool {
        self.known().chunks.contains(&digest(name))
    }

    fn remember(&self, key: Digest, state: &Hasher, chunks: &[ContentId]) {
        let mut known = self.known();
        if known.states.len() >= STATES_MAX {
            *known = Known::default();
        }
        known.states.insert(key, Box::new(state.clone()));
        known.chunks.extend(chunks.iter().map(digest));
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the key of each prefix of whole steps.
fn keys(names: &[ContentId]) -> Vec<Digest> {
    let mut hasher = Hasher::new();
    let extend = |step: &[ContentId; STEP]| {
        for name in step {
            hasher.update(&digest(name));
        }
        *hasher.finalize().as_bytes()
    };
    names.as_chunks().0.iter().map(extend).collect()
}

fn digest(name: &ContentId) -> Digest {
    *blake3::hash(name.as_str().as_bytes()).as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn only_the_chunks_after_a_known_prefix_are_read_and_the_digest_is_the_same() {
        let prefixes = Prefixes::default();
        for (changed, expected) in [(99, 50), (99, 2), (47, 18), (32, 18), (31, 34), (0, 50)] {
            let text = |at: usize| format!("{at} {}", at == changed).repeat(at + 1);
            let names = Vec::from_iter((0..50).map(|at| ContentId::new(text(at))));
            let mut hasher = Hasher::new();
            let reads = Cell::new(0);
            let read = |at| {
                reads.set(reads.get() + 1);
                Ok::<_, ()>(text(at).into_bytes())
            };
            prefixes.hash(&names, &mut hasher, read).unwrap();
            let whole = blake3::hash(String::from_iter((0..50).map(text)).as_bytes());
            assert_eq!((hasher.finalize(), reads.get()), (whole, expected), "{changed}");
            assert!(prefixes.cover(&names[47]) && !prefixes.cover(&names[48]));
        }
    }
}
