//! The decisions of a node about its volumes. `jaco-volumes` and the simulator act on them.
//!
//! `plan` chooses the next work from the state. For a standby, begin with `scans` and `promotion`.
//!
//! | modules | decide |
//! |---|---|
//! | `pauses` | how often backups and standbys together may pause a group, and which healthchecks it runs for that |
//! | `frequent` | whether and when it makes the backups of `backup.every` |
//! | `local` | the times, the budget and the expiry of local backups |
//! | `retired` | when the volumes of a deleted deployment are set aside, brought back and erased |
//! | `mover`, `convergence`, `retries`, `room` | the steps of a move on its new node |
//! | `source` | the answers of a move's old node |
//! | `standby`, `feed_terms`, `boot_record` | whether a source may feed its standby, and for how long |
//! | `scans`, `cadence`, `base_backup_cadence` | when that source scans, pauses and takes a base backup |
//! | `point_request` | how often it tries for a last recovery point |
//! | `sync`, `relay` | when commits wait for the standby, and where a stream of WAL begins |
//! | `standby_node`, `tracker` | the steps, reports and retries of a standby's node |
//! | `freshness`, `worst_age`, `age_record` | a standby's age, its peak, and its record on the disk |
//! | `promotion`, `fence` | the steps of that node in a promotion |

#![forbid(unsafe_code)]

mod age_record;
mod base_backup_cadence;
mod boot_record;
mod cadence;
mod convergence;
mod feed_terms;
mod fence;
mod frequent;
mod freshness;
mod local;
mod mover;
mod pauses;
mod plan;
mod point_request;
mod promotion;
mod relay;
mod retired;
mod retries;
mod room;
mod scans;
mod source;
mod standby;
mod standby_node;
mod sync;
mod tracker;
mod worst_age;

pub use age_record::{AgeDuties, AgeRecord};
pub use base_backup_cadence::{BaseBackupCadence, WalExtent};
pub use boot_record::{BootRecord, DaemonStop, is_source};
pub use cadence::{Cadence, Circumstances, NextScan, Spacing};
pub use feed_terms::{FeedTerms, cut_wal_within};
pub use fence::{Fence, PromotionChecks, should_stream};
pub use frequent::{
    FrequentAttempt, FrequentTimes, due_maintenance, frequent_groups, group_to_back_up,
};
pub use freshness::{AgeNote, Freshness};
pub use local::{
    Admission, Demand, Disk, LocalAttempt, LocalPlan, LocalPlanner, LocalRecord, LocalRoom,
    LocalStore, LocalSubject, LocalTimes, LocalWork, SteadyClock, Stray, Upkeep, is_being_replaced,
    next_upkeep, removal_for_room,
};
pub use mover::{MoveStep, Mover};
pub use pauses::{PausePurpose, Pauses, Share, SuspendedCheck};
pub use plan::{Work, is_backup, is_performed, next_work};
pub use point_request::PointRequest;
pub use promotion::{damaged_copy, promoted_standby, settle_for_promotion};
pub use relay::{Beats, OpeningStep, WalEnd, has_wal_of_backup, opening_steps};
pub use retired::{RetiredWork, due_retired_work, is_short_of_space, next_eviction};
pub use room::{Need, room_after, unfilled_moves};
pub use scans::{Brake, ScanFacts, ScanScheduler, StreamState, StreamedScans, may_spare_server};
pub use source::{Permission, may_list, may_pause, may_send};
pub use standby::{
    is_check_due, is_checked, is_lent_to_move, is_misjudged, may_feed, must_have_part,
    needs_histories, needs_settling, primary_lost_since, should_maintain, should_retry_promotion,
    standby_at,
};
pub use standby_node::{
    Preparation, StandbyNode, has_same_copies, prepare_connection, report_of_end,
};
pub use sync::{
    SLOT_KEPT_FOR, SyncEffect, SyncInput, SyncPlan, SyncTerms, Synchronizer, must_give_up_slot,
    synchronized_groups,
};
pub use tracker::Tracker;
pub use worst_age::WorstAge;
