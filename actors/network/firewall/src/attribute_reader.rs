//! A reader that consumes netlink attributes, so that unexpected ones can be detected.

use crate::wire::{attributes, number};
use std::collections::BTreeMap;

/// The attributes that have not been consumed yet.
#[derive(Debug)]
pub(crate) struct AttributeReader<'a>(BTreeMap<u16, &'a [u8]>);

impl<'a> AttributeReader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> AttributeReader<'a> {
        AttributeReader(attributes(bytes).collect())
    }

    /// Takes a value.
    pub(crate) fn bytes(&mut self, kind: u16) -> Option<&'a [u8]> {
        self.0.remove(&kind)
    }

    /// Takes a number.
    pub(crate) fn number(&mut self, kind: u16) -> Option<u32> {
        self.bytes(kind).and_then(number)
    }

    /// Takes a number and returns `None` unless it equals `value`.
    pub(crate) fn expect(&mut self, kind: u16, value: u32) -> Option<()> {
        (self.number(kind)? == value).then_some(())
    }

    /// Ignores these attributes.
    pub(crate) fn skip(&mut self, kinds: &[u16]) {
        for kind in kinds {
            self.0.remove(kind);
        }
    }

    /// Returns `None` if any attribute has not been consumed.
    pub(crate) fn end(&self) -> Option<()> {
        self.0.is_empty().then_some(())
    }
}
