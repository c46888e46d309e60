//! Manifest errors and warnings, with positions and suggestions.

use crate::node::{FileId, Position};
use jaco_model::error::FilePosition;
use jaco_model::{ErrorCode, Fault};
use std::{fmt, io};

/// The category of a `validation_failed` error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// No such key or value.
    Unknown,
    /// Valid in compose, but not supported.
    Unsupported,
    /// Wrong type, such as a map instead of a list.
    Type,
    /// A value, length or count is out of range.
    Range,
    /// Invalid syntax.
    Format,
    /// A required value is missing.
    Required,
    /// Two values are mutually exclusive.
    Conflict,
}

impl Reason {
    /// Returns the value of `details.reason`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Reason::Unknown => "unknown",
            Reason::Unsupported => "unsupported",
            Reason::Type => "type",
            Reason::Range => "range",
            Reason::Format => "format",
            Reason::Required => "required",
            Reason::Conflict => "conflict",
        }
    }
}

/// Key of the detail that lists a map's valid keys.
const KNOWN: &str = "known";

/// An error or warning at a position in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub at: Position,
    /// The field's path, such as `services.web.ports[1].published`; empty for the whole file.
    pub path: String,
    pub code: ErrorCode,
    /// Set for `validation_failed`.
    pub reason: Option<Reason>,
    /// The description, without position and path.
    pub message: String,
    /// A known key or value close to what was written.
    pub suggestion: Option<String>,
    /// Code-specific details, such as `service` or `modern_equivalent`.
    pub details: Vec<(&'static str, String)>,
}

impl Problem {
    /// Creates a `validation_failed` problem.
    pub fn invalid(
        at: Position,
        path: impl Into<String>,
        reason: Reason,
        message: impl Into<String>,
    ) -> Problem {
        let mut problem = Problem::new(ErrorCode::ValidationFailed, at, path, message);
        problem.reason = Some(reason);
        problem
    }

    /// Creates the problem of a field that names a file which cannot be read.
    pub fn unreadable(at: Position, path: &str, file: &str, error: &io::Error) -> Problem {
        let message = format!("{file} cannot be read: {error}");
        match error.kind() {
            io::ErrorKind::NotFound => {
                Problem::invalid(at, path, Reason::Required, format!("{file} not found"))
            }
            io::ErrorKind::Unsupported => Problem::new(ErrorCode::Unsupported, at, path, message),
            _ => Problem::invalid(at, path, Reason::Required, message),
        }
    }

    pub fn new(
        code: ErrorCode,
        at: Position,
        path: impl Into<String>,
        message: impl Into<String>,
    ) -> Problem {
        Problem {
            at,
            path: path.into(),
            code,
            reason: None,
            message: message.into(),
            suggestion: None,
            details: Vec::new(),
        }
    }

    /// Sets the "did you mean" suggestion.
    #[must_use]
    pub fn suggest(mut self, suggestion: impl Into<String>) -> Problem {
        self.suggestion = Some(suggestion.into());
        self
    }

    /// Adds a detail.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: impl fmt::Display) -> Problem {
        self.details.push((key, value.to_string()));
        self
    }

    /// Adds the map's valid keys, which are printed at the end of the message.
    #[must_use]
    pub(crate) fn with_known(self, keys: impl fmt::Display) -> Problem {
        self.with(KNOWN, keys)
    }

    /// Formats the problem as `file:line:column: path: message (did you mean "x"?); known: x, y`.
    /// Line and column are omitted if the problem concerns the whole file.
    pub fn text(&self, file: &str) -> String {
        let Position { line, column, .. } = self.at;
        let mut text = match line {
            0 => format!("{file}: "),
            _ => FilePosition { file, line, column }.to_string(),
        };
        if !self.path.is_empty() {
            text.push_str(&self.path);
            text.push_str(": ");
        }
        text.push_str(&self.message);
        if let Some(suggestion) = &self.suggestion {
            text.push_str(&format!(" (did you mean \"{suggestion}\"?)"));
        }
        if let Some((_, known)) = self.details.iter().find(|(key, _)| *key == KNOWN) {
            text.push_str(&format!("; known: {known}"));
        }
        text
    }

    /// Converts the problem to an API error.
    pub fn fault(&self, file: &str) -> Fault {
        let field = self.path.rsplit('.').next().unwrap_or_default();
        let mut fault = Fault::new(self.code, self.text(file)).with("file", file);
        if self.at.line > 0 {
            let Position { line, column, .. } = self.at;
            fault = fault.with_position(FilePosition { file, line, column });
        }
        if !self.path.is_empty() {
            fault = fault.with_path(&self.path).with("field", field);
        }
        if let Some(reason) = self.reason {
            fault = fault.with("reason", reason.as_str());
        }
        if let Some(suggestion) = &self.suggestion {
            fault = fault.with_suggestion(suggestion);
        }
        self.details.iter().fold(fault, |fault, (key, value)| fault.with(key, value))
    }
}

/// The errors and warnings of one run, with the names of the files that they refer to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems {
    /// File names as the user wrote them, by [`FileId`].
    pub files: Vec<String>,
    /// Problems that prevent an apply.
    pub errors: Vec<Problem>,
    pub warnings: Vec<Problem>,
}

impl Problems {
    /// Maximum number of errors, and of warnings, that one run reports.
    pub const MAX_REPORTED: usize = 50;

    /// Returns a file's name, or `?` for an unknown id.
    pub fn file(&self, id: FileId) -> &str {
        self.files.get(usize::from(id.0)).map_or("?", String::as_str)
    }

    /// Sorts by position, removes duplicates and truncates to [`Problems::MAX_REPORTED`]. The last
    /// problem of a truncated list mentions the truncation.
    pub fn finish(&mut self) {
        const TRUNCATED: &str = " (further problems are not shown)";
        for list in [&mut self.errors, &mut self.warnings] {
            list.sort_by(|a, b| (a.at, &a.path, &a.message).cmp(&(b.at, &b.path, &b.message)));
            list.dedup();
            let is_truncated = list.len() > Problems::MAX_REPORTED;
            list.truncate(Problems::MAX_REPORTED);
            if is_truncated
                && let Some(last) = list.last_mut()
                && !last.message.ends_with(TRUNCATED)
            {
                last.message.push_str(TRUNCATED);
            }
        }
    }

    /// Converts all errors to API errors, in order.
    pub fn faults(&self) -> Vec<Fault> {
        self.errors.iter().map(|problem| problem.fault(self.file(problem.at.file))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_is_mentioned_once() {
        let at = |line| Position { line, ..Position::default() };
        let errors = (1..60).map(|line| Problem::invalid(at(line), "", Reason::Type, "bad"));
        let mut problems = Problems { errors: errors.collect(), ..Problems::default() };
        problems.finish();
        problems.finish();
        let last = problems.errors.last().unwrap().text("f");
        assert_eq!(last, "f:50:0: bad (further problems are not shown)");
    }
}
