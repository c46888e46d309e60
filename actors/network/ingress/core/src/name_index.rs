//! Immutable hash index by name, for hosts and for the paths of a host.
//!
//! Each slot stores part of the hash, so a lookup usually reads one slot and compares one name.

use jaco_kit_core::hash::{Fnv, mix};
use std::fmt;
use std::slice;
use std::sync::Arc;

/// A value that can be stored in a [`NameIndex`].
pub trait Named {
    fn name(&self) -> &str;
}

impl<V: Named> Named for Arc<V> {
    fn name(&self) -> &str {
        V::name(self)
    }
}

/// A set of values with unique names, with exact, wildcard and prefix lookup.
#[derive(Clone)]
pub struct NameIndex<V> {
    /// Sorted by name.
    sorted: Vec<V>,
    /// Open addressing with linear probing. The length is a power of two; at most half is occupied.
    slots: Vec<Slot>,
    /// Bytes of the longest name.
    longest: usize,
}

/// An entry of the hash table.
#[derive(Clone, Copy)]
struct Slot {
    /// The upper half of the name's hash.
    tag: u32,
    /// One-based index into `sorted`; zero marks a free slot.
    number: u32,
}

const FREE: Slot = Slot { tag: 0, number: 0 };

impl<V: Named> NameIndex<V> {
    /// Looks up an exact name.
    pub fn get(&self, name: &str) -> Option<&V> {
        self.find(Fnv::of(name.bytes()), |found| found == name)
    }

    /// Looks up a host, falling back to its single-label wildcard. `host` must be lower case,
    /// without port or trailing dot.
    pub fn host(&self, host: &str) -> Option<&V> {
        self.get(host).or_else(|| {
            let (_, parent) = host.split_at(host.find('.')?);
            let hash = Fnv::of(b"*".iter().copied().chain(parent.bytes()));
            self.find(hash, |found| found.strip_prefix('*') == Some(parent))
        })
    }

    /// Looks up the longest name that is a prefix of `path` and ends at a segment boundary.
    pub fn prefix(&self, path: &str) -> Option<&V> {
        // FNV is incremental, so one pass yields the hash of every prefix.
        let mut hash = Fnv::default();
        let mut best = None;
        for (at, byte) in path.bytes().enumerate().take(self.longest + 1) {
            if byte == b'/' {
                best = self.find(hash, |found| found == &path[..at]).or(best);
            }
            hash.add(byte);
        }
        if path.len() > self.longest {
            return best;
        }
        self.find(hash, |found| found == path).or(best)
    }

    fn find(&self, hash: Fnv, matches: impl Fn(&str) -> bool) -> Option<&V> {
        let (tag, mut at) = parts(hash);
        loop {
            let slot = self.slots.get(at & self.slots.len().checked_sub(1)?)?;
            let value = self.sorted.get((slot.number as usize).checked_sub(1)?)?;
            if slot.tag == tag && matches(value.name()) {
                return Some(value);
            }
            at += 1;
        }
    }
}

impl<V> NameIndex<V> {
    /// Iterates in name order.
    pub fn iter(&self) -> slice::Iter<'_, V> {
        self.sorted.iter()
    }

    pub fn len(&self) -> usize {
        self.sorted.len()
    }

    pub fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }
}

/// Splits a hash into its tag and the first slot to probe.
fn parts(hash: Fnv) -> (u32, usize) {
    let hash = mix(hash.value());
    let tag = (hash >> 32) as u32;
    let slot = hash as u32;
    (tag, slot as usize)
}

/// Among values with the same name, the last wins.
impl<V: Named> FromIterator<V> for NameIndex<V> {
    fn from_iter<I: IntoIterator<Item = V>>(values: I) -> NameIndex<V> {
        let mut sorted: Vec<V> = values.into_iter().collect();
        // The sort must be stable for the last duplicate to win.
        sorted.sort_by(|a, b| a.name().cmp(b.name()));
        sorted.dedup_by(|later, kept| {
            let is_same = later.name() == kept.name();
            if is_same {
                std::mem::swap(later, kept);
            }
            is_same
        });
        sorted.shrink_to_fit();
        let mut slots = match sorted.len() {
            0 => Vec::new(),
            some => vec![FREE; (2 * some).next_power_of_two()],
        };
        for (value, number) in sorted.iter().zip(1..) {
            let (tag, mut at) = parts(Fnv::of(value.name().bytes()));
            let last = slots.len() - 1;
            while slots[at & last].number != 0 {
                at += 1;
            }
            slots[at & last] = Slot { tag, number };
        }
        let longest = sorted.iter().map(|value| value.name().len()).max().unwrap_or(0);
        NameIndex { sorted, slots, longest }
    }
}

/// Replaces values with the same name and rebuilds the index.
impl<V: Named> Extend<V> for NameIndex<V> {
    fn extend<I: IntoIterator<Item = V>>(&mut self, values: I) {
        *self = std::mem::take(self).into_iter().chain(values).collect();
    }
}

impl<V> IntoIterator for NameIndex<V> {
    type Item = V;
    type IntoIter = std::vec::IntoIter<V>;

    fn into_iter(self) -> std::vec::IntoIter<V> {
        self.sorted.into_iter()
    }
}

impl<V> Default for NameIndex<V> {
    fn default() -> NameIndex<V> {
        NameIndex { sorted: Vec::new(), slots: Vec::new(), longest: 0 }
    }
}

impl<'a, V> IntoIterator for &'a NameIndex<V> {
    type Item = &'a V;
    type IntoIter = slice::Iter<'a, V>;

    fn into_iter(self) -> slice::Iter<'a, V> {
        self.iter()
    }
}

impl<V: PartialEq> PartialEq for NameIndex<V> {
    fn eq(&self, other: &NameIndex<V>) -> bool {
        self.sorted == other.sorted
    }
}

impl<V: Eq> Eq for NameIndex<V> {}

impl<V: fmt::Debug> fmt::Debug for NameIndex<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.sorted).finish()
    }
}
