//! The changes that users make to follows, and the results of the leader's checks.

use crate::entity::{DataChoice, Follow, FollowSettings, GroupKey, Refusal};
use crate::{DeploymentName, ErrorCode, Fault, Revision};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The most bytes that the state keeps of a message or detail.
const TEXT_MAX: usize = 1_000;
const DETAILS_MAX: usize = 16;

/// A user's change to the follow of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FollowChange {
    /// Adds or replaces the follow. It is held until its head equals what runs.
    Add(Box<FollowSettings>),
    Pause,
    /// Ends a pause and a hold, and has the head applied.
    Resume,
    /// Lets the commit or image go on whose id begins with these digits.
    Approve {
        id: String,
        choice: Option<DataChoice>,
    },
    Remove,
}

/// The follow and the deployment as a check has found them. If either changes, the check is void.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowBasis {
    pub version: u64,
    pub revision: Revision,
}

/// The reading of one commit for one follow, which ends in an apply or a [`FollowFinding`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowCheck {
    pub follow: Arc<Follow>,
    pub basis: FollowBasis,
    pub commit: String,
}

/// The commit behind a follow's apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowedCommit {
    pub basis: FollowBasis,
    pub commit: String,
    /// The keyed digest of its documents and uploads.
    pub result: String,
    /// The new [`Follow::unfollowed`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfollowed: Vec<String>,
}

/// Payload of [`super::Command::ReportFollow`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowReport {
    pub deployment: DeploymentName,
    pub basis: FollowBasis,
    pub news: FollowNews,
}

/// The outcome of a poll, or of a check that has applied nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FollowNews {
    Unreachable(Fault),
    /// The branch can be read again.
    Reachable,
    Checked {
        commit: String,
        finding: FollowFinding,
    },
}

/// The reason why a check has not applied its commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FollowFinding {
    /// Its result is the last one tried.
    Tried,
    /// The commit has what runs, which ends a hold.
    Matches {
        result: String,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        unfollowed: Vec<String>,
    },
    /// The follow is held, and the commit has something else.
    Differs(Fault),
    /// `result` is `None` if the files have none.
    Refused { result: Option<String>, refusal: Refusal },
    /// The check is to be repeated.
    Delayed(Fault),
    /// The check is to be repeated once these groups are backed up.
    NeedsBackups(Vec<GroupKey>),
}

impl FollowNews {
    pub fn unreachable(fault: &Fault) -> FollowNews {
        FollowNews::Unreachable(storable(fault))
    }
}

impl FollowFinding {
    pub fn of_difference(difference: &Fault) -> FollowFinding {
        FollowFinding::Differs(storable(difference))
    }

    pub fn delayed(fault: &Fault) -> FollowFinding {
        FollowFinding::Delayed(storable(fault))
    }

    /// Sorts the error of a check by its remedy: time, a person, or another commit.
    pub fn of_error(fault: &Fault, result: Option<String>) -> FollowFinding {
        let fault = storable(fault);
        if passes(&fault) {
            FollowFinding::Delayed(fault)
        } else if needs_person(&fault) {
            FollowFinding::Refused { result, refusal: Refusal::Blocked(fault) }
        } else {
            FollowFinding::Refused { result, refusal: Refusal::Failed(fault) }
        }
    }
}

fn passes(fault: &Fault) -> bool {
    use ErrorCode::{NodeFenced, NotFound, RevisionConflict, StorageCorrupt, StorageFailed};
    let lacks_image = fault.code == NotFound && fault.image().is_some();
    fault.code.is_retryable()
        || lacks_image
        || matches!(fault.code, RevisionConflict | StorageFailed | StorageCorrupt | NodeFenced)
}

fn needs_person(fault: &Fault) -> bool {
    use ErrorCode::{AlreadyExists, Forbidden, InUse, PrivilegedRequired};
    fault.confirmation().is_some()
        || matches!(fault.code, Forbidden | PrivilegedRequired | AlreadyExists | InUse)
}

/// Bounds an error and removes its control characters, because it may quote a commit or a server.
pub(super) fn storable(fault: &Fault) -> Fault {
    let line =
        |text: &str| text[..text.floor_char_boundary(TEXT_MAX)].replace(char::is_control, " ");
    let details = fault.details.iter().take(DETAILS_MAX);
    Fault {
        code: fault.code,
        message: line(&fault.message),
        details: details.map(|(key, value)| (line(key), line(value))).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_error_is_one_short_line() {
        let text = format!("a\x1b[2J\nb{}", "ü".repeat(TEXT_MAX));
        let stored = storable(&Fault::new(ErrorCode::ParseFailed, &text).with("file", &text));
        assert!(stored.message.starts_with("a [2J bü") && stored.message.len() <= TEXT_MAX);
        assert_eq!(stored.detail("file"), Some(stored.message.as_str()));
    }
}
