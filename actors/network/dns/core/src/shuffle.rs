//! Random selection and ordering of the records in an answer, for load balancing.
//!
//! The caller supplies the seed, so tests are reproducible. This RNG is not for security: ids and
//! letter case of upstream queries come from the kernel's RNG.

/// A small seeded RNG (SplitMix64) that samples and shuffles records.
#[derive(Clone, Debug)]
pub struct RecordShuffler(u64);

impl RecordShuffler {
    pub const fn new(seed: u64) -> RecordShuffler {
        RecordShuffler(seed)
    }

    fn next_u64(&mut self) -> u64 {
        jaco_kit_core::hash::splitmix64(&mut self.0)
    }

    /// Returns a number in `0..bound`, or 0 if `bound` is 0.
    fn below(&mut self, bound: usize) -> usize {
        let wide = u128::from(self.next_u64()) * bound as u128;
        (wide >> 64) as usize
    }

    /// Samples at most `MAX` distinct positions from `0..count`, in random order.
    pub(crate) fn pick<const MAX: usize>(&mut self, count: usize) -> Sample<MAX> {
        let len = count.min(MAX);
        let mut picked = Sample { positions: [0; MAX], len };
        // Floyd's sampling: every subset is equally likely, without a list of all positions.
        for (filled, last) in (count - len..count).enumerate() {
            let draw = self.below(last + 1);
            let taken = picked.positions[..filled].contains(&draw);
            picked.positions[filled] = if taken { last } else { draw };
        }
        // Floyd's order is not uniform, so a Fisher-Yates shuffle follows.
        for end in (1..len).rev() {
            picked.positions.swap(end, self.below(end + 1));
        }
        picked
    }
}

/// Positions drawn by [`RecordShuffler::pick`].
#[derive(Debug)]
pub(crate) struct Sample<const MAX: usize> {
    positions: [usize; MAX],
    len: usize,
}

impl<const MAX: usize> Sample<MAX> {
    pub(crate) fn as_slice(&self) -> &[usize] {
        &self.positions[..self.len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn sampled_positions_are_distinct_and_in_range() {
        let mut shuffler = RecordShuffler::new(7);
        for count in 0..80 {
            let picked = shuffler.pick::<25>(count);
            let distinct: BTreeSet<usize> = picked.as_slice().iter().copied().collect();
            assert_eq!(distinct.len(), count.min(25));
            assert!(distinct.iter().all(|at| *at < count));
        }
    }

    #[test]
    fn every_position_comes_first_about_equally_often() {
        let mut shuffler = RecordShuffler::new(1);
        let mut first = [0_u32; 40];
        for _ in 0..40_000 {
            first[shuffler.pick::<25>(40).as_slice()[0]] += 1;
        }
        assert!(first.iter().all(|times| (800..1_200).contains(times)), "{first:?}");
    }
}
