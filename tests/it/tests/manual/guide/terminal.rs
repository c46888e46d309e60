//! One shell in a real terminal, so that commands print what a person sees.
//!
//! `terminal.sh` is the other half. It reads a number, runs the file of that name, and prints a
//! mark before and after the output.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::{Host, Tmux, until, until_true};

const TIMEOUT: Duration = Duration::from_mins(3);

/// Wide enough that the terminal breaks no line. `terminal.sh` sets the width that programs see.
const COLUMNS: u16 = 1000;
const ROWS: u16 = 50;

const QUESTION: &str = "[y/N]";

/// A shell that keeps its directory and variables between commands.
#[derive(Debug)]
pub(crate) struct Terminal {
    tmux: Tmux,
    host: Host,
    /// Holds a file for each command.
    directory: PathBuf,
    commands: usize,
}

/// The output of the last command so far.
#[derive(Debug)]
pub(crate) struct Screen {
    pub(crate) output: String,
    /// `None` while the command runs.
    pub(crate) exit_code: Option<i32>,
}

impl Terminal {
    /// Starts `shell`, which runs `terminal.sh` on `host`.
    pub(crate) fn open(host: &Host, mut shell: Command) -> Result<Terminal> {
        let directory = host.run_dir().join("commands");
        fs::create_dir(&directory)?;
        let tmux = Tmux::start(host, shell.arg(&directory), COLUMNS, ROWS)?;
        Ok(Terminal { tmux, host: host.clone(), directory, commands: 0 })
    }

    /// Runs a command to its end, and answers its questions with yes.
    pub(crate) fn run(&mut self, command: &str) -> Result<Screen> {
        self.start(command)?;
        let mut answered = String::new();
        self.wait_for_end(|output| {
            if output.ends_with(QUESTION) && output != answered {
                answered = output.to_owned();
                self.tmux.press(&["y", "Enter"])?;
            }
            Ok(())
        })
    }

    /// Runs a command, and presses Ctrl-C once its output is enough or `limit` has passed.
    pub(crate) fn run_until(
        &mut self,
        command: &str,
        limit: Duration,
        is_enough: impl Fn(&str) -> bool,
    ) -> Result<Screen> {
        self.start(command)?;
        // The caller compares the output, and so reports a timeout.
        let _shown = until_true(command, limit, || {
            let Screen { output, exit_code } = self.screen()?;
            Ok(exit_code.is_some() || !output.is_empty() && is_enough(&output))
        });
        let screen = self.screen()?;
        if screen.exit_code.is_none() {
            self.tmux.press(&["C-c"])?;
            self.wait_for_end(|_| Ok(()))?;
        }
        Ok(screen)
    }

    /// Returns the path at which the test reaches a file of the shell's directory.
    pub(crate) fn path(&mut self, file: &str) -> Result<PathBuf> {
        let directory = PathBuf::from(self.run("pwd")?.output);
        Ok(self.host.path(directory.join(file)))
    }

    fn start(&mut self, command: &str) -> Result<()> {
        self.commands += 1;
        fs::write(self.directory.join(self.commands.to_string()), format!("{command}\n"))?;
        self.tmux.type_text(&format!("{}\n", self.commands))
    }

    fn wait_for_end(&self, mut react: impl FnMut(&str) -> Result<()>) -> Result<Screen> {
        let ended = until("the end of the command", TIMEOUT, || {
            let screen = self.screen()?;
            if screen.exit_code.is_some() {
                return Ok(Some(screen));
            }
            react(&screen.output).map(|()| None)
        });
        ended.with_context(|| self.tmux.history().unwrap_or_default())
    }

    fn screen(&self) -> Result<Screen> {
        let history = self.tmux.history()?;
        let start = format!("[command {}]", self.commands);
        let end = format!("[command {} exits with ", self.commands);
        let shown = history.split_once(&start).map_or("", |(_, shown)| shown);
        let (output, code) = shown.split_once(&end).unwrap_or((shown, ""));
        let exit_code = code.split_once(']').and_then(|(digits, _)| digits.parse().ok());
        Ok(Screen { output: output.trim_start_matches('\n').trim_end().to_owned(), exit_code })
    }
}
