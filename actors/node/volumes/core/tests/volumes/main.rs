//! Tests of the decisions of a node about its volumes.

mod plan;
mod samples;
