//! Labs of projects, images and rollouts.

mod builds;
mod compose;
mod compose_habits;
mod encrypted_files;
mod failing_containers;
mod images;
mod laptop;
mod lifecycle;
mod refusals;
mod rolling_updates;
mod safe_defaults;
mod stopping;
mod up;
mod updates;
