//! Global flags, which every command accepts in any position.

use super::Failure;
use crate::connect::access::{Access, Target};
use crate::connect::client::Session;
use crate::connect::contexts::Contexts;
use crate::connect::server::Server;
use crate::logging::Level;
use crate::project::input_flags::InputFlags;
use jaco_manifest::parse_duration;
use std::cell::OnceCell;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// Human-readable tables.
    #[default]
    Table,
    /// One document, two-space indent; one object per line when streaming.
    Json,
    /// The same data as YAML.
    Yaml,
}

/// Values of the global flags. Flags override environment variables.
#[derive(Clone, Debug, Default)]
pub struct Globals {
    pub(crate) access: Access,
    /// Overrides the choice that `access` would make.
    target: Option<Target>,
    /// The connections that the clients of these globals and their copies share.
    pub(crate) session: Rc<OnceCell<Rc<Session>>>,
    /// Compose's flags that select a project, such as `-f` before the verb.
    pub project: InputFlags,
    /// The command is Docker's or Compose's, as `compose ps` and `images` are, so `-q` is theirs too.
    pub(crate) imitates_docker: bool,
    /// The hint for a line that means something else in another tool, in case it fails as typed.
    pub(crate) habit_hint: Option<String>,
    pub output: Format,
    /// Collects the results of a verb that prints them as one list.
    pub(crate) results: Option<crate::output::Results>,
    /// `None` enables colour if standard output is a terminal.
    color: Option<bool>,
    /// Print only results and errors.
    pub quiet: bool,
    pub verbose: bool,
    log_level: Option<Level>,
    /// Timeout of one request. It does not limit waits or streams.
    pub request_timeout: Duration,
    /// Answer yes to confirmations.
    pub yes: bool,
}

/// Global options that take a value, and their short forms.
pub(crate) const OPTIONS: &[(&str, Option<char>)] = &[
    ("--server", None),
    ("--context", None),
    ("--socket", None),
    ("--token", None),
    ("--token-file", None),
    ("--ca-cert", None),
    ("--output", Some('o')),
    ("--color", None),
    ("--request-timeout", None),
    ("--log-level", None),
];

/// Global switches and their short forms.
pub(crate) const SWITCHES: &[(&str, Option<char>)] =
    &[("--quiet", Some('q')), ("--verbose", Some('v')), ("--yes", Some('y'))];

impl Globals {
    /// Returns a copy whose request timeout is at least `limit`.
    pub fn with_min_timeout(&self, limit: Duration) -> Globals {
        Globals { request_timeout: self.request_timeout.max(limit), ..self.clone() }
    }

