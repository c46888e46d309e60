//! `jaco completion`: shell completion for bash, zsh and fish.
//!
//! The scripts contain no commands or flags. On each Tab they call `jaco completion next` with the
//! words typed so far, so they always match the installed binary.

use super::Jaco;
use crate::args::is_flag;
use crate::connect::client::Client;
use crate::connect::contexts::Contexts;
use crate::help::Topic;
use crate::output::print;
use crate::{Failure, Globals, OPTIONS, Outcome, SWITCHES, project};
use argh::{ArgsInfo, CommandInfoWithArgs, FlagInfoKind, FromArgs};
use jaco_endpoints::{GetStatus, ListBackupTargets, ListNodes, ListRuns};
use std::collections::BTreeSet;
use std::time::Duration;

/// print the completion script for bash, zsh or fish
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "completion")]
pub(crate) struct Completion {
    /// bash, zsh or fish
    #[argh(positional, arg_name = "SHELL")]
    shell: String,
    /// the words typed so far; passed by the scripts
    #[argh(positional, arg_name = "WORDS", hidden_help)]
    words: Vec<String>,
}

const BASH: &str = r#"_jaco() {
    local IFS=$'\n'
    COMPREPLY=($(jaco completion next -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null))
}
complete -o default -F _jaco jaco
"#;

