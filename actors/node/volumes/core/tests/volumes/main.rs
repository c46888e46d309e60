//! Tests of the decisions of a node about its volumes.

mod age_record;
mod cadence;
mod feed_terms;
mod freshness;
mod live_cadence;
mod mover;
mod plan;
mod room;
mod samples;
mod source;
mod standby;
mod sync;
mod unclean_end;
