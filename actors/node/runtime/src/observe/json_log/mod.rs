//! The files of the log driver `json-file`, read without the engine (ADR 0111).
//!
//! | step | file |
//! |---|---|
//! | open the files, also while the engine rotates them | `files` |
//! | find the tail, read, and follow | `read` |
//! | turn records into lines, and damage into gaps | `decode` |

mod decode;
mod files;
mod read;
#[cfg(test)]
mod tests;

pub(crate) use decode::{Decoder, encode_record};
pub(crate) use files::LogFiles;
