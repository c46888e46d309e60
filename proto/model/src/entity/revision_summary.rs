//! The changes that a revision has made, and their words.

use crate::{Revision, ServiceName};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A short description of a revision, shown as in `add db; change web; remove cache`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum RevisionSummary {
    Changes(Vec<RevisionChange>),
    /// The sentence that was stored below [`crate::level::STORED_CODES`].
    Text(String),
}

/// One difference between a revision and the one before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RevisionChange {
    /// The revision is the first of its deployment.
    Created,
    /// The revision has the content of this earlier one.
    Restored(Revision),
    Added(Vec<ServiceName>),
    /// These services need new containers.
    Replaced(Vec<ServiceName>),
    /// These services have other settings, and keep their containers.
    Adjusted(Vec<ServiceName>),
    Removed(Vec<ServiceName>),
    MaintenanceBegun,
    MaintenanceEnded,
}

impl fmt::Display for RevisionSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RevisionSummary::Changes(changes) if changes.is_empty() => {
                f.write_str("no service changed")
            }
            RevisionSummary::Changes(changes) => {
                f.write_str(&Vec::from_iter(changes.iter().map(ToString::to_string)).join("; "))
            }
            RevisionSummary::Text(text) => f.write_str(text),
        }
    }
}

impl fmt::Display for RevisionChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (verb, services) = match self {
            RevisionChange::Created => return f.write_str("create"),
            RevisionChange::Restored(revision) => return write!(f, "restore revision {revision}"),
            RevisionChange::MaintenanceBegun => return f.write_str("begin maintenance"),
            RevisionChange::MaintenanceEnded => return f.write_str("end maintenance"),
            RevisionChange::Added(services) => ("add", services),
            RevisionChange::Replaced(services) => ("change", services),
            RevisionChange::Adjusted(services) => ("change settings of", services),
            RevisionChange::Removed(services) => ("remove", services),
        };
        let names = Vec::from_iter(services.iter().map(ServiceName::as_str));
        write!(f, "{verb} {}", names.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_and_stored_sentences_are_read_and_shown() {
        for (json, shown) in [
            (r#"["created"]"#, "create"),
            (r#"[{"restored":3}]"#, "restore revision 3"),
            (r#"[{"added":["a","b"]},{"replaced":["c"]}]"#, "add a, b; change c"),
            (r#"[{"adjusted":["a"]},{"removed":["b"]}]"#, "change settings of a; remove b"),
            (r#"["maintenance_begun"]"#, "begin maintenance"),
            (r#"["maintenance_ended"]"#, "end maintenance"),
            ("[]", "no service changed"),
            (r#""adjust web""#, "adjust web"),
        ] {
            let summary: RevisionSummary = serde_json::from_str(json).unwrap();
            assert_eq!(summary.to_string(), shown);
            assert_eq!(serde_json::to_string(&summary).unwrap(), json);
        }
    }
}
