//! Interactive prompts: confirmations and hidden input.

use super::{columns, eprint_line, wrap_lines};
use crate::{Failure, Globals};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, IsTerminal};

/// Asks for confirmation before `command` permanently removes `thing`.
pub(crate) fn confirm_removal(
    globals: &Globals,
    command: &str,
    thing: &str,
) -> Result<(), Failure> {
    if globals.yes {
        Ok(())
    } else if !has_terminal() {
        Err(Failure::usage(format!("{command} needs --yes without a terminal")))
    } else {
        ask_to_remove(&format!("Remove {thing}?"))
    }
}

/// Returns true if the user can both see a prompt and respond to it.
pub fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks a question on the terminal, and fails silently unless the answer is yes.
pub(crate) fn require_yes(question: &str) -> Result<(), Failure> {
    eprint_line(&yes_or_no(question, columns(io::stderr())));
    let mut line = String::new();
    match io::stdin().read_line(&mut line) {
        Ok(_) if matches!(line.trim(), "y" | "Y" | "yes") => Ok(()),
        Ok(_) | Err(_) => Err(Failure::Silent(1)),
    }
}

fn yes_or_no(question: &str, width: Option<usize>) -> String {
    wrap_lines(&format!("{question} [y/N]"), width)
}

/// Like `require_yes`, and says so if the user declines a removal.
pub fn ask_to_remove(question: &str) -> Result<(), Failure> {
    require_yes(question).inspect_err(|_| eprint_line("Nothing was removed."))
}

/// Reads one line from the terminal without echoing it.
pub(crate) fn read_hidden(question: &str) -> io::Result<String> {
    let before = tcgetattr(io::stdin())?;
    let mut no_echo = before.clone();
    no_echo.local_modes.remove(LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Flush, &no_echo)?;
    eprint_line(&wrap_lines(question, columns(io::stderr())));
    let line = io::stdin().lines().next().transpose();
    // Restore the echo before returning a read error.
    tcsetattr(io::stdin(), OptionalActions::Now, &before)?;
    Ok(line?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_is_wrapped_between_words() {
        assert_eq!(
            yes_or_no("Remove the old volumes?", Some(18)),
            "Remove the old\n    volumes? [y/N]"
        );
    }
}
