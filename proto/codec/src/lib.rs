//! The encoders and decoders of entities and commands, behind functions that are not generic.
//!
//! Serde's code is compiled in the crate that names a format. This crate names it, so an edit of the
//! state or of a core compiles none of that code again (ADR 0033).

#![forbid(unsafe_code)]

pub mod entry;
mod json;

pub use json::Json;
