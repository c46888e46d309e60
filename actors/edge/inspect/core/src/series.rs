//! Samples in the order of their steps.

use crate::sample::Sample;
use serde::{Deserialize, Serialize};

/// Samples with the numbers of their steps, oldest first. A step without a sample has no entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Series<S>(pub(crate) Vec<(u32, S)>);

impl<S> Default for Series<S> {
    fn default() -> Self {
        Series(Vec::new())
    }
}

impl<S: Sample> Series<S> {
    /// Adds a sample to those of its step. Steps may come in any order.
    pub(crate) fn add(&mut self, step: u32, sample: S) {
        let index = match self.0.last() {
            Some((last, _)) if *last == step => Ok(self.0.len() - 1),
            _ => self.index_of(step),
        };
        match index {
            Ok(index) => self.0[index].1.absorb(sample),
            Err(index) => self.0.insert(index, (step, sample)),
        }
    }

    /// Drops the samples from step `end` on.
    pub(crate) fn truncate(&mut self, end: u32) {
        self.0.retain(|(step, _)| *step < end);
    }

    pub(crate) fn at(&self, step: u32) -> Option<S> {
        Some(self.0[self.index_of(step).ok()?].1)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, S)> {
        self.0.iter().copied()
    }

    fn index_of(&self, step: u32) -> Result<usize, usize> {
        self.0.binary_search_by_key(&step, |(step, _)| *step)
    }
}