const ZSH: &str = r#"#compdef jaco
_jaco() {
    local -a found
    found=(${(f)"$(jaco completion next -- "${(@)words[2,CURRENT]}" 2>/dev/null)"})
    if (( ${#found} )); then
        compadd -- "${found[@]}"
    else
        _files
    fi
}
if [ "$funcstack[1]" = "_jaco" ]; then
    _jaco "$@"
else
    compdef _jaco jaco
fi
"#;

const FISH: &str = r#"function __jaco_next
    set -l words (commandline -opc)
    jaco completion next -- $words[2..] (commandline -ct) 2>/dev/null
end
complete -c jaco -a '(__jaco_next)'
"#;

pub(crate) fn run(globals: &Globals, verb: &Completion) -> Outcome {
    match verb.shell.as_str() {
        "bash" => print(BASH),
        "zsh" => print(ZSH),
        "fish" => print(FISH),
        "next" => {
            let globals = with_typed_flags(globals, &verb.words);
            let names = |kind| names(&globals, kind);
            let next = next(&Jaco::get_args_info(), &verb.words, names);
            print(&next.iter().map(|word| format!("{word}\n")).collect::<String>());
        }
        other => return Err(Failure::usage(format!("{other} is not bash, zsh or fish"))),
    }
    Ok(())
}

/// The verbs that take `shop/` in place of a service.
const TAKE_DEPLOYMENT: [&str; 5] = ["backup", "backups", "move", "promote", "restore"];

/// Returns the candidates for the last of `words`. With none, the shell completes file names.
fn next(
    info: &CommandInfoWithArgs,
    words: &[String],
    names: impl Fn(Names) -> BTreeSet<String>,
) -> BTreeSet<String> {
    let (last, before) = match words.split_last() {
        Some((last, before)) => (last.as_str(), before),
        None => ("", words),
    };
    let mut command = info;
    let mut skip = false;
    for word in before {
        if std::mem::take(&mut skip) {
            continue;
        }
        skip = word.starts_with('-') && takes_value(command, word);
        if let Some(sub) = command.commands.iter().find(|sub| sub.name == *word) {
            command = &sub.command;
        }
    }
    let mut found = BTreeSet::new();
    // The last word is the value of a flag.
    if skip {
        match (command.name, before.last().map_or("", String::as_str)) {
            (_, "--context") => found = names(Names::Contexts),
            (_, "--node") | ("move", "--to") => found = names(Names::Nodes),
            ("apply", "--restore-from")
            | ("backup", "--to")
            | ("backups" | "restore", "--target") => {
                found = names(Names::BackupTargets);
            }
            _ => {}
        }
    } else if last.starts_with('-') {
        let own = command.flags.iter().filter(|flag| !flag.hidden).map(|flag| flag.long);
        let all = own.chain(OPTIONS.iter().chain(SWITCHES).map(|(long, _)| *long));
        found.extend(all.chain(["--help", "--version"]).map(str::to_owned));
    } else if !command.commands.is_empty() {
        found.extend(command.commands.iter().map(|sub| sub.name.to_owned()));
        if before == ["help"] {
            found.extend(Topic::NAMED.map(|(name, _)| name.to_owned()));
        }
    } else {
        match command.positionals.first().map(|positional| positional.name) {
            Some("TARGET" | "PATH|REVISION" | "REPLICA") => found = names(Names::Targets),
            Some("SUBJECT") => {
                found = names(Names::Targets);
                found.extend(super::observe::why::KINDS.map(str::to_owned));
                found.insert(super::observe::why::DISK.to_owned());
            }
            Some("SERVICE") if TAKE_DEPLOYMENT.contains(&command.name) => {
                found = names(Names::Services);
                let deployments = found.iter().filter_map(|name| name.split_once('/'));
                let whole = Vec::from_iter(deployments.map(|(name, _)| format!("{name}/")));
                found.extend(whole);
            }
            Some("SERVICE") => found = names(Names::Services),
            Some("SCHEDULE") => found = names(Names::Schedules),
            Some("NODE") => found = names(Names::Nodes),
            Some("RUN") => found = names(Names::Runs),
            Some("DEPLOYMENT") => found = names(Names::Deployments),
            Some("CONTEXT") => found = names(Names::Contexts),
            Some("BACKUP_TARGET") => found = names(Names::BackupTargets),
            Some("SHELL") => found.extend(["bash", "zsh", "fish"].map(str::to_owned)),
            _ => {}
        }
    }
    found.retain(|word| word.starts_with(last));
    found
}

/// Returns true if the flag `word` consumes the next argument.
fn takes_value(command: &CommandInfoWithArgs, word: &str) -> bool {
    if word.contains('=') {
        return false;
    }
    let own = command.flags.iter().find(|flag| is_flag(word, flag.long, flag.short));
    let of_all = OPTIONS.iter().any(|(long, short)| is_flag(word, long, *short));
    own.map_or(of_all, |flag| matches!(flag.kind, FlagInfoKind::Option { .. }))
}

/// Timeout for fetching names. It is short because it blocks the user's prompt.
const LIMIT: Duration = Duration::from_millis(300);

/// The kinds of names that are looked up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Names {
    Contexts,
    Deployments,
    /// Deployments, services and replicas.
    Targets,
    Services,
    Schedules,
    Runs,
    BackupTargets,
    Nodes,
}

/// Applies the access flags among `words`, so that names come from the command's own cluster.
fn with_typed_flags(globals: &Globals, words: &[String]) -> Globals {
    let mut globals = globals.clone();
    // bash splits `--context=prod` into three words, and the other shells do not.
    let complete = words.split_last().map_or(words, |(_, before)| before);
    let words =
        complete.iter().flat_map(|word| word.splitn(2, '=')).filter(|word| !word.is_empty());
    for (flag, value) in words.clone().zip(words.skip(1)) {
        if matches!(flag, "--context" | "--socket") {
            globals.access.flags.set(flag, value);
        } else if flag == "--server" {
            // bash also splits at colons, so the address is unknown. No server has an empty one.
            globals.access.flags.set(flag, "");
        }
    }
    globals
}

/// Looks up names. Returns an empty set if the daemon does not respond in time.
fn names(globals: &Globals, kind: Names) -> BTreeSet<String> {
    if kind == Names::Contexts {
        let contexts = Contexts::load().unwrap_or_default().contexts;
        return contexts.into_iter().map(|context| context.name).collect();
    }
    let Ok(client) = Client::new(globals) else { return BTreeSet::new() };
    if kind == Names::Runs {
        let runs = client.call_within(LIMIT, ListRuns { query: Default::default() });
        return runs.into_iter().flatten().map(|run| run.run).collect();
    }
    if kind == Names::BackupTargets {
        let targets = client.call_within(LIMIT, ListBackupTargets {});
        return targets.into_iter().flatten().map(|target| target.name).collect();
    }
    if kind == Names::Nodes {
        let list = client.call_within(LIMIT, ListNodes {}).unwrap_or_default();
        return list.nodes.into_iter().map(|node| node.hostname).collect();
    }
    let call = GetStatus { query: Default::default() };
    let Some(view) = client.call_within(LIMIT, call) else { return BTreeSet::new() };
    let mut names = BTreeSet::new();
    if matches!(kind, Names::Deployments | Names::Targets) {
        names.extend(view.deployments.into_iter().map(|deployment| deployment.name));
    }
    if kind == Names::Deployments {
        return names;
    }
    let project = project::deployment(globals, None).map(|name| name + "/").ok();
    let mut add = |name: String| {
        names.extend(
            project.as_ref().and_then(|prefix| name.strip_prefix(prefix)).map(str::to_owned),
        );
        names.insert(name);
    };
    for row in view.schedules {
        let is_wanted = kind == Names::Schedules;
        add(if is_wanted { row.schedule } else { format!("{}/{}", row.deployment, row.service) });
    }
    if kind == Names::Schedules {
        return names;
    }
    for replica in view.replicas {
        add(format!("{}/{}", replica.deployment, replica.service));
        if kind == Names::Targets {
            add(replica.id);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offered(line: &str) -> Vec<String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let names = |kind| {
            let all = match kind {
                Names::Contexts => &["prod"][..],
                Names::Deployments => &["shop"],
                Names::Targets => &["shop", "shop/web", "shop-web-0"],
                Names::Services => &["shop/web"],
                Names::Schedules => &["shop/web/clean"],
                Names::Runs => &["shop-web.run7"],
                Names::BackupTargets => &["offsite"],
                Names::Nodes => &["node-3"],
            };
            all.iter().map(|name| (*name).to_owned()).collect()
        };
        next(&Jaco::get_args_info(), &words, names).into_iter().collect()
    }

    #[test]
    fn the_next_word_follows_from_those_before() {
        for (typed, words) in [
            ("stat", &["stats", "status"][..]),
            ("get vol", &["volumes"]),
            ("status shop-", &["shop-web-0"]),
            ("status -w ", &["shop", "shop-web-0", "shop/web"]),
            ("-o json history ", &["shop"]),
            ("logs --tail ", &[]),
            ("logs --tail 5 shop/", &["shop/web"]),
            ("logs --fol", &["--follow"]),
            ("logs --out", &["--output"]),
            ("apply ", &[]),
            ("why path shop-", &["shop-web-0"]),
            ("why na", &["name"]),
            ("ps --context ", &["prod"]),
            ("context use p", &["prod"]),
            ("run --rm -u app ", &["shop/web"]),
            ("cron run sh", &["shop/web/clean"]),
            ("job cancel ", &["shop-web.run7"]),
            ("volume backup ", &["shop/", "shop/web"]),
            ("volume backups shop/web --target ", &["offsite"]),
            ("volume target rm o", &["offsite"]),
            ("move sh", &["shop/", "shop/web"]),
            ("move shop/web --to ", &["node-3"]),
            ("node drain --with-data n", &["node-3"]),
            ("completion z", &["zsh"]),
            ("help fl", &["flags"]),
            ("help node dr", &["drain"]),
            ("diff shop/", &["shop/web"]),
        ] {
            assert_eq!(offered(typed), words, "{typed}");
        }
    }

    #[test]
    fn every_verb_is_offered() {
        let info = Jaco::get_args_info();
        assert_eq!(offered("").len(), info.commands.len());
    }
}
