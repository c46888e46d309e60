//! The reasons why the WAL is not shipped.

use jaco_model::Fault;
use jaco_postgres::version::SUPPORTED;
use std::fmt;

/// A reason why the WAL is not being shipped. Its text follows a "because".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The group has no data directory of PostgreSQL, so there is nothing to explain.
    NoDatabase,
    NotRunning,
    SeveralServers,
    /// The link with this name leads out of the group.
    Outside(String),
    /// The output of `pg_controldata` lacks a valid line with this label.
    UnknownOutput(&'static str),
    UnknownVersion,
    /// The server is in this state.
    NotInProduction(String),
    MinimalLevel,
    /// The server has left the timeline of its last checkpoint.
    NewTimeline,
    NewRun,
    TablespacesChanged,
    /// A file of the server that the WAL does not cover differs from that in the backup.
    FileChanged,
    /// Pages were recycled or rewritten before they were sent.
    Gap,
    /// Too much WAL has accumulated since the last recovery point.
    TooLong,
    /// The WAL is read, but the standby has no recovery point to which it belongs.
    AwaitsPoint,
    /// A file or the replica was out of reach, with this message.
    Failed(String),
}

impl From<Fault> for Obstacle {
    fn from(fault: Fault) -> Obstacle {
        Obstacle::Failed(fault.message)
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Obstacle::NoDatabase => "the data is not that of PostgreSQL",
            Obstacle::NotRunning => "PostgreSQL is not running, or is not ready",
            Obstacle::SeveralServers => "the data belongs to several servers of PostgreSQL",
            Obstacle::Outside(name) => &format!("{name:?} is not on a volume of the service"),
            Obstacle::UnknownOutput(label) => {
                &format!("`pg_controldata` has printed no valid line {label:?}")
            }
            Obstacle::UnknownVersion => {
                &format!("the version of PostgreSQL is not one of {SUPPORTED}")
            }
            Obstacle::NotInProduction(state) => {
                &format!("PostgreSQL is {state:?}, and not \"in production\"")
            }
            Obstacle::MinimalLevel => "`wal_level` is `minimal`; set it to `replica`",
            Obstacle::NewTimeline => "PostgreSQL has made no checkpoint since it left recovery",
            Obstacle::NewRun => "PostgreSQL has stopped or restarted",
            Obstacle::TablespacesChanged => "a tablespace was created or dropped",
            Obstacle::FileChanged => {
                "a file in PostgreSQL's directory has changed that the WAL does not cover"
            }
            Obstacle::Gap => "PostgreSQL has reused a part of its WAL before that was sent",
            Obstacle::TooLong => "no full refresh has succeeded for too long",
            Obstacle::AwaitsPoint => "the standby needs a full refresh first",
            Obstacle::Failed(message) => message,
        };
        formatter.write_str(text)
    }
}
