//! Tests of the state machine through its public interface.

mod access;
mod assessment;
mod cluster;
mod compatibility;
mod data;
mod events;
mod feature_level;
mod first_apply;
mod fixture;
mod follows;
mod golden;
mod hashing;
mod limits;
mod log_erasures;
mod properties;
mod replay;
mod resources;
mod rollbacks;
mod rotations;
mod runs;
mod script;
mod sentences;
mod snapshot;
mod traffic;
mod work_doc;
