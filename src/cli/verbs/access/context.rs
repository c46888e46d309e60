//! `jaco context`: names for the clusters that a user works with.

mod add;
mod other_nodes;

use crate::connect::access::Target;
use crate::connect::contexts::{self, Context, Contexts};
use crate::output::{Table, show};
use crate::{Failure, Globals, Outcome, notice};
use argh::{ArgsInfo, FromArgs};
use serde::Serialize;

/// save your clusters under names, and switch between them
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "context")]
pub(crate) struct ContextVerb {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Add(add::Add),
    Use(Use),
    Show(Show),
    Ls(Ls),
    List(List),
    Rm(Rm),
}

/// switch to another cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "use")]
struct Use {
    /// the name of the context
    #[argh(positional, arg_name = "CONTEXT")]
    name: String,
}

/// show the servers of a context
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "show")]
struct Show {
    /// the name of the context
    #[argh(positional, arg_name = "CONTEXT")]
    name: Option<String>,
}

/// list the saved clusters
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// alias of ls
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct List {}

/// remove a context from this machine
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
struct Rm {
    /// the name of the context
    #[argh(positional, arg_name = "CONTEXT")]
    name: String,
}

/// JSON output of a context. It never has the token.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct ContextView {
    name: String,
    servers: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_digest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    identity: Option<String>,
    current: bool,
}

impl ContextView {
    fn of(context: &Context, all: &Contexts) -> ContextView {
        let Context { name, servers, ca_digest, identity, .. } = context.clone();
        let current = all.current.as_ref() == Some(&name);
        ContextView { name, servers, ca_digest, identity, current }
    }

    /// Describes the named context, or the socket that `default` stands for.
    fn named(globals: &Globals, all: &Contexts, name: &str) -> Result<ContextView, Failure> {
        if let Some(context) = all.select(name)? {
            return Ok(ContextView::of(context, all));
        }
        let servers = vec![globals.socket().display().to_string()];
        let current = all.current.is_none();
        Ok(ContextView { name: name.to_owned(), servers, current, ..ContextView::default() })
    }
}

pub(crate) fn run(globals: &Globals, verb: ContextVerb) -> Outcome {
    match verb.verb {
        Verb::Add(verb) => add::run(globals, verb),
        Verb::Use(Use { name }) => make_current(globals, &name),
        Verb::Show(Show { name }) => describe(globals, name),
        Verb::Ls(Ls {}) | Verb::List(List {}) => list(globals),
        Verb::Rm(Rm { name }) => remove(globals, &name),
    }
}

fn make_current(globals: &Globals, name: &str) -> Outcome {
    let view = Contexts::update(|all| {
        all.current = all.select(name)?.map(|context| context.name.clone());
        ContextView::named(globals, all, name)
    })?;
    show(globals, &view, || format!("Current context: {name}\n"));
    if globals.access.variables.selects_server() {
        notice(
            globals,
            "warning: JACO_SERVER, JACO_CONTEXT or JACO_SOCKET is set and overrides it",
        );
    }
    Ok(())
}

fn describe(globals: &Globals, name: Option<String>) -> Outcome {
    let all = Contexts::load()?;
    let view = match name {
        Some(name) => ContextView::named(globals, &all, &name)?,
        None => match globals.target()? {
            Target { context: Some(name), .. } => ContextView::named(globals, &all, &name)?,
            Target { servers, .. } => ContextView {
                name: contexts::DEFAULT.to_owned(),
                servers: servers.iter().map(ToString::to_string).collect(),
                current: all.current.is_none(),
                ..ContextView::default()
            },
        },
    };
    show(globals, &view, || {
        format!(
            "Name:     {}\nCurrent:  {}\nServers:  {}\nCA:       {}\nIdentity: {}\n",
            view.name,
            if view.current { "yes" } else { "no" },
            view.servers.join(", "),
            view.ca_digest.as_deref().unwrap_or("-"),
            view.identity.as_deref().unwrap_or("-"),
        )
    });
    Ok(())
}

fn list(globals: &Globals) -> Outcome {
    let all = Contexts::load()?;
    let views: Vec<_> = all.contexts.iter().map(|context| ContextView::of(context, &all)).collect();
    show(globals, &views, || {
        Table::of(&views)
            .optional("CURRENT", |context| context.current.then_some("*"))
            .column("NAME", |context| &context.name)
            .column("SERVER", |context| context.servers.join(","))
            .optional("CA", |context| {
                context.ca_digest.as_ref().map(|digest| format!("{digest:.19}"))
            })
            .optional("IDENTITY", |context| context.identity.as_ref())
            .spare(&["CA"])
            .whole("SERVER")
            .fit(globals.width())
    });
    Ok(())
}

fn remove(globals: &Globals, name: &str) -> Outcome {
    let was_current = Contexts::update(|all| {
        all.get(name)?;
        all.contexts.retain(|context| context.name != name);
        Ok(all.current.take_if(|current| current == name).is_some())
    })?;
    let view = serde_json::json!({ "name": name, "removed": true });
    show(globals, &view, || format!("Removed context {name}\n"));
    if was_current {
        notice(globals, "Commands now use this host's socket.");
    }
    Ok(())
}
