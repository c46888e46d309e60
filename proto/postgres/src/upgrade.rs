//! The upgrade of a server's data to a later major version, by a dump and a load (ADR 0109, ADR 0122).
//!
//! | module | has |
//! |---|---|
//! | [`survey`] | the questions to a server, and the things that a dump would lose without an error |
//! | [`carried`] | the files that the new data takes over from the old |
//! | [`commands`] | the commands that prepare the new data, and start the two servers |
//! | [`login`] | the way of a client to a server |
//! | [`dump`] | the commands that take a database from one server to the other |
//! | [`catalog`] | the comparison of the two servers' schemas, owners, rights and settings |

pub mod carried;
pub mod catalog;
pub mod commands;
pub mod dump;
pub mod login;
pub mod survey;

/// A reason against an upgrade, in words for the owner of the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// A clause, such as `the database old allows no connections`.
    pub finding: String,
    pub remedy: &'static str,
}
