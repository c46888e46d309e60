//! Error output and exit codes of commands.

use super::Format;
use super::output;
use jaco_endpoints::view::ErrorBody;
use jaco_model::{ErrorCode, Fault};
use std::process::ExitCode;

/// The result of a verb.
pub(crate) type Outcome = Result<(), Failure>;

/// The error type of all commands.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An error from the CLI or the server that has not been printed yet.
    Fault(Box<ErrorBody>),
    /// Exit with this code and print nothing more.
    Silent(u8),
}

impl Failure {
    /// The detail that overrides the exit code of an error's code.
    pub(crate) const EXIT_CODE: &str = "exit_status";

    /// Returns the failure of a command that the client form lacks.
    pub(crate) fn needs_linux(command: &str) -> Failure {
        let message = format!("`{command}` needs Linux, and this jaco is only a client");
        let hint =
            "run it on a node, or set one up with `jaco cluster init ssh://HOST --file JACO`";
        Fault::new(ErrorCode::Unsupported, message)
            .with("feature", "host")
            .with("hint", hint)
            .into()
    }

    /// Creates an error for invalid arguments.
    pub(crate) fn usage(message: impl Into<String>) -> Failure {
        Fault::new(ErrorCode::Usage, message).into()
    }

    /// Creates a CLI error that fits no other code.
    pub(crate) fn internal(message: impl Into<String>) -> Failure {
        Fault::new(ErrorCode::Internal, message).into()
    }

    /// Wraps the errors of a manifest. `faults` must not be empty.
    pub(crate) fn manifest(faults: Vec<Fault>) -> Failure {
        let Some(error) = faults.first().cloned() else { return Failure::Silent(1) };
        Failure::Fault(Box::new(ErrorBody { error, errors: faults }))
    }

    /// Returns the primary error, or `None` for a silent failure.
    pub(crate) fn fault(&self) -> Option<&Fault> {
        match self {
            Failure::Fault(body) => Some(&body.error),
            Failure::Silent(_) => None,
        }
    }

    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        self.fault().is_some_and(|fault| fault.code == code)
    }

    /// Returns true for a failed installation after which the previous daemon runs again.
    pub(crate) fn is_rolled_back(&self) -> bool {
        self.fault().is_some_and(|fault| fault.detail("rolled_back") == Some("true"))
    }

    /// Prints the failure to standard error and returns the exit code.
    pub(crate) fn report(self, format: Format) -> ExitCode {
        ExitCode::from(self.print(format))
    }

    /// Like [`Failure::report`], for a command that goes on.
    pub(crate) fn print(self, format: Format) -> u8 {
        let mut body = match self {
            Failure::Silent(code) => return code,
            Failure::Fault(body) => body,
        };
        let code = body.error.details.remove(Failure::EXIT_CODE).and_then(|code| code.parse().ok());
        let text = match format {
            Format::Json => serde_json::to_string(&body).unwrap_or_default(),
            Format::Yaml => output::yaml(&*body).trim_end().to_owned(),
            Format::Table => text(&body, output::columns(std::io::stderr())),
        };
        output::eprint_line(&text);
        code.unwrap_or(body.error.code.exit_code())
    }
}

impl From<Fault> for Failure {
    fn from(error: Fault) -> Failure {
        Failure::Fault(Box::new(ErrorBody { error, errors: Vec::new() }))
    }
}

impl From<ErrorBody> for Failure {
    fn from(body: ErrorBody) -> Failure {
        Failure::Fault(Box::new(body))
    }
}

/// Formats each error as `Error: <code>: <message>`, followed by the details that the message does
/// not already contain. `columns` is the width of the terminal, if there is one.
fn text(body: &ErrorBody, columns: Option<usize>) -> String {
    let faults =
        if body.errors.is_empty() { std::slice::from_ref(&body.error) } else { &body.errors };
    let texts: Vec<String> = faults.iter().map(|fault| fault_text(fault, columns)).collect();
    texts.join("\n")
}

fn fault_text(fault: &Fault, columns: Option<usize>) -> String {
    let fit = |line: String| match columns {
        Some(limit) if !line.contains('\n') => output::wrap_message(&line, limit),
        _ => line,
    };
    let mut text = fit(format!("Error: {fault}"));
    for (key, value) in &fault.details {
        let positional = matches!(key.as_str(), "line" | "column" | "field");
        if !positional
            && !value.is_empty()
            && (key.as_str() == "exit_code" || !fault.message.contains(value.as_str()))
        {
            let gap = if value.contains('\n') { "\n    " } else { " " };
            let detail = format!("  {key}:{gap}{}", value.replace('\n', gap));
            text = match columns {
                // Below the error, the log would push it off the screen.
                Some(_) if key == "log_tail" => format!("{}\n{text}", detail.trim_start()),
                // A bare command must stay on one line to be copied.
                _ if value.starts_with("jaco ") => format!("{text}\n{detail}"),
                _ => format!("{text}\n{}", fit(detail)),
            };
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_that_the_message_contains_are_not_repeated() {
        let fault =
            Fault::new(ErrorCode::DeploymentNotFound, "there is no deployment named \"shp\"")
                .with("deployment", "shp")
                .with("suggestion", "shop");
        assert_eq!(
            fault_text(&fault, None),
            "Error: deployment_not_found: there is no deployment named \"shp\"\n  suggestion: shop"
        );
    }

    #[test]
    fn a_terminal_gets_whole_words_and_commands_and_the_log_first() {
        let fault = Fault::new(ErrorCode::Usage, "the process ended with code 127")
            .with("hint", "to reload, run `jaco exec web kill -HUP 1` once")
            .with("log_tail", "one\ntwo");
        assert_eq!(
            fault_text(&fault, Some(34)),
            "\
log_tail:
    one
    two
Error: usage: the process ended
    with code 127
  hint: to reload, run
    `jaco exec web kill -HUP 1`
    once"
        );
        assert_eq!(
            fault_text(&fault, None),
            "\
Error: usage: the process ended with code 127
  hint: to reload, run `jaco exec web kill -HUP 1` once
  log_tail:
    one
    two"
        );
    }
}
