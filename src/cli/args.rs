//! Command-line parsing: normalises the arguments, then passes them to argh.
//!
//! argh does not support `--key=value`, `--switch=false`, combined short flags (`-abc`) or global
//! flags after a subcommand, but Docker users type them all. The arguments are therefore rewritten
//! first, using argh's own metadata for each command. Unknown flags get a suggestion.

mod habits;
mod typos;

pub(super) use habits::explain_habit;

use super::globals::{OPTIONS, SWITCHES};
use super::verbs::Jaco;
use super::{Failure, Format, Globals};
use crate::connect::access::Command;
use crate::help::Topic;
use crate::help::entry::Entry;
use argh::{ArgsInfo, CommandInfoWithArgs, FlagInfo, FlagInfoKind, FromArgs};
use habits::Translation;
use jaco_model::suggest::closest;
use jaco_model::{ErrorCode, Fault};

/// The switches that are on by default, each with the switch that `=false` stands for.
const OPPOSITES: [(&str, &str); 2] = [("--interactive", "--no-input"), ("--tty", "--no-tty")];

/// The result of parsing the command line.
pub(super) enum Parsed {
    /// Run a verb.
    Run(Box<Globals>, Box<Jaco>),
    /// Print this text (help or version) and exit.
    Print(String),
}

/// A rewritten command line.
#[derive(Debug, PartialEq, Eq)]
enum Request {
    /// Run the verb that argh finds in these words.
    Run(Vec<String>),
    Help(Topic),
    Version,
}

/// Parses the command line.
///
/// # Errors
/// Returns the failure together with the output format selected so far, so that it can be reported
/// in that format.
pub(super) fn parse(args: &[String]) -> Result<Parsed, (Failure, Format)> {
    let mut globals = Globals::from_environment().map_err(|fault| (fault, Format::Table))?;
    let words = match rewrite(args, &mut globals).map_err(|fault| refuse(fault, &globals))? {
        Request::Run(words) => words,
        Request::Help(topic) => return Ok(Parsed::Print(topic.text())),
        Request::Version => return Ok(Parsed::Print(format!("{}\n", jaco_release::VERSION))),
    };
    let jaco = parse_words(&words, &globals).map_err(|fault| refuse(fault, &globals))?;
    globals.access.check_flags().map_err(|fault| refuse(fault.into(), &globals))?;
    Ok(Parsed::Run(Box::new(globals), Box::new(jaco)))
}

fn parse_words(words: &[String], globals: &Globals) -> Result<Jaco, Failure> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    Jaco::from_args(&["jaco"], &words).map_err(|exit| {
        let command = &globals.access.command.0;
        let fault = parser_fault(&exit.output, command);
        match &globals.habit_hint {
            Some(hint) => fault.with("hint", hint).into(),
            None => with_help(fault, command),
        }
    })
}

/// Converts the message with which argh has refused a command.
fn parser_fault(output: &str, command: &str) -> Fault {
    let entry = Entry::find(command).unwrap_or_else(Entry::root);
    if entry.needs_subcommand() {
        let names = Vec::from_iter(entry.subcommands().iter().map(|sub| sub.info.name)).join(", ");
        let message = format!("`jaco {command}` needs one of these commands: {names}");
        return Fault::new(ErrorCode::Usage, message);
    }
    // argh spreads its message over several lines.
    let message = Vec::from_iter(output.split_whitespace()).join(" ");
    Fault::new(ErrorCode::Usage, message).with("usage", entry.usage())
}

fn refuse(failure: Failure, globals: &Globals) -> (Failure, Format) {
    if globals.access.command.runs_a_program() {
        (crate::verbs::jobs::exec::with_exit_code(failure), globals.output)
    } else {
        (failure, globals.output)
    }
}

/// Reorders the arguments for argh: verbs, their flags, then `--` and the positional arguments.
/// Global flags are removed and stored in `globals`.
fn rewrite(args: &[String], globals: &mut Globals) -> Result<Request, Failure> {
    let translation = habits::translate(args, globals)?;
    let info = Jaco::get_args_info();
    let rewriter = Rewriter {
        globals,
        translation: &translation,
        args: translation.words.iter(),
        commands: vec![&info],
        words: Vec::new(),
        opposites: Vec::new(),
        arguments: Vec::new(),
        printout: None,
        flag_failure: None,
    };
    rewriter.rewrite()
}

/// A text that the user has asked for instead of running the command.
#[derive(Debug)]
enum Printout {
    /// The help of the command, which may be named later in the line.
    Help,
    Topic(Topic),
    Version,
}

struct Rewriter<'a> {
    globals: &'a mut Globals,
    translation: &'a Translation<'a>,
    /// The arguments that have not been read yet.
    args: std::slice::Iter<'a, String>,
    /// The path of subcommands parsed so far, innermost last.
    commands: Vec<&'a CommandInfoWithArgs>,
    /// Verbs and their flags.
    words: Vec<String>,
    /// The switches that a `=false` stands for, unless a later mention takes it back.
    opposites: Vec<&'static str>,
    /// Positional arguments. They go after `--`, because argh would treat `-` as a flag.
    arguments: Vec<String>,
    printout: Option<Printout>,
    /// The first wrong flag of the command. Reading goes on, because `--help` may follow.
    flag_failure: Option<Failure>,
}

