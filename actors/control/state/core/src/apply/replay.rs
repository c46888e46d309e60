//! Replays the log entries of earlier releases by the rules of their feature levels.
//!
//! A daemon that starts applies the entries after its last snapshot again, and an earlier release
//! may have written them. Each entry must have the result that it had then, also if it was refused.
//! Otherwise the state hash differs from that of a member that has a later snapshot.
//!
//! The state tells which rules apply, because the raise of its level is an entry too. A cluster is
//! raised to [`jaco_model::level::FLOOR`] before its daemons serve, so no old rule applies to a
//! cluster in use, except that the floor still stores and hashes sentences. A new cluster passes
//! through this module too: it begins at level 1.
//!
//! | file | has | called by |
//! |---|---|---|
//! | `entities` | the fields and entities that a level does not store | every write |
//! | `sentences` | the sentences that a level stores and hashes | `entities`, and two refusals |
//! | `faults` | the parts of stored faults that a level hashes | the state hash |
//! | `raise` | the records that a raise adds, because lower levels lack them | every raise |
//! | `rules` | the old variants of rules | the rule that has replaced each |
//! | `levels` | the first level of each rule and field | the files above, and rules through [`State::predates`] |
//!
//! Today's rules thus compute today's result, and this module reduces it afterwards where that is
//! possible. To read a rule as it works today, take `predates` as false, and skip the other calls.
//!
//! Texts outside the hash are replayed in today's words. These are the texts of events, and from
//! level 6 on those of most stored errors. Where a level hashes all of an error, as `faults` tells,
//! a change of its words needs the old ones in `sentences`.
//!
//! The level that a command needs plays no part here: its proposer has checked that.
//!
//! Tested by `tests/state/replay`, and with the logs of all releases by `src/daemon/releases.rs`.

mod entities;
mod faults;
mod levels;
mod raise;
mod rules;
mod sentences;

pub(crate) use entities::{as_replied, as_stored, reduce_status};
pub(crate) use faults::as_hashed;
pub(crate) use levels::*;
pub(super) use raise::{backfill, list_member_keys};
pub(crate) use rules::{
    drains_finished_instances, forget_lost_volumes, forgets_with_node, is_used_once,
    presumes_no_volumes, refuse_target_move,
};
pub(super) use sentences::{refusal_of_drain, refusal_of_removal};

use crate::State;

impl State {
    /// Returns true if the cluster is still below `level`, which is a constant of this module.
    pub(crate) fn predates(&self, level: u32) -> bool {
        self.feature_level() < level
    }
}
