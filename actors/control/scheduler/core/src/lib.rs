//! The scheduler core: placement, rollouts, scaling and waiting reasons.
//!
//! On the leader, [`Scheduler`] runs a *pass* over the replicated state and proposes the steps that
//! move it towards the desired state. Steps add and remove slots, place and retire instances,
//! update rollouts, and record why a slot is waiting. An instance is *active* until it is retired.
//!
//! `pass.rs` lists the parts of a pass, and `visit.rs` the order of its decisions.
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
mod proposal_timer;
mod scheduler;
mod schedules;
mod settings;

// A pass: the order of its decisions, its parts, and its views of the state.
mod data_leases;
mod decisions;
mod node_status;
mod pass;
mod placer;
mod replacer;
mod revisit;
mod service;
mod slot_view;
mod snapshot;
mod timers;
mod visit;

// Rules for the number of slots and their instances.
mod awaited;
mod dependencies;
mod evictions;
mod fill_slots;
mod jobs;
mod leftovers;
mod move_room;
mod moves;
mod removal;
mod restores;
mod runs;
mod scale;
mod standby_place;
mod standbys;
mod stop;
mod waiting_reasons;

// Rules for rollouts.
mod data_handover;
mod displaced;
mod handover;
mod rollout;
mod rollout_health;
mod rollout_monitor;
mod rollout_steps;
mod siblings;

// Rules for lost nodes.
mod lost_data;
mod node_loss;
mod singleton;

// Rules for optional moves.
mod crash_loop;
mod even_spread;
mod node_load;
mod optional_moves;
mod rebalance;

// Node selection.
mod address_filter;
mod allocations;
mod capacity;
mod filter;
mod requirements;
mod select_node;
mod service_selector;
mod volume_affinity;
mod written_files;

// `jaco plan`.
mod data_ties;
mod preview;
mod preview_nodes;
mod preview_promotions;
mod spec_diff;

pub use effect::Effect;
pub use input::{Dirty, Input};
pub use move_room::check_move;
pub use preview::{Preview, preview, preview_commands};
pub use preview_promotions::promotion_rejection;
pub use scheduler::{Pass, Scheduler};
pub use settings::Settings;
pub use spec_diff::changed_container_fields;
pub use standby_place::standby_node;
