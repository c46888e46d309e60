//! The decisions of a node about its local backups (ADR 0134, 0135).
//!
//! | module | decides |
//! |---|---|
//! | `store` | what the node records, and what it reports |
//! | `times`, `plan` | which backup or prune runs next, and which one yields |
//! | `budget`, `attempt` | which groups a backup has, and what follows a failure |
//! | `upkeep`, `clock` | what expires, and what goes to make room |
//!
//! Tested by `tests/volumes/local.rs`, `local_attempts.rs` and `local_plans.rs`.

mod attempt;
mod budget;
mod clock;
mod plan;
mod store;
mod times;
mod upkeep;

pub use attempt::{LocalAttempt, is_being_replaced};
pub use budget::{Admission, Demand, Disk, LocalRoom};
pub use clock::SteadyClock;
pub use plan::{LocalPlan, LocalPlanner, LocalWork};
pub use store::{LocalRecord, LocalStore, Stray};
pub use times::{LocalSubject, LocalTimes};
pub use upkeep::{Upkeep, next_upkeep, removal_for_room};
