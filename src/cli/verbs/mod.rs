//! The list of subcommands (verbs) and their dispatch.

mod access;
mod cluster;
mod completion;
pub(crate) mod data;
pub(crate) mod deploy;
mod follow;
#[cfg(test)]
mod interface;
pub(crate) mod jobs;
pub(crate) mod observe;
pub(crate) mod traffic;
mod version;

pub(crate) use access::token::advice_on_tokens;
pub(crate) use cluster::Initialized;
pub use cluster::backup::file_fault;

use super::{Format, Globals, Outcome, host};
use crate::connect::client::Client;
use crate::connect::contexts::Contexts;
use crate::output::notice;
use access::{audit, ca, context, dial_stdio, token, whoami};
use argh::{ArgsInfo, FromArgs};
use cluster::{backup, node};
use data::{cp, volume};
use deploy::{
    apply, config, delete, diff, history, image, plan, registry, restart, rollback, scale, secret,
    stop, validate, wait,
};
use jobs::{cron, exec, job, run};
use observe::{doctor, events, get, inspect, logs, notify, ps, stats, status, ui, why};
use traffic::{network, port_forward};

/// JACO runs Docker Compose projects on one server or on a small cluster
#[derive(Debug, FromArgs, ArgsInfo)]
pub(super) struct Jaco {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Apply(apply::Apply),
    Plan(plan::Plan),
    Diff(diff::Diff),
    Validate(validate::Validate),
    History(history::History),
    Rollback(rollback::Rollback),
    Follow(follow::Follow),
    Delete(delete::Delete),
    Down(delete::Down),
    Rm(delete::Rm),
    Scale(scale::Scale),
    Restart(restart::Restart),
    Stop(stop::Stop),
    Start(stop::Start),
    Wait(wait::Wait),
    Status(status::Status),
    Why(why::Why),
    Ps(ps::Ps),
    Get(get::Get),
    Inspect(inspect::Inspect),
    Logs(logs::Logs),
    Stats(stats::Stats),
    Audit(audit::Audit),
    Exec(exec::Exec),
    Debug(exec::DebugVerb),
    Run(run::Run),
    Job(job::Job),
    Cron(cron::Cron),
    Cp(cp::Cp),
    PortForward(port_forward::PortForward),
    Events(events::Events),
    Ui(ui::Ui),
    Cluster(cluster::Cluster),
    Node(node::Node),
    Notify(notify::Notify),
    Volume(volume::Volume),
    Move(volume::move_service::MoveService),
    Promote(volume::promote::Promote),
    Network(network::Network),
    Image(image::Image),
    Registry(registry::Registry),
    Secret(secret::Secret),
    Config(config::Config),
    Context(context::ContextVerb),
    Token(token::Token),
    Whoami(whoami::Whoami),
    Ca(ca::Ca),
    Backup(backup::Backup),
    Restore(host::Restore),
    Doctor(doctor::Doctor),
    Up(host::Up),
    Daemon(host::Daemon),
    DialStdio(dial_stdio::DialStdio),
    Install(host::Install),
    SelfUpgrade(host::SelfUpgrade),
    Uninstall(host::Uninstall),
    Completion(completion::Completion),
    Version(version::Version),
}

