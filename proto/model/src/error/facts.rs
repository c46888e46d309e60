//! The details of stored faults by which the state and the scheduler decide.
//!
//! They are in the state hash, so these lists change only with a feature level. Each detail reaches
//! its place inside a command. One that the state machine writes itself may differ between members
//! that applied the entry with different versions, and would fence them when the level is raised.

use crate::entity::DataChoice;
use crate::{ErrorCode, Fault};

/// The details that count in the faults of one type of entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Facts {
    /// No detail counts.
    CodeOnly,
    /// The reason why a replica waits, or why its instance does not run.
    Replica,
    /// The failure of a rollout or a revision.
    Rollout,
    /// The failure of work on data, or of a standby.
    Copies,
    /// The refusal of a followed commit.
    Refusal,
}

impl Facts {
    /// Reduces a fault to its code and these details.
    pub fn reduce(self, fault: &mut Fault) {
        fault.message.clear();
        fault.details.retain(|key, _| self.includes(fault.code.as_str(), key));
    }

    /// Returns true if the detail `key` counts in a fault with this code.
    pub fn includes(self, code: &str, key: &str) -> bool {
        // With other codes, `reason` may be a sentence.
        let has_pull_reason = code == ErrorCode::ImagePullFailed.as_str()
            && matches!(self, Facts::Replica | Facts::Rollout);
        self.keys().contains(&key) || (has_pull_reason && key == "reason")
    }

    fn keys(self) -> &'static [&'static str] {
        match self {
            Facts::CodeOnly => &[],
            Facts::Replica => {
                &["by", "condition", "depends_on", "missing_volume", "move", "op", "restore"]
            }
            Facts::Rollout => &["service"],
            Facts::Copies => &["free_copy"],
            Facts::Refusal => &["approves", "confirm", DataChoice::DETAIL],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::PullReason;

    #[test]
    fn the_facts_that_constructors_write_are_kept_and_words_are_not() {
        let bare = || Fault::new(ErrorCode::ImagePullFailed, "");
        for (facts, fault) in [
            (Facts::Replica, bare().with_user("a").with_condition("b").with_dependency("c")),
            (Facts::Replica, bare().with_locking_move(1).with_locking_restore(2)),
            (Facts::Replica, bare().with_missing_volume("a").with_engine_operation("b")),
            (Facts::Rollout, bare().with_service("a").with_pull_reason(PullReason::Auth)),
            (Facts::Copies, bare().with_free_copy(2)),
            (Facts::Refusal, bare().asking_to_share_data().with_approvable_items("a")),
        ] {
            let mut worded = fault.clone().with("hint", "try again");
            worded.message.push_str("it has failed");
            facts.reduce(&mut worded);
            assert_eq!(worded, fault);
        }
    }
}
