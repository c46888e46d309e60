//! Error output and exit codes of commands.

mod text;

use super::Format;
use super::output;
use jaco_endpoints::view::ErrorBody;
use jaco_model::{ErrorCode, Fault};
use std::process::ExitCode;

/// The result of a verb.
pub type Outcome = Result<(), Failure>;

/// The error type of all commands.
#[derive(Debug)]
pub enum Failure {
    /// An error from the CLI or the server that has not been printed yet.
    Fault(Box<ErrorBody>),
    /// Exit with this code and print nothing more.
    Silent(u8),
}

impl Failure {
    /// Returns the failure of a command that the client form lacks.
    pub(crate) fn needs_linux(command: &str) -> Failure {
        let message = format!("`{command}` needs Linux, and this jaco is only a client");
        let hint = "run it on a node, or set one up with `jaco cluster init ssh://HOST`";
        Fault::new(ErrorCode::Unsupported, message)
            .with("feature", "host")
            .with("hint", hint)
            .into()
    }

    /// Creates an error for invalid arguments.
    pub fn usage(message: impl Into<String>) -> Failure {
        Fault::new(ErrorCode::Usage, message).into()
    }

    /// Creates a CLI error that fits no other code.
    pub fn internal(message: impl Into<String>) -> Failure {
        Fault::new(ErrorCode::Internal, message).into()
    }

    /// Wraps the errors of a manifest. `faults` must not be empty.
    pub fn manifest(faults: Vec<Fault>) -> Failure {
        let Some(error) = faults.first().cloned() else { return Failure::Silent(1) };
        Failure::Fault(Box::new(ErrorBody { error, errors: faults }))
    }

    /// Returns the primary error, or `None` for a silent failure.
    pub fn fault(&self) -> Option<&Fault> {
        match self {
            Failure::Fault(body) => Some(&body.error),
            Failure::Silent(_) => None,
        }
    }

    pub fn is(&self, code: ErrorCode) -> bool {
        self.fault().is_some_and(|fault| fault.code == code)
    }

    /// Returns true for a failed installation after which the previous daemon runs again.
    pub fn is_rolled_back(&self) -> bool {
        self.fault().is_some_and(Fault::is_rolled_back)
    }

    /// Prints the failure to standard error and returns the exit code.
    pub fn report(self, format: Format) -> ExitCode {
        ExitCode::from(self.print(format))
    }

    /// Like [`Failure::report`], for a command that goes on.
    pub(crate) fn print(self, format: Format) -> u8 {
        let mut body = match self {
            Failure::Silent(code) => return code,
            Failure::Fault(body) => body,
        };
        let code = body.error.take_exit_status();
        let text = match format {
            Format::Json => serde_json::to_string(&body).unwrap_or_default(),
            Format::Yaml => output::yaml(&*body).trim_end().to_owned(),
            Format::Table => text::of(&body, output::columns(std::io::stderr())),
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
