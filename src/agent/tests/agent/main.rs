//! The agent's tasks, against a daemon that serves a directory.

#![forbid(unsafe_code)]

mod backup;
mod change;
mod daemon;
mod entry;
mod export;
mod forged;
mod overwrite;
mod refresh;
mod restore;
mod trees;
mod wal_receiver;
mod writer;
