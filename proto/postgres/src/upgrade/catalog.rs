//! [`Catalog`]: the schemas, owners, rights and settings of a server, in a form that two versions share.
//!
//! The new server must have each fact of the old one. It may have more, because each version adds objects
//! of its own. All rights on an object are one fact, so a further right is a difference too.

use super::Obstacle;
use std::collections::{BTreeMap, BTreeSet};

/// Prints an [`Object`] for each one in a database. That of `template1` also has the roles.
pub const QUERY: &str = concat!(include_str!("sql/objects.sql"), include_str!("sql/catalog.sql"));

/// A name such as `table public.orders in the database shop`, and a digest for each aspect, such as `owner`.
/// A setting or a function may contain a password, so no value leaves the server.
pub type Object = (String, BTreeMap<String, String>);

/// The aspect of an index or the like that an extension has made, and that its new version may lack.
const FROM_EXTENSION: &str = "from an extension";

/// The facts about all objects of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    facts: BTreeSet<Fact>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Fact {
    object: String,
    aspect: String,
    digest: String,
}

impl Catalog {
    pub fn add(&mut self, objects: Vec<Object>) {
        for (object, aspects) in objects {
            for (aspect, digest) in aspects {
                self.facts.insert(Fact { object: object.clone(), aspect, digest });
            }
        }
    }

    /// Forgets the facts that a `later` catalog of the same server lacks. A server in use may change its
    /// schema at any time, and a dump between the two has only the others for certain.
    pub fn keep_unchanged(&mut self, later: &Catalog) {
        self.facts.retain(|fact| later.facts.contains(fact));
    }

    /// Fails with the first fact that the `new` server lacks.
    pub fn check_carried_to(&self, new: &Catalog) -> Result<(), Obstacle> {
        let marks = self.facts.iter().filter(|fact| fact.aspect == FROM_EXTENSION);
        let optional = BTreeSet::from_iter(marks.map(|fact| &fact.object));
        let lost = self.facts.difference(&new.facts).find(|fact| !optional.contains(&fact.object));
        let Some(Fact { object, aspect, .. }) = lost else { return Ok(()) };
        let finding = if new.facts.iter().any(|fact| fact.object == *object) {
            format!("a dump does not carry the {aspect} of the {object}")
        } else {
            format!("a dump does not carry the {object}")
        };
        let remedy = "take that back in the old server, and repeat it after the upgrade";
        Err(Obstacle { finding, remedy })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads facts of the form `object:aspect:digest`.
    fn catalog(facts: &str) -> Catalog {
        let mut catalog = Catalog::default();
        for fact in facts.split(' ') {
            let parts = Vec::from_iter(fact.split(':').map(str::to_owned));
            catalog.add(vec![(parts[0].clone(), [(parts[1].clone(), parts[2].clone())].into())]);
        }
        catalog
    }

    fn finding(old: &Catalog, new: &str) -> Option<String> {
        old.check_carried_to(&catalog(new)).err().map(|obstacle| obstacle.finding)
    }

    #[test]
    fn a_lost_or_changed_fact_is_named_and_a_further_one_is_no_difference() {
        let old = catalog("table:owner:1 table:rights:2 view:owner:1");
        assert_eq!(finding(&old, "table:owner:1 table:rights:2 view:owner:1 type:owner:1"), None);
        for (new, end) in [
            ("table:owner:1 table:rights:3 view:owner:1", "carry the rights of the table"),
            ("table:rights:2 view:owner:1", "carry the owner of the table"),
            ("table:owner:1 table:rights:2", "carry the view"),
        ] {
            assert!(finding(&old, new).unwrap().ends_with(end), "{new}");
        }
    }

    #[test]
    fn an_extension_may_drop_its_own_index_but_not_that_of_a_user() {
        let mut old = catalog("own:definition:1 added:definition:1");
        old.add(vec![("own".to_owned(), [(FROM_EXTENSION.to_owned(), String::new())].into())]);
        assert_eq!(finding(&old, "added:definition:1"), None);
        assert!(finding(&old, "own:definition:1").unwrap().ends_with("carry the added"));
        assert!(QUERY.contains(&format!("'{FROM_EXTENSION}'")));
    }

    #[test]
    fn only_a_change_during_the_dump_excuses_a_difference() {
        let mut old = catalog("dropped:owner:1 table:owner:1 table:rights:2");
        old.keep_unchanged(&catalog("created:owner:1 table:owner:1 table:rights:3"));
        assert_eq!(finding(&old, "table:owner:1 table:rights:4"), None);
        assert!(finding(&old, "table:owner:2 table:rights:3").is_some());
    }
}
