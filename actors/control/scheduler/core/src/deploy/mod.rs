//! Rules that bring a service to its revision: scaling, dependencies, rollouts, stop and removal.

pub(crate) mod dependencies;
pub(crate) mod fill_slots;
pub(crate) mod handover;
pub(crate) mod removal;
pub(crate) mod rollout;
pub(crate) mod rollout_health;
pub(crate) mod rollout_monitor;
pub(crate) mod rollout_routes;
pub(crate) mod rollout_steps;
pub(crate) mod scale;
pub(crate) mod siblings;
pub(crate) mod stop;