    /// Reads the environment variables and falls back to the defaults.
    pub(super) fn from_environment() -> Result<Globals, Failure> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let mut globals = Globals {
            access: Access::from_variables(variable),
            color: variable("NO_COLOR").map(|_| false),
            request_timeout: Duration::from_secs(15),
            ..Globals::default()
        };
        if let Some(format) = variable("JACO_OUTPUT") {
            globals.set("--output", &format)?;
        }
        Ok(globals)
    }

    /// Sets one option by its long form.
    pub(super) fn set(&mut self, option: &str, value: &str) -> Result<(), Failure> {
        match option {
            _ if self.access.flags.set(option, value) => {}
            "--output" => self.output = format(value)?,
            "--color" => self.color = color(value)?,
            "--log-level" => self.log_level = Some(log_level(value)?),
            _ => {
                let limit = parse_duration(value).ok_or_else(|| {
                    Failure::usage(format!("{option}: {value} is not a duration such as 15s"))
                })?;
                self.request_timeout = limit.std();
            }
        }
        Ok(())
    }

    /// Sets one switch by its long form.
    pub(super) fn switch(&mut self, switch: &str, is_on: bool) {
        match switch {
            "--quiet" => self.quiet = is_on,
            "--verbose" => self.verbose = is_on,
            _ => self.yes = is_on,
        }
    }

    pub(crate) fn log_level(&self) -> Level {
        // Scripts parse the error on standard error, so only `--log-level` puts a log before it.
        if self.quiet || self.output != Format::Table {
            return self.log_level.unwrap_or(Level::Error);
        }
        Level::choose(self.log_level, self.verbose, &std::env::var("JACO_LOG").unwrap_or_default())
    }

    /// Returns a copy that selects another project.
    pub(crate) fn with_project(&self, project: InputFlags) -> Globals {
        Globals { project, ..self.clone() }
    }

    /// Returns the path of this host's socket, whichever server is selected.
    pub fn socket(&self) -> PathBuf {
        self.access.socket()
    }

    /// Returns the selected servers and their credentials.
    pub(crate) fn target(&self) -> Result<Target, Failure> {
        Ok(self.target.clone().map_or_else(|| self.access.target(Contexts::load), Ok)?)
    }

    /// Returns a copy that uses other servers, over connections of its own.
    pub(crate) fn with_target(&self, target: Target) -> Globals {
        Globals { target: Some(target), session: Rc::default(), ..self.clone() }
    }

    /// Like `Globals::with_target`, for one server that needs no token.
    pub fn with_server(&self, server: Server) -> Globals {
        self.with_target(Target::of(vec![server]))
    }

    /// Returns the terminal width, or `None` if standard output is not a terminal.
    pub fn width(&self) -> Option<usize> {
        crate::output::columns(std::io::stdout())
    }

    /// Returns true if a watch may redraw the screen instead of appending to it.
    pub(crate) fn redraws(&self) -> bool {
        self.output == Format::Table && supports_ansi(&std::io::stdout())
    }

    /// Returns true if standard output should be coloured.
    pub(crate) fn is_coloured(&self) -> bool {
        self.color.unwrap_or_else(|| supports_ansi(&std::io::stdout()))
    }

    /// Returns true if progress may redraw lines on standard error.
    pub(crate) fn is_live(&self) -> bool {
        self.output == Format::Table && !self.quiet && supports_ansi(&std::io::stderr())
    }
}

fn supports_ansi(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && !std::env::var("TERM").is_ok_and(|term| term == "dumb")
}

fn format(value: &str) -> Result<Format, Failure> {
    match value {
        "table" => Ok(Format::Table),
        "json" => Ok(Format::Json),
        "yaml" => Ok(Format::Yaml),
        _ => Err(Failure::usage(format!("--output: {value} is not table, json or yaml"))),
    }
}

fn log_level(value: &str) -> Result<Level, Failure> {
    Level::parse(value).ok_or_else(|| {
        Failure::usage(format!("--log-level: {value} is not error, warn, info or debug"))
    })
}

fn color(value: &str) -> Result<Option<bool>, Failure> {
    match value {
        "auto" => Ok(None),
        "always" => Ok(Some(true)),
        "never" => Ok(Some(false)),
        _ => Err(Failure::usage(format!("--color: {value} is not auto, always or never"))),
    }
}

#[cfg(test)]
impl Globals {
    /// Tables without colour, for tests.
    pub(crate) fn plain() -> Globals {
        Globals {
            target: Some(Target::of(vec![Server::Socket("/nonexistent/jaco.sock".into())])),
            color: Some(false),
            request_timeout: Duration::from_secs(1),
            ..Globals::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flag_turns_on_the_log_of_a_quiet_or_parsed_command() {
        let verbose = Globals { verbose: true, ..Globals::plain() };
        assert_eq!(verbose.log_level(), Level::Info);
        for (output, quiet) in [(Format::Json, false), (Format::Yaml, false), (Format::Table, true)]
        {
            let mut globals = Globals { output, quiet, ..verbose.clone() };
            assert_eq!(globals.log_level(), Level::Error, "{output:?}");
            globals.log_level = Some(Level::Info);
            assert_eq!(globals.log_level(), Level::Info, "{output:?}");
        }
    }
}
