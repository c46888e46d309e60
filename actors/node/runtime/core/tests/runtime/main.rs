//! The core against a fake engine in virtual time: golden scripts and random faults.

mod address_checker;
mod backups;
mod data_leases;
mod deploy_backups;
mod engine;
mod fixture;
mod golden;
mod quiesce;
mod random;
mod readiness;
mod recoveries;
mod retired_services;
mod route_ports;
mod script;
mod standbys;
mod start_limit;
mod sync;
mod trace;
mod world;
