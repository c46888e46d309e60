//! Runs `entry.command`.

use jaco_entry_core::COMMAND_TIMEOUT;
use jaco_kit::{KeptOutput, ProgramError, run_program};

/// Returns the cause of a failure, with the program's last output.
pub(crate) async fn run(command: &[String]) -> Result<(), String> {
    let (program, arguments) = command.split_first().ok_or("entry.command is empty")?;
    let cause = match run_program(program, arguments, KeptOutput::All, COMMAND_TIMEOUT).await {
        Ok(()) => {
            tracing::info!(program, "entry.command has succeeded");
            return Ok(());
        }
        Err(ProgramError::NotStarted(error)) => format!("cannot be started: {program}: {error}"),
        Err(ProgramError::Lost(error)) => format!("cannot be awaited: {error}"),
        Err(ProgramError::Failed { status, output }) => match status.code() {
            Some(code) => format!("exited with {code}{output}"),
            None => format!("ended with {status}{output}"),
        },
        Err(ProgramError::TimedOut { output }) => {
            format!("timed out after {} s{output}", COMMAND_TIMEOUT.as_secs())
        }
    };
    tracing::warn!(program, cause, "entry.command has failed");
    Err(format!("entry.command {cause}"))
}
