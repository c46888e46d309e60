//! The scheduler core: placement, rollouts, scaling and waiting reasons.
//!
//! On the leader, [`Scheduler`] runs a *pass* over the replicated state and proposes the steps that
//! move it towards the desired state. Steps add and remove slots, place and retire instances,
//! update rollouts, and record why a slot is waiting. An instance is *active* until it is retired.
//!
//! Between passes the scheduler keeps only timers, load samples and caches, so a new leader can
//! continue from the state. It does not start containers or route traffic: each node acts on the
//! state itself.
//!
//! Tested by `tests/golden.rs`, which runs the scripts in `tests/testdata`, and by
//! `tests/properties.rs` and `tests/data.rs`.

#![forbid(unsafe_code)]

// The core and its interface.
mod backups;
mod effect;
mod input;
mod scheduler;
mod schedules;
mod settings;

// A pass and its views of the state.
mod leftovers;
mod pass;
mod proposal_timer;
mod reconcile_service;
mod removal;
mod slot_view;

// Decisions per service.
mod crash_loop;
mod data_handover;
mod dependencies;
mod displaced;
mod even_spread;
mod fill_slots;
mod handover;
mod jobs;
mod node_loss;
mod rebalance;
mod restores;
mod rollout;
mod rollout_steps;
mod runs;
mod scale;
mod singleton;
mod stop;
mod waiting_reasons;

// Node selection.
mod address_filter;
mod allocations;
mod capacity;
mod filter;
mod requirements;
mod select_node;
mod volume_affinity;
mod written_files;

// Health, timers and load.
mod lost_data;
mod node_load;
mod rollout_health;
mod timers;

// `jaco plan`.
mod preview;
mod spec_diff;

pub use effect::Effect;
pub use filter::rejection;
pub use input::{Dirty, Input};
pub use preview::{Preview, preview};
pub use scheduler::{Pass, Scheduler};
pub use settings::Settings;
