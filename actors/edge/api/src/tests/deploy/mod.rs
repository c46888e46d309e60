//! Tests of applies, rollouts and what they need.

mod abandoned;
mod deployments;
mod failed_rollouts;
mod history;
mod previews;
pub(crate) mod resources;
mod stop;
mod uploads;
