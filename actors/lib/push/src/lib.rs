//! Reads only the new layers of an image from an engine on this machine (ADR 0030).
//!
//! `docker save` reads every layer, but a push leaves out those that the registry has. The engine
//! therefore pushes to a registry that exists for this one push. The result is the list of chunks of
//! an archive for `docker load`. The command line and the daemon share this crate.
//!
//! The classic store compresses what it pushes, which takes five times as long as a save. The daemon
//! therefore saves an image that is mostly new, and has it pushed in the background.

#![forbid(unsafe_code)]

mod archive;
mod blob;
mod engine;
mod export;
mod http;
mod records;
mod registry;
mod save;
#[cfg(test)]
mod tests;

pub use blob::{Batch, StoreRequest};
pub use export::{SIZE_MIN, export, export_or_save, record_layers};
