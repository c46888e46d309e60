//! Reads the small text files that users save, in the forms that editors and shells write.
//!
//! A file is UTF-8 or UTF-16, with or without a byte order mark. Its [`Form`] says which white
//! space and comments do not count. The content of a secret or config is not read here, because a
//! container gets it exact to the byte. This crate opens no file, and no error quotes one.

#![forbid(unsafe_code)]

mod encoding;
mod error;
mod form;
mod password;
pub mod samples;

pub use encoding::decode;
pub use error::{Cause, Error};
pub use form::{Form, MAX_BYTES, lines, parse, read, read_bytes};
pub use password::{marked, passwords};
