//! Classifies commands by their use of the selected server.

/// Commands that act on this host. They use its socket, whatever the context.
const ON_THIS_HOST: &[&str] = &[
    "cluster init",
    "cluster recover",
    "daemon",
    "dial-stdio",
    "install",
    "node check",
    "node join",
    "node rejoin",
    "restore",
    "self-upgrade",
    "uninstall",
    "up",
];

/// Those of them that a user could take for commands on the selected cluster.
const MISTAKABLE: &[&str] =
    &["cluster recover", "node join", "node rejoin", "restore", "self-upgrade", "uninstall", "up"];

/// A command with one of these words changes nothing in the cluster.
const READING: &[&str] = &[
    "audit",
    "backups",
    "ca",
    "completion",
    "context",
    "diff",
    "doctor",
    "events",
    "get",
    "history",
    "inspect",
    "list",
    "logs",
    "ls",
    "plan",
    "ps",
    "stats",
    "status",
    "ui",
    "validate",
    "version",
    "wait",
    "whoami",
    "why",
];

/// The words that name a command, such as `node join`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Command(pub(crate) String);

impl Command {
    pub(crate) fn is_on_this_host(&self) -> bool {
        ON_THIS_HOST.contains(&self.0.as_str())
    }

    /// Returns true if the command should say that it ignores the selected cluster.
    pub(crate) fn is_mistakable(&self) -> bool {
        MISTAKABLE.contains(&self.0.as_str())
    }

    /// Returns true unless the command is listed as reading.
    pub(crate) fn may_change(&self) -> bool {
        // Without a subcommand, `config` prints a project's resolved files.
        self.0 != "config" && !self.0.split(' ').any(|word| READING.contains(&word))
    }

    /// Returns true if the command passes arguments to a program, and exits with its code.
    pub(crate) fn runs_a_program(&self) -> bool {
        matches!(self.0.as_str(), "exec" | "debug" | "run")
    }

    /// Returns false for completion, which runs while the user types.
    pub(crate) fn may_prompt(&self) -> bool {
        self.0 != "completion"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Parsed, parse};

    #[test]
    fn the_commands_of_this_host_exist_and_refuse_another_server() {
        for command in ON_THIS_HOST {
            let parsed = |line: String| parse(&line.split(' ').map(Into::into).collect::<Vec<_>>());
            assert!(matches!(parsed(format!("{command} --help")), Ok(Parsed::Print(_))));
            let required = match *command {
                "node join" => " --peer b",
                "restore" => " --input b",
                _ => "",
            };
            for flag in ["--server", "--context"] {
                let Err((failure, _)) = parsed(format!("{flag} a {command}{required}")) else {
                    panic!("{command} accepts {flag}")
                };
                assert!(failure.fault().unwrap().message.contains("this host"), "{failure:?}");
            }
        }
    }
}
