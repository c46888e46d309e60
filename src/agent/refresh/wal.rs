//! The log of PostgreSQL in the agents of a standby (ADR 0073). `jaco_wal` decides, and gets its files,
//! its threads and its lane of the pipe here.

mod kept;
mod pieces;
mod replica;
mod sent;
mod stream_files;

pub(super) use kept::{KeptLog, Laid, streamed_point};
pub(crate) use replica::Replica;
pub(super) use sent::SentLog;
pub(super) use stream_files::{PIECE_BYTES, StreamDirectory};
