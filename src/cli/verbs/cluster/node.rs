//! `jaco node`: dispatches the node subcommands.

mod add;
mod drain;
pub(crate) mod inspect;
pub(crate) mod join;
mod list;
mod maintenance;
pub(crate) mod remove;

use crate::connect::client::Client;
use crate::{Globals, Outcome, host};
use argh::{ArgsInfo, FromArgs};

/// add, list, drain and remove the servers of the cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "node")]
pub(crate) struct Node {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Add(add::Add),
    Check(host::CheckHost),
    Cordon(maintenance::Cordon),
    Drain(drain::Drain),
    Inspect(inspect::Inspect),
    IssueJoinToken(join::IssueJoinToken),
    Join(join::Join),
    Label(maintenance::Label),
    List(List),
    Ls(Ls),
    Rejoin(join::Rejoin),
    Remove(remove::Remove),
    Uncordon(maintenance::Uncordon),
}

/// list the nodes
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct List {}

/// alias of list
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Node) -> Outcome {
    match verb.verb {
        Verb::Add(verb) => add::run(globals, client, verb),
        Verb::Check(verb) => host::current().check_host(globals, &verb),
        Verb::Cordon(verb) => maintenance::cordon(globals, client, &verb),
        Verb::Drain(verb) => drain::run(globals, client, &verb),
        Verb::Inspect(verb) => inspect::run(globals, client, &verb),
        Verb::Label(verb) => maintenance::label(globals, client, &verb),
        Verb::Uncordon(verb) => maintenance::uncordon(globals, client, &verb),
        Verb::IssueJoinToken(verb) => join::issue(globals, &verb),
        Verb::Join(verb) => join::join(globals, verb),
        Verb::List(List {}) | Verb::Ls(Ls {}) => list::list(globals, client),
        Verb::Rejoin(verb) => join::rejoin(globals, &verb),
        Verb::Remove(verb) => remove::remove(globals, client, &verb),
    }
}
