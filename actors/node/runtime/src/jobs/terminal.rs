//! Gives a terminal its size before the program in it starts.
//!
//! Engines from 23 on take the size with the request. Older ones resize only a process that runs,
//! which is too late for a program that asks once. There, a shell of the image waits for the size
//! and then becomes the program. Without a shell, the size arrives some milliseconds late.

use crate::archives::PathEntry;
use crate::engine::{ApiVersion, Engine};
use crate::process::ProcessSpec;
use bollard::models::ContainerInspectResponse;
use jaco_model::Millis;
use jaco_model::spec::Hook;
use std::collections::BTreeMap;

/// The columns and rows of a terminal.
pub type TerminalSize = (u16, u16);

/// Ctrl-D, which ends the wait of a [`delayed`] command and has no echo.
pub(crate) const RELEASE: &[u8] = b"\x04";

const SIZED_SINCE: ApiVersion = ApiVersion::v1(42);
const SHELL: &str = "/bin/sh";
const WAIT: &str = r#"read -r _; exec "$@""#;
const LOOK_UP: &str = r#"command -v "$1""#;
const LOOK_UP_WITHIN: Millis = Millis::secs(5);

impl Engine {
    /// Returns true if the engine creates a terminal with the size in the request.
    pub(crate) fn sizes_terminals(&self) -> bool {
        self.api() >= SIZED_SINCE
    }

    /// Returns true if a command needs to be [`delayed`], and would run just the same.
    pub(crate) async fn should_delay_exec(&self, container: &str, spec: &ProcessSpec) -> bool {
        if spec.terminal.is_none() || self.sizes_terminals() {
            return false;
        }
        let Ok(found) = self.inspect_container(container).await else { return false };
        let mut variables = environment(&found).iter().chain(&spec.environment);
        if !variables.all(|variable| passes_shell(variable)) {
            return false;
        }
        // The engine, and not the shell, is to report a command that cannot start.
        let look_up = Hook {
            command: in_shell(LOOK_UP, spec.command.iter().take(1).cloned().collect()),
            user: spec.user.clone(),
            privileged: false,
            working_dir: spec.working_dir.clone(),
            environment: BTreeMap::new(),
        };
        self.exec(container, &look_up, LOOK_UP_WITHIN).await.is_ok_and(|ended| ended.exit_code == 0)
    }

    /// Returns the [`delayed`] command of an attached run with a terminal, if its container needs one
    /// and has a shell.
    pub(crate) async fn delayed_entrypoint(&self, container: &str) -> Option<Vec<String>> {
        if self.sizes_terminals() {
            return None;
        }
        let found = self.inspect_container(container).await.ok()?;
        if is_delayed(&found) || !environment(&found).iter().all(|variable| passes_shell(variable))
        {
            return None;
        }
        if self.path_entry(container, SHELL).await.ok()? == PathEntry::Missing {
            return None;
        }
        Some(delayed([vec![found.path?], found.args.unwrap_or_default()].concat()))
    }
}

/// Returns a command that runs `command` once it has read [`RELEASE`].
pub(crate) fn delayed(command: Vec<String>) -> Vec<String> {
    in_shell(WAIT, command)
}

/// Returns true if the first process of a container waits for [`RELEASE`].
pub(crate) fn is_delayed(found: &ContainerInspectResponse) -> bool {
    found.args.iter().flatten().nth(1).is_some_and(|script| script == WAIT)
}

/// Converts a size to the engine's form.
pub(crate) fn console_size((columns, rows): TerminalSize) -> Vec<usize> {
    vec![rows.into(), columns.into()]
}

fn in_shell(script: &str, arguments: Vec<String>) -> Vec<String> {
    [SHELL, "-c", script, "sh"].map(str::to_owned).into_iter().chain(arguments).collect()
}

fn environment(found: &ContainerInspectResponse) -> &[String] {
    found.config.as_ref().and_then(|config| config.env.as_deref()).unwrap_or_default()
}

/// Returns false for a variable that a shell may drop or change on its way to the program.
fn passes_shell(variable: &str) -> bool {
    let name = variable.split_once('=').map_or(variable, |(name, _)| name);
    let is_identifier = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        && !name.starts_with(|first: char| first.is_ascii_digit());
    is_identifier && !matches!(name, "IFS" | "OPTIND" | "PS1" | "PS2")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_variables_pass_a_shell() {
        assert!(passes_shell("PG_VERSION2=a.b=c"));
        for variable in ["discovery.type=single-node", "my-flag=1", "2FA=on", "PS1=> "] {
            assert!(!passes_shell(variable), "{variable}");
        }
    }
}