/// Dispatches to the selected verb.
pub(super) fn run(globals: &Globals, jaco: Jaco) -> Outcome {
    if globals.output == Format::Table
        && let Some(line) = globals.access.ignored_selection(Contexts::load)
    {
        notice(globals, &line);
    }
    let client = || Client::new(globals);
    match jaco.verb {
        Verb::Apply(verb) => apply::run(globals, verb),
        Verb::Plan(verb) => plan::run(globals, verb),
        Verb::Diff(verb) => diff::run(globals, &client()?, verb),
        Verb::Validate(verb) => validate::run(globals, verb),
        Verb::History(verb) => history::run(globals, &client()?, &verb),
        Verb::Rollback(verb) => rollback::run(globals, &client()?, &verb),
        Verb::Follow(verb) => follow::run(globals, &client()?, &verb),
        Verb::Delete(verb) => delete::run(globals, &client()?, verb.into()),
        Verb::Down(verb) => delete::run(globals, &client()?, verb.into()),
        Verb::Rm(verb) => delete::run(globals, &client()?, verb.into()),
        Verb::Scale(verb) => scale::run(globals, &client()?, &verb),
        Verb::Restart(verb) => restart::run(globals, &client()?, &verb),
        Verb::Stop(verb) => stop::stop(globals, &client()?, &verb),
        Verb::Start(verb) => stop::start(globals, &client()?, &verb),
        Verb::Wait(verb) => wait::run(globals, &client()?, &verb),
        Verb::Status(verb) => status::run(globals, &client()?, verb),
        Verb::Why(verb) => why::run(globals, &client()?, &verb),
        Verb::Ps(verb) => ps::run(globals, &client()?, verb),
        Verb::Get(verb) => get::run(globals, &client()?, verb),
        Verb::Inspect(verb) => inspect::run(globals, &client()?, &verb),
        Verb::Logs(verb) => logs::run(globals, &client()?, verb),
        Verb::Stats(verb) => stats::run(globals, &client()?, verb),
        Verb::Audit(verb) => audit::run(globals, &client()?, verb),
        Verb::Events(verb) => events::run(globals, &client()?, verb),
        Verb::Ui(verb) => ui::run(globals, &client()?, &verb),
        Verb::Exec(verb) => exec::exec(globals, verb),
        Verb::Debug(verb) => exec::debug(globals, verb),
        Verb::Run(verb) => run::run(globals, verb),
        Verb::Job(verb) => job::run(globals, &client()?, verb),
        Verb::Cron(verb) => cron::run(globals, &client()?, verb),
        Verb::Cp(verb) => cp::run(globals, &verb),
        Verb::PortForward(verb) => port_forward::run(globals, &client()?, &verb),
        Verb::Cluster(verb) => cluster::run(globals, &client()?, verb),
        Verb::Node(verb) => node::run(globals, &client()?, verb),
        Verb::Notify(verb) => notify::run(globals, &client()?, verb),
        Verb::Volume(verb) => volume::run(globals, &client()?, &verb),
        Verb::Move(verb) => volume::move_service::run(globals, &client()?, &verb),
        Verb::Promote(verb) => volume::promote::run(globals, &client()?, &verb),
        Verb::Network(verb) => network::run(globals, &client()?, &verb),
        Verb::Image(verb) => image::run(globals, &client()?, &verb),
        Verb::Registry(verb) => registry::run(globals, &client()?, verb),
        Verb::Secret(verb) => secret::run(globals, &verb),
        Verb::Config(verb) => config::run(globals, &verb),
        Verb::Context(verb) => context::run(globals, verb),
        Verb::Token(verb) => token::run(globals, &client()?, verb),
        Verb::Whoami(whoami::Whoami {}) => whoami::run(globals, &client()?),
        Verb::Ca(verb) => ca::run(globals, &client()?, &verb),
        Verb::Backup(verb) => backup::run(globals, &client()?, verb),
        Verb::Restore(verb) => host::current().restore(globals, &verb),
        Verb::Doctor(verb) => doctor::run(globals, &verb),
        Verb::Up(verb) => host::current().up(globals, &verb),
        Verb::Daemon(verb) => host::current().daemon(globals, &verb),
        Verb::DialStdio(dial_stdio::DialStdio {}) => dial_stdio::run(globals),
        Verb::Install(verb) => host::current().install(globals, &verb),
        Verb::SelfUpgrade(verb) => host::current().self_upgrade(globals, &verb),
        Verb::Uninstall(verb) => host::current().uninstall(globals, &verb),
        Verb::Completion(verb) => completion::run(globals, &verb),
        Verb::Version(verb) => version::run(globals, &verb),
    }
}
