//! The upgrade of a server's data to a later major version, by a dump and a load (ADR 0109).
//!
//! | module | has |
//! |---|---|
//! | [`survey`] | the questions to a server, and the things that a dump would lose without an error |
//! | [`carried`] | the files that the new data takes over from the old |
//! | [`commands`] | the commands that run in the two images |

pub mod carried;
pub mod commands;
pub mod survey;

/// A reason against an upgrade, in words for the owner of the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// A clause, such as `the database old allows no connections`.
    pub finding: String,
    pub remedy: &'static str,
}
