//! [`Entry`]: the usage, summary, arguments and flags of a command, as the parser declares them.

use crate::connect::access::Command;
use crate::verbs::Jaco;
use argh::{ArgsInfo, CommandInfoWithArgs, FlagInfo, FlagInfoKind, Optionality, PositionalInfo};

/// The start of the summary of a command that is only another name, because argh has no aliases.
const ALIAS_OF: &str = "alias of ";

/// The start of the description of a list that must not be empty, which argh cannot declare.
const ONE_OR_MORE: &str = "one or more";

/// A command, or `jaco` itself.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// The words after `jaco`, such as `node add`.
    pub(crate) name: String,
    /// The other words for the last one, such as `ls` for `list`.
    pub(crate) aliases: Vec<&'static str>,
    pub(crate) info: CommandInfoWithArgs,
}

/// A command, argument or flag with its description.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) description: String,
}

impl Entry {
    pub(crate) fn root() -> Entry {
        Entry { name: String::new(), aliases: Vec::new(), info: Jaco::get_args_info() }
    }

    pub(crate) fn find(name: &str) -> Option<Entry> {
        name.split_whitespace().try_fold(Entry::root(), |entry, word| entry.subcommand(word))
    }

    /// Returns the subcommand that has `word` as its name or alias.
    pub(crate) fn subcommand(&self, word: &str) -> Option<Entry> {
        let info = self.declared().find(|info| info.name == word)?;
        match alias_of(info) {
            Some(original) => self.subcommand(original),
            None => Some(self.below(info)),
        }
    }

    /// Returns the subcommands that are not aliases.
    pub(crate) fn subcommands(&self) -> Vec<Entry> {
        let originals = self.declared().filter(|info| alias_of(info).is_none());
        originals.map(|info| self.below(info)).collect()
    }

    /// Returns all commands below this one, each followed by its own.
    #[cfg(test)]
    pub(crate) fn descendants(&self) -> Vec<Entry> {
        let with_own = |entry: Entry| [vec![entry.clone()], entry.descendants()].concat();
        self.subcommands().into_iter().flat_map(with_own).collect()
    }

    /// Returns true if the command does nothing without a subcommand.
    pub(crate) fn needs_subcommand(&self) -> bool {
        !self.info.commands.is_empty() && self.info.positionals.is_empty()
    }

    /// Returns the form of a command line, such as `jaco apply [PATH] [flags]`.
    pub(crate) fn usage(&self) -> String {
        let command = format!("jaco {}", self.name).trim_end().to_owned();
        if self.needs_subcommand() {
            return format!("{command} COMMAND [flags]");
        }
        let is_required = |flag: &&FlagInfo<'_>| flag.optionality == Optionality::Required;
        let mut flags: Vec<String> = self.own_flags().filter(is_required).map(with_value).collect();
        if self.own_flags().count() > flags.len() {
            flags.push("[flags]".to_owned());
        }
        let arguments: Vec<String> = self.own_arguments().map(argument_usage).collect();
        // The words after the arguments of such a command belong to the program.
        let parts = if Command(self.name.clone()).runs_a_program() {
            [vec![command], flags, arguments]
        } else {
            [vec![command], arguments, flags]
        };
        parts.concat().join(" ")
    }

    /// Returns one line without a full stop.
    pub(crate) fn summary(&self) -> String {
        if crate::host::is_absent(&self.name) {
            return "Only available on Linux".to_owned();
        }
        capitalised(&one_line(self.info.description))
    }

    /// Returns the command as the help of its parent lists it.
    pub(super) fn row(&self) -> Row {
        let names = [&[self.info.name], self.aliases.as_slice()].concat();
        Row::new(&names.join(", "), &self.summary())
    }

    pub(crate) fn arguments(&self) -> Vec<Row> {
        self.own_arguments().map(|argument| Row::new(argument.name, argument.description)).collect()
    }

    pub(crate) fn flags(&self) -> Vec<Row> {
        let row = |flag: &FlagInfo<'_>| Row::flag(flag.short, &with_value(flag), flag.description);
        self.own_flags().map(row).collect()
    }

    /// Returns the subcommands that the parser has, with the aliases.
    fn declared(&self) -> impl Iterator<Item = &CommandInfoWithArgs> {
        self.info.commands.iter().map(|sub| &sub.command)
    }

    fn below(&self, info: &CommandInfoWithArgs) -> Entry {
        let aliases = self.declared().filter(|other| alias_of(other) == Some(info.name));
        Entry {
            name: format!("{} {}", self.name, info.name).trim_start().to_owned(),
            aliases: aliases.map(|alias| alias.name).collect(),
            info: info.clone(),
        }
    }

    fn own_arguments(&self) -> impl Iterator<Item = &'static PositionalInfo<'static>> {
        self.info.positionals.iter().filter(|argument| !argument.hidden)
    }

    fn own_flags(&self) -> impl Iterator<Item = &'static FlagInfo<'static>> {
        self.info.flags.iter().filter(|flag| !flag.hidden && flag.long != "--help")
    }
}

impl Row {
    pub(super) fn new(name: &str, description: &str) -> Row {
        Row { name: one_line(name), description: one_line(description) }
    }

    /// Creates the row of a flag. `long` includes the name of the value.
    pub(super) fn flag(short: Option<char>, long: &str, description: &str) -> Row {
        match short {
            Some(letter) => Row::new(&format!("-{letter}, {long}"), description),
            None => Row::new(long, description),
        }
    }
}

fn alias_of(info: &CommandInfoWithArgs) -> Option<&'static str> {
    info.description.strip_prefix(ALIAS_OF)
}

fn with_value(flag: &FlagInfo<'_>) -> String {
    match flag.kind {
        FlagInfoKind::Switch => flag.long.to_owned(),
        FlagInfoKind::Option { arg_name } => format!("{} {arg_name}", flag.long),
    }
}

fn argument_usage(argument: &PositionalInfo<'_>) -> String {
    let name = argument.name;
    match argument.optionality {
        Optionality::Required => name.to_owned(),
        Optionality::Optional => format!("[{name}]"),
        _ if argument.description.starts_with(ONE_OR_MORE) => format!("{name}..."),
        Optionality::Repeating | Optionality::Greedy => format!("[{name}...]"),
    }
}

fn one_line(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

fn capitalised(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().map(|letter| letter.to_ascii_uppercase());
    first.into_iter().chain(letters).collect()
}
