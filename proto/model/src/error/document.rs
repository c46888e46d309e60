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

    /// Builds the refusal that makes a client upload `path`.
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
        self.detail("missing_upload")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_upload_is_found_in_any_words() {
        let reworded = Fault { message: "send it".to_owned(), ..Fault::not_uploaded("./conf") };
        assert_eq!(reworded.missing_upload(), Some("./conf"));
    }
}
