//! Moves the data of a group between two nodes.

mod calls;

pub use calls::{MeasuredPart, MoveProgress, Survey};
