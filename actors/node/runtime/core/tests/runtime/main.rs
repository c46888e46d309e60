//! The core against a fake engine in virtual time: golden scripts and random faults.

mod address_checker;
mod backups;
mod engine;
mod fixture;
mod golden;
mod random;
mod script;
mod trace;
mod world;