impl<'a> Rewriter<'a> {
    fn rewrite(mut self) -> Result<Request, Failure> {
        if let Err(failure) = self.read() {
            return Err(self.flag_failure.unwrap_or(failure));
        }
        let command = self.command_name();
        match self.printout.take() {
            Some(Printout::Version) => return Ok(Request::Version),
            Some(Printout::Topic(topic)) => return Ok(Request::Help(topic)),
            _ if command.is_empty() => return Ok(Request::Help(Topic::Overview)),
            Some(Printout::Help) => return Ok(Request::Help(Topic::Command(command))),
            None => {}
        }
        crate::host::require(&command)?;
        if let Some(failure) = self.flag_failure.take() {
            return Err(failure);
        }
        self.check_meaning()?;
        self.adapt_arguments()?;
        self.words.extend(self.opposites.iter().copied().map(str::to_owned));
        if !self.arguments.is_empty() {
            self.words.push("--".to_owned());
            self.words.append(&mut self.arguments);
        }
        Ok(Request::Run(self.words))
    }

    fn read(&mut self) -> Result<(), Failure> {
        while let Some(arg) = self.args.next() {
            if arg == "--" {
                while let Some(word) = self.args.next() {
                    self.word(word)?;
                }
            } else if arg.len() > 1 && arg.starts_with('-') {
                self.flag(arg)?;
            } else {
                self.word(arg)?;
            }
            self.take_program();
        }
        Ok(())
    }

    fn flag(&mut self, arg: &str) -> Result<(), Failure> {
        let outcome = match arg.strip_prefix("--") {
            Some(long) => self.long(long),
            None => self.short(&arg[1..]),
        };
        if self.command_name().is_empty() {
            return outcome;
        }
        self.flag_failure = self.flag_failure.take().or(outcome.err());
        Ok(())
    }

    fn ask_for_help(&mut self) {
        self.printout.get_or_insert(Printout::Help);
    }

    /// Takes all remaining words once they belong to a program. Flags end at its name, which
    /// follows the target, but those of `run` end at the service: its entrypoint may take flags.
    fn take_program(&mut self) {
        let is_run = self.command_name() == "run";
        let before = if is_run { 1 } else { 2 };
        if self.arguments.len() == before && self.globals.access.command.runs_a_program() {
            let mut rest = self.args.by_ref().peekable();
            rest.next_if(|word| is_run && *word == "--");
            self.arguments.extend(rest.cloned());
        }
    }

    /// Returns the subcommands parsed so far, such as `node join`.
    fn command_name(&self) -> String {
        let names: Vec<&str> = self.commands[1..].iter().map(|command| command.name).collect();
        names.join(" ")
    }

