//! `jaco secret`: manages secrets. Unlike configs, their values cannot be printed.

use super::secrets_configs::{Create, Inspect, Ls, Objects, Rm, Rotate};
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_model::spec::ObjectKind;

/// store passwords and keys for your services
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "secret")]
pub(crate) struct Secret {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Create(Create),
    Ls(Ls),
    Inspect(Inspect),
    Rotate(Rotate),
    Rm(Rm),
}

pub(crate) fn run(globals: &Globals, verb: &Secret) -> Outcome {
    let secrets = Objects::new(globals, ObjectKind::Secret)?;
    match &verb.verb {
        Verb::Create(verb) => secrets.create(verb),
        Verb::Ls(verb) => secrets.list(verb),
        Verb::Inspect(verb) => secrets.inspect(verb),
        Verb::Rotate(verb) => secrets.rotate(verb),
        Verb::Rm(verb) => secrets.remove(verb),
    }
}
