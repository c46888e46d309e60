//! The details about the documents of an apply: a position in them, and the files that they lack.

use crate::{ErrorCode, Fault};
use std::fmt;

/// A place in a file. It is displayed as `file:line:column: `, with which the message begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilePosition<'a> {
    pub file: &'a str,
    pub line: u32,
    pub column: u32,
}

impl fmt::Display for FilePosition<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}: ", self.file, self.line, self.column)
    }
}

texts! {
    /// The name of a secret or config whose content the request lacks.
    "missing_content": with_missing_content, missing_content;
}

impl Fault {
    #[must_use]
    pub fn with_position(self, at: FilePosition<'_>) -> Fault {
        self.with("file", at.file).with("line", at.line).with("column", at.column)
    }

    pub fn position(&self) -> Option<FilePosition<'_>> {
        Some(FilePosition {
            file: self.detail("file")?,
            line: self.detail("line")?.parse().ok()?,
            column: self.detail("column")?.parse().ok()?,
        })
    }

    /// Returns the same fault at another position, if its message begins with its position.
    pub fn moved_to(&self, at: FilePosition<'_>) -> Option<Fault> {
        let sentence = self.message.strip_prefix(&self.position()?.to_string())?;
        Some(Fault { message: format!("{at}{sentence}"), ..self.clone() }.with_position(at))
    }

    /// Builds the refusal that makes a client upload `path`. Clients up to 0.7.0 read its message.
    pub fn not_uploaded(path: &str) -> Fault {
        let message = format!("{path} was not sent with the documents");
        Fault::new(ErrorCode::ValidationFailed, message)
            .with("reason", "required")
            .with("missing_upload", path)
    }

    /// Returns the path that the client has yet to upload.
    pub fn missing_upload(&self) -> Option<&str> {
        if self.code != ErrorCode::ValidationFailed {
            return None;
        }
        // Daemons up to 0.7.0 name the path only in the message.
        self.detail("missing_upload")
            .or_else(|| self.message.strip_suffix(" was not sent with the documents"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_upload_is_found_in_any_words_and_in_those_of_an_older_daemon() {
        let fault = Fault::not_uploaded("./conf");
        let older = Fault::new(fault.code, "./conf was not sent with the documents");
        assert_eq!(fault.message, older.message, "older clients read it");
        assert_eq!(older.missing_upload(), Some("./conf"));
        let reworded = Fault { message: "send it".to_owned(), ..fault };
        assert_eq!(reworded.missing_upload(), Some("./conf"));
    }
}
