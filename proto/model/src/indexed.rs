//! Indexes that are built when they are first needed, and are never stored or compared.
//!
//! A question such as "does another service wait for this one?" is asked once for each service. A
//! search would make that quadratic, so it is answered from an index (ADR 0129).

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

/// A field whose value follows from the other fields of its record. A clone starts empty, because
/// a record is cloned in order to be changed.
pub struct Derived<I>(OnceLock<Box<I>>);

impl<I> Derived<I> {
    pub(crate) fn get(&self, build: impl FnOnce() -> I) -> &I {
        self.0.get_or_init(|| Box::new(build()))
    }
}

impl<I> Default for Derived<I> {
    fn default() -> Self {
        Derived(OnceLock::new())
    }
}

impl<I> Clone for Derived<I> {
    fn clone(&self) -> Self {
        Derived::default()
    }
}

impl<I> PartialEq for Derived<I> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<I> Eq for Derived<I> {}

impl<I> fmt::Debug for Derived<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// A collection with an index. It is used and stored as the collection alone. Mutable access
/// discards the index, which therefore cannot be outdated.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Indexed<T, I> {
    items: T,
    index: Derived<I>,
}

impl<T, I> Indexed<T, I> {
    pub(crate) fn index(&self, build: impl FnOnce(&T) -> I) -> &I {
        self.index.get(|| build(&self.items))
    }
}

impl<T, I> From<T> for Indexed<T, I> {
    fn from(items: T) -> Self {
        Indexed { items, index: Derived::default() }
    }
}

impl<T, I> Deref for Indexed<T, I> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.items
    }
}

impl<T, I> DerefMut for Indexed<T, I> {
    fn deref_mut(&mut self) -> &mut T {
        self.index = Derived::default();
        &mut self.items
    }
}

impl<Item, T: FromIterator<Item>, I> FromIterator<Item> for Indexed<T, I> {
    fn from_iter<Items: IntoIterator<Item = Item>>(items: Items) -> Self {
        T::from_iter(items).into()
    }
}

impl<T: fmt::Debug, I> fmt::Debug for Indexed<T, I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.items.fmt(f)
    }
}

impl<T: Serialize, I> Serialize for Indexed<T, I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.items.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>, I> Deserialize<'de> for Indexed<T, I> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Indexed::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(numbers: &Indexed<Vec<u32>, u32>) -> u32 {
        *numbers.index(|items| items.iter().sum())
    }

    #[test]
    fn an_index_is_built_once_for_each_version_of_its_collection() {
        let mut numbers = Indexed::from(vec![1, 2]);
        assert_eq!(sum(&numbers), 3);
        assert_eq!(*numbers.index(|_| unreachable!("it is built")), 3);
        numbers.push(4);
        assert_eq!(sum(&numbers), 7);
    }

    #[test]
    fn an_index_is_neither_stored_nor_compared() {
        let numbers = Indexed::from(vec![1, 2]);
        sum(&numbers);
        assert_eq!(serde_json::to_string(&numbers).unwrap(), "[1,2]");
        assert_eq!(numbers, serde_json::from_str("[1,2]").unwrap());
    }
}
