//! The scheduler core: placement, rollouts, scaling and waiting reasons.
//!
//! On the leader, [`Scheduler`] runs a *pass* over the replicated state and proposes the steps that
//! move it towards the desired state. Steps add and remove slots, place and retire instances,
//! update rollouts, and record why a slot is waiting. An instance is *active* until it is retired.
//!
//! `pass/` has the parts of a pass, and `pass/visit.rs` the order of its decisions. The rules are
//! in `cluster/`, `deploy/`, `jobs/` and `data/`. `placement/` chooses nodes, and `preview/` runs
//! passes for `jaco plan`.
//!
//! Between passes the scheduler keeps only timers, load samples and caches, so a new leader can
//! continue from the state. It does not start containers or route traffic: each node acts on the
//! state itself.
//!
//! Tested by `tests/scheduler/golden.rs`, which runs the scripts in `tests/testdata`, and by
//! `tests/scheduler/properties.rs` and `tests/scheduler/data.rs`.

#![forbid(unsafe_code)]

mod cluster;
mod data;
mod deploy;
mod effect;
mod input;
mod jobs;
mod pass;
mod placement;
mod preview;
mod proposal_timer;
mod scheduler;
mod settings;

pub use data::move_room::check_move;
pub use data::standby_place::standby_node;
pub use effect::Effect;
pub use input::{Dirty, Input};
pub use preview::cancellation::Cancellation;
pub use preview::outlook::{FailoverObstacle, FailoverOutlook};
pub use preview::spec_diff::changed_container_fields;
pub use preview::survival::{Survey, settled, survey, survey_of, survival_without};
pub use preview::{Preview, preview, preview_commands};
pub use scheduler::{Pass, Scheduler};
pub use settings::Settings;