    /// Returns the innermost subcommand parsed so far.
    fn command(&self) -> Option<&'a CommandInfoWithArgs> {
        self.commands.last().copied()
    }

    /// Handles a non-flag word: a subcommand or a positional argument.
    fn word(&mut self, word: &str) -> Result<(), Failure> {
        let Some(command) = self.command().filter(|command| !command.commands.is_empty()) else {
            self.arguments.push(word.to_owned());
            return Ok(());
        };
        let is_topic_wanted = self.printout.is_some() && self.command_name().is_empty();
        if let Some(sub) = command.commands.iter().find(|sub| sub.name == word) {
            self.commands.push(&sub.command);
            self.globals.access.command = Command(self.command_name());
            self.words.push(word.to_owned());
        } else if word == "help" {
            self.ask_for_help();
        } else if is_topic_wanted && let Some(topic) = Topic::named(word) {
            self.printout = Some(Printout::Topic(topic));
        } else if command.positionals.is_empty() {
            return Err(self.unknown_command(word, command));
        } else {
            // Some commands, such as `config`, take either a subcommand or a path.
            self.arguments.push(word.to_owned());
        }
        Ok(())
    }

    /// Handles `--name`, `--name value` and `--name=value`.
    fn long(&mut self, text: &str) -> Result<(), Failure> {
        let (name, given) = match text.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (text, None),
        };
        let flag = format!("--{name}");
        match self.takes_value(|known| known.long == flag) {
            _ if name == "help" => self.ask_for_help(),
            _ if name == "version" => self.printout = Some(Printout::Version),
            Some(true) => {
                let value = self.value_of(&flag, given)?;
                self.words.extend([flag, value]);
            }
            Some(false) => self.switch(&flag, is_on(&flag, given.as_deref())?),
            None => self.global(&flag, given)?,
        }
        Ok(())
    }

    /// Handles `-a`, `-a value`, `-avalue` and `-abc`.
    fn short(&mut self, letters: &str) -> Result<(), Failure> {
        let mut rest = letters.chars();
        while let Some(letter) = rest.next() {
            let flag = format!("-{letter}");
            let tail = rest.as_str();
            // As in Docker, a switch takes a value only after `=`.
            let assigned = tail.strip_prefix('=');
            let inline = (!tail.is_empty()).then(|| tail.trim_start_matches('=').to_owned());
            if letter == 'h' {
                self.ask_for_help();
                continue;
            }
            match self.takes_value(|known| known.short == Some(letter)) {
                Some(true) => {
                    let value = self.value_of(&flag, inline)?;
                    self.words.extend([flag, value]);
                    return Ok(());
                }
                Some(false) => self.switch(&flag, is_on(&flag, assigned)?),
                // In Compose this is a volume, so it must not pass as `--verbose`.
                None if letter == 'v' && self.command_name() == "run" => {
                    return self.habit(&flag, inline).map(drop);
                }
                None if self.global_switch(&flag, assigned)? => {}
                None if assigned.is_some() && self.habitual_switch(&flag, assigned)? => {}
                None => return self.global(&flag, inline),
            }
            if assigned.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Turns a switch of the command on or off. The last mention counts.
    fn switch(&mut self, flag: &str, is_on: bool) {
        let flags = self.command().into_iter().flat_map(|command| command.flags);
        for known in flags.filter(|known| is_flag(flag, known.long, known.short)) {
            let pair = OPPOSITES.iter().find(|(switch, _)| *switch == known.long);
            let opposite: Option<&'static str> = pair.map(|(_, opposite)| *opposite);
            self.opposites.retain(|word| *word != known.long && Some(*word) != opposite);
            if is_on {
                return self.words.push(flag.to_owned());
            }
            self.words.retain(|word| !is_flag(word, known.long, known.short));
            if let Some(opposite) = opposite
                && self.takes_value(|other| other.long == opposite).is_some()
            {
                self.opposites.push(opposite);
            }
        }
    }

    /// Returns true if the matching flag takes a value, or `None` if the command has no such flag.
    fn takes_value(&self, is: impl Fn(&FlagInfo<'_>) -> bool) -> Option<bool> {
        let flag = self.command()?.flags.iter().find(|flag| is(flag))?;
        Some(matches!(flag.kind, FlagInfoKind::Option { .. }))
    }

    /// Returns a flag's inline value, or else consumes the next argument.
    fn value_of(&mut self, flag: &str, given: Option<String>) -> Result<String, Failure> {
        let value = given.or_else(|| self.args.next().cloned());
        value.ok_or_else(|| usage(format!("{flag} needs a value"), flag).into())
    }

    /// Sets a global switch. Returns false if `flag` is not one.
    fn global_switch(&mut self, flag: &str, given: Option<&str>) -> Result<bool, Failure> {
        let found = SWITCHES.iter().find(|(long, short)| is_flag(flag, long, *short));
        let Some((long, _)) = found else { return Ok(false) };
        self.globals.switch(long, is_on(flag, given)?);
        Ok(true)
    }

    /// Sets a global flag, or fails with a suggestion if the flag is unknown.
    fn global(&mut self, flag: &str, given: Option<String>) -> Result<(), Failure> {
        if let Some((long, _)) = OPTIONS.iter().find(|(l, s)| is_flag(flag, l, *s)) {
            let value = self.value_of(flag, given)?;
            // kubectl needs `-o wide` for columns that the tables of JACO always have.
            let is_wide = *long == "--output" && value == "wide";
            return self.globals.set(long, if is_wide { "table" } else { &value });
        }
        if self.global_switch(flag, given.as_deref())? || self.habit(flag, given)? {
            return Ok(());
        }
        let own = self.command().into_iter().flat_map(|command| command.flags.iter());
        let own = own.filter(|known| !known.hidden).map(|known| known.long);
        let all = own.chain(OPTIONS.iter().chain(SWITCHES).map(|(long, _)| *long));
        let fault = usage(format!("unknown flag {flag}"), flag);
        Err(match closest(flag, all) {
            Some(near) => fault.with_suggestion(near).into(),
            None => with_help(fault, &self.command_name()),
        })
    }
}

pub(super) fn is_flag(flag: &str, long: &str, short: Option<char>) -> bool {
    flag == long || short.is_some_and(|short| flag == format!("-{short}"))
}

/// Returns the state of a switch. Its value has the forms of Go's `strconv.ParseBool`, as in Docker.
fn is_on(flag: &str, given: Option<&str>) -> Result<bool, Failure> {
    match given {
        None | Some("true" | "True" | "TRUE" | "t" | "T" | "1") => Ok(true),
        Some("false" | "False" | "FALSE" | "f" | "F" | "0") => Ok(false),
        Some(_) => Err(usage(format!("{flag} takes no value but true or false"), flag).into()),
    }
}

fn usage(message: String, flag: &str) -> Fault {
    Fault::new(ErrorCode::Usage, message).with("flag", flag)
}

/// Points to the help of `command`, which is empty before the verb.
fn with_help(fault: Fault, command: &str) -> Failure {
    let command = format!("jaco {command}");
    fault.with("hint", format!("{} --help", command.trim_end())).into()
}

#[cfg(test)]
mod tests;
