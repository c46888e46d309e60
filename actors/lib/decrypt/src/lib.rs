//! Recognises the files of SOPS and age by their content, and decrypts them with age keys.
//!
//! The result has the bytes that `sops decrypt` or `age -d` prints. This crate opens no file, and
//! no error quotes a private key or decrypted text.

#![forbid(unsafe_code)]

mod age_file;
mod error;
mod form;
mod keys;
mod sops;
#[cfg(test)]
mod tests;

pub use error::Error;
pub use form::Encrypted;
pub use keys::Keys;
