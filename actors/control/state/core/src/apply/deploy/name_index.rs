//! Finds the names that can collide with one, without comparing it with all of them.

use std::collections::BTreeMap;

/// Values by names whose parts are joined by a separator.
pub(super) struct NameIndex<V> {
    separator: char,
    values: BTreeMap<String, Vec<V>>,
}

impl<V> NameIndex<V> {
    pub(super) fn joined_by(separator: char) -> NameIndex<V> {
        NameIndex { separator, values: BTreeMap::new() }
    }

    pub(super) fn insert(&mut self, name: String, value: V) {
        self.values.entry(name).or_default().push(value);
    }

    /// Returns the entries whose names have only the first parts of `name`, all of them, or further
    /// ones. They are in the order of their names.
    pub(super) fn related_to(&self, name: &str) -> impl Iterator<Item = (&str, &V)> {
        let ends = name.match_indices(self.separator).map(|(at, _)| at).chain([name.len()]);
        let not_longer = ends.filter_map(|end| self.values.get_key_value(&name[..end]));
        let stem = format!("{name}{}", self.separator);
        let longer = self
            .values
            .range(stem.clone()..)
            .take_while(move |(other, _)| other.starts_with(&stem));
        let entries = not_longer.chain(longer);
        entries.flat_map(|(other, values)| values.iter().map(move |value| (other.as_str(), value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_finds_what_a_comparison_of_all_names_does(
            names in prop::collection::btree_set("[ab+-]{0,4}", 0..40),
            name in "[ab+-]{0,4}",
        ) {
            let mut index = NameIndex::joined_by('-');
            for other in &names {
                index.insert(other.clone(), ());
            }
            let extends = |long: &str, short: &str| long.starts_with(&format!("{short}-"));
            let is_related =
                |other: &&String| **other == name || extends(other, &name) || extends(&name, other);
            let found = Vec::from_iter(index.related_to(&name).map(|(other, ())| other));
            prop_assert_eq!(found, Vec::from_iter(names.iter().filter(is_related)));
        }
    }
}
