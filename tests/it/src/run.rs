//! Runs a program and captures its output.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Exit code and output of a finished program.
#[derive(Debug, Clone)]
pub struct Run {
    /// Arguments, for error messages.
    pub args: String,
    /// Exit code; `None` if killed by a signal.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Run {
    /// Runs a command to completion. A non-zero exit code is not an error.
    pub fn of(command: &mut Command) -> Result<Run> {
        let args = command.get_args().map(|word| word.to_string_lossy().into_owned());
        let args = args.collect::<Vec<_>>().join(" ");
        let output = command.stdin(Stdio::null()).output().with_context(|| args.clone())?;
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        let (stdout, stderr) = (text(output.stdout), text(output.stderr));
        Ok(Run { args, code: output.status.code(), stdout, stderr })
    }

    /// Checks the exit code. The error includes all output.
    pub fn exits(self, code: i32) -> Result<Run> {
        let Run { args, stdout, stderr, .. } = &self;
        ensure!(
            self.code == Some(code),
            "{args}\nexit code {:?}, wanted {code}\n{stdout}{stderr}",
            self.code
        );
        Ok(self)
    }

    /// Parses stdout as one JSON document.
    pub fn json(&self) -> Result<Value> {
        serde_json::from_str(&self.stdout)
            .with_context(|| format!("{}\n{}", self.args, self.stdout))
    }

    /// Parses the error envelope of `-o json` from the last line of stderr.
    pub fn error(&self) -> Result<Value> {
        let line = self.stderr.lines().last().unwrap_or_default();
        let envelope: Value = serde_json::from_str(line)
            .with_context(|| format!("{}\nno envelope in {:?}", self.args, self.stderr))?;
        ensure!(envelope["error"]["code"].is_string(), "no code in {envelope}");
        Ok(envelope["error"].clone())
    }
}
