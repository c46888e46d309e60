//! The log of PostgreSQL in the agents of a standby (ADR 0073). `jaco_wal` decides, and gets its files,
//! its threads and its lane of the pipe here.

mod kept;
mod pieces;
mod replica;
mod sent;

pub(super) use kept::KeptLog;
pub(crate) use replica::Replica;
pub(super) use sent::SentLog;
