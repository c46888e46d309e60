//! The result of checking a host or a cluster, and the table in which results are shown.

use crate::Globals;
use crate::output::{Table, paragraphs};
use serde::{Deserialize, Serialize};

/// The result of one check.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Check {
    pub id: String,
    /// Hostname; empty for checks of the daemon or of the whole cluster.
    pub host: String,
    /// Older name of `host`, kept for compatibility.
    pub node: String,
    pub result: Grade,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

/// The outcome of a check. Only `Fail` changes the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grade {
    Ok,
    /// The facts for the check are missing.
    NotChecked,
    Warn,
    Fail,
}

impl Check {
    pub fn ok(id: &str, message: impl Into<String>) -> Check {
        Check {
            id: id.to_owned(),
            host: String::new(),
            node: String::new(),
            result: Grade::Ok,
            message: message.into(),
            hint: None,
        }
    }

    pub fn warn(id: &str, message: impl Into<String>, hint: &str) -> Check {
        Check { result: Grade::Warn, hint: Some(hint.to_owned()), ..Check::ok(id, message) }
    }

    pub fn fail(id: &str, message: impl Into<String>, hint: &str) -> Check {
        Check { result: Grade::Fail, hint: Some(hint.to_owned()), ..Check::ok(id, message) }
    }

    pub(crate) fn not_checked(id: &str, cause: &str) -> Check {
        Check { result: Grade::NotChecked, ..Check::ok(id, cause) }
    }

    pub fn on_host(self, name: &str) -> Check {
        Check { host: name.to_owned(), node: name.to_owned(), ..self }
    }

    pub fn has_failed(&self) -> bool {
        self.result == Grade::Fail
    }

    fn message_with_hint(&self) -> String {
        match &self.hint {
            Some(hint) => format!("{} ({hint})", self.message),
            None => self.message.clone(),
        }
    }
}

/// Formats the checks of a set-up: all of them with `-v`, and otherwise the warnings. The caller
/// reports those that have failed as errors.
pub(crate) fn summary(globals: &Globals, checks: &[Check]) -> String {
    if globals.verbose && !checks.is_empty() {
        return table(checks, globals.width());
    }
    let mut text = String::new();
    for check in checks.iter().filter(|check| check.result == Grade::Warn) {
        text += &format!("warning: {}: {}\n", check.id, check.message_with_hint());
    }
    paragraphs(globals, &text)
}

pub fn table(checks: &[Check], width: Option<usize>) -> String {
    Table::of(checks)
        .column("CHECK", |check| &check.id)
        .column("NODE", |check| &check.node)
        .column("RESULT", |check| match check.result {
            Grade::Ok => "OK",
            Grade::NotChecked => "NOT_CHECKED",
            Grade::Warn => "WARN",
            Grade::Fail => "FAIL",
        })
        .column("MESSAGE", Check::message_with_hint)
        .fit(width)
}
