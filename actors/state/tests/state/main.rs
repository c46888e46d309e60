//! The state machine from outside: commands in, answers, events and state out.

mod acme;
mod addresses;
mod clock;
mod fixture;
mod golden;
mod hashing;
mod levels;
mod limits;
mod members;
mod properties;
mod releases;
mod resources;
mod script;
mod sharing;
mod slot_addresses;
mod snapshot;
