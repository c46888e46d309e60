//! DNS provider that runs `COMMAND… present|cleanup FQDN VALUE` on the node, without a shell.

use super::{Action, DnsError};
use jaco_kit::{KeptOutput, ProgramError, run_program};
use std::time::Duration;

/// Maximum run time of the command.
const TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(super) struct Exec {
    program: String,
    arguments: Vec<String>,
    limit: Duration,
}

impl Exec {
    pub(super) fn new(command: &[String]) -> Result<Exec, DnsError> {
        match command {
            [program, arguments @ ..] if program.starts_with('/') => {
                let program = program.clone();
                let arguments = arguments.to_vec();
                Ok(Exec { program, arguments, limit: TIMEOUT })
            }
            [program, ..] => {
                Err(DnsError::Settings(format!("the program {program:?} is not an absolute path")))
            }
            [] => Err(DnsError::Settings("the command is empty".to_owned())),
        }
    }

    pub(super) async fn call(
        &self,
        action: Action,
        name: &str,
        value: &str,
    ) -> Result<(), DnsError> {
        let program = &self.program;
        let action = action.name();
        let mut arguments = self.arguments.clone();
        arguments.extend([action, name, value].map(str::to_owned));
        let ended = run_program(program, &arguments, KeptOutput::Stderr, self.limit).await;
        ended.map_err(|error| match error {
            ProgramError::NotStarted(error) => {
                DnsError::Settings(format!("{program} cannot be started: {error}"))
            }
            ProgramError::Lost(error) => DnsError::Unreachable(format!("{program}: {error}")),
            ProgramError::Failed { status, output } => {
                DnsError::Rejected(format!("{program} {action}: {status}{output}"))
            }
            ProgramError::TimedOut { output } => {
                let seconds = self.limit.as_secs();
                let text = format!("{program} {action} timed out after {seconds} s{output}");
                DnsError::Unreachable(text)
            }
        })
    }
}
