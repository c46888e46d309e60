//! Look-ups for other crates that are plain or need private fields. The state machine calls none of
//! them, so an edit needs no feature level.

mod accessors;
pub(crate) mod acme_budget;
mod changes;
pub(crate) mod indexes;
mod one_off;
mod visible;
