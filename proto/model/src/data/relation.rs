//! The relation of two pieces of data on one node, and the policy that decides if they are shared.
//!
//! Paths are compared by their names. Only a node can follow links.

use super::{DataSource, holds_data, is_broad};
use crate::name::normalise_path;
use std::cmp::Ordering;
use std::path::Path;

/// Placeholders that give each service a directory of its own.
const PRIVATE_PLACEHOLDERS: [&str; 3] = [".Service.", ".Task.Name", ".Task.ID"];

/// The relation of one piece of data to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Same,
    /// It lies below the other.
    Inside,
    /// The other lies below it.
    Contains,
    /// The answer depends on the value of a template.
    MayOverlap,
    Apart,
}

impl Relation {
    /// Returns the relation of the path `own` to the path `other`.
    pub fn of_paths(own: &str, other: &str) -> Relation {
        let own = Path::new(own);
        let other = Path::new(other);
        let mut depends_on_template = false;
        for (ours, theirs) in own.iter().zip(other).filter(|(ours, theirs)| ours != theirs) {
            if !ours.to_string_lossy().contains("{{") && !theirs.to_string_lossy().contains("{{") {
                return Relation::Apart;
            }
            depends_on_template = true;
        }
        if depends_on_template {
            return Relation::MayOverlap;
        }
        match own.iter().count().cmp(&other.iter().count()) {
            Ordering::Equal => Relation::Same,
            Ordering::Greater => Relation::Inside,
            Ordering::Less => Relation::Contains,
        }
    }

    /// Returns true if all the files of the one belong to the other.
    pub fn is_within(self) -> bool {
        matches!(self, Relation::Same | Relation::Inside)
    }
}

impl DataSource {
    /// Returns the relation of this data to `other` on the same node.
    pub fn relation_to(&self, other: &DataSource) -> Relation {
        use DataSource::{Directory, Volume};
        match (self, other) {
            (Directory(own), Directory(other)) => Relation::of_paths(own, other),
            (Volume { name: own, .. }, Volume { name: other, .. }) if own == other => {
                Relation::Same
            }
            _ if self == other => Relation::Same,
            _ => Relation::Apart,
        }
    }

    /// Returns true if a container that mounts `mounted` shares this data.
    pub fn is_reached_by(&self, mounted: &DataSource) -> bool {
        match (self, mounted) {
            (DataSource::Directory(own), DataSource::Directory(other)) => shares_data(own, other),
            _ => self.relation_to(mounted) == Relation::Same,
        }
    }
}

/// Returns true if a mount of the host path `other` shares the data at `own`: they are the same, or
/// one is inside the other and the outer one is not broad.
pub fn shares_data(own: &str, other: &str) -> bool {
    if own.contains("{{") && PRIVATE_PLACEHOLDERS.iter().any(|name| own.contains(name)) {
        return false;
    }
    let own = normalise_path(own);
    let other = normalise_path(other);
    if !holds_data(&own) {
        return false;
    }
    match Relation::of_paths(&own, &other) {
        Relation::Same => true,
        Relation::Inside => !is_broad(&other),
        Relation::Contains => !is_broad(&own),
        Relation::MayOverlap | Relation::Apart => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certain_overlap_below_no_broad_directory_is_shared() {
        for (own, other, relation, is_shared) in [
            ("/data/db", "/data/db/", Relation::Same, true),
            ("/data/db", "/data", Relation::Inside, true),
            ("/data", "/data/db", Relation::Contains, true),
            ("/data/db", "/data/db2", Relation::Apart, false),
            ("/srv", "/srv", Relation::Same, true),
            ("/srv/db", "/srv", Relation::Inside, false),
            ("/var/lib", "/var/lib/db", Relation::Contains, false),
            ("/run/app", "/run/app", Relation::Same, false),
            ("/data/{{.Task.Slot}}", "/data/{{.Task.Slot}}", Relation::Same, true),
            ("/data/{{.Task.ID}}", "/data/{{.Task.ID}}", Relation::Same, false),
            ("/data/{{.Task.Slot}}/db", "/data/1", Relation::MayOverlap, false),
            ("/data/{{.Task.Slot}}/db", "/data/1/web", Relation::Apart, false),
        ] {
            assert_eq!(Relation::of_paths(own, other), relation, "{own} and {other}");
            assert_eq!(shares_data(own, other), is_shared, "{own} and {other}");
        }
    }
}
