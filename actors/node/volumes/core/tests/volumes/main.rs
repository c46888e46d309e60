//! Tests of the decisions of a node about its volumes.

mod age_record;
mod base_backup_cadence;
mod boot_record;
mod brakes;
mod cadence;
mod feed_terms;
mod frequent;
mod freshness;
mod local;
mod local_attempts;
mod local_plans;
mod mover;
mod pauses;
mod plan;
mod retired;
mod room;
mod samples;
mod source;
mod standby;
mod sync;
