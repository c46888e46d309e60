//! The reasons for which a file is not the text that it should be.

use std::io;

/// A fault in a file, with its place. The caller adds the file's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {cause}")]
pub struct Error {
    /// Counts from 1.
    pub line: usize,
    /// Counts characters from 1.
    pub column: usize,
    pub cause: Cause,
}

/// The kind of a fault in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("not UTF-8 text; save the file as UTF-8")]
    Encoding,
    #[error("UTF-16 and UTF-8 are mixed, as after `>>` in PowerShell; save the file as UTF-8")]
    MixedEncodings,
    #[error("binary file: it has a NUL byte")]
    Binary,
    #[error("the file is empty")]
    Empty,
    #[error("a second value, where one is expected; remove it, or put # before it")]
    SecondValue,
}

impl Error {
    /// Returns the error for the place after `before`, with which the file begins.
    pub(crate) fn after(before: &str, cause: Cause) -> Error {
        let last_line = before.rsplit('\n').next().unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        Error { line, column: last_line.chars().count() + 1, cause }
    }

    pub(crate) fn in_line(line: usize, cause: Cause) -> Error {
        Error { line, column: 1, cause }
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}
