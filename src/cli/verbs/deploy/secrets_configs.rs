//! Subcommands shared by `jaco secret` and `jaco config`.

use crate::connect::client::Client;
use crate::output::prompt::{confirm_removal, read_hidden};
use crate::output::{Table, short_time, show, yaml};
use crate::project::manifest::OsFiles;
use crate::project::upload;
use crate::verbs::deploy::apply::print_warning;
use crate::wait::progress::{
    is_closed_port, is_target_stopped, notify_stopped, parse_timeout, wait_for, watch,
};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ObjectRequest, WaitFor};
use jaco_endpoints::{
    CreateConfig, CreateSecret, GetConfig, GetConfigValue, GetSecret, ListConfigs, ListSecrets,
    ObjectQuery, RemoveConfig, RemoveSecret, RotateConfig, RotateSecret,
};
use jaco_manifest::Files;
use jaco_model::entity::Object;
use jaco_model::spec::ObjectKind;
use jaco_model::{ContentId, ErrorCode, Fault};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal, Write};
use std::path::Path;

/// store a value under a new name
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "create")]
pub(crate) struct Create {
    /// the name by which compose files refer to it
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// the file with the value, or - for standard input (default: standard input or a prompt)
    #[argh(positional, arg_name = "FILE")]
    file: Option<String>,
    /// take the value from this environment variable
    #[argh(option, arg_name = "VARIABLE")]
    from_env: Option<String>,
    /// let only this deployment use it, and delete it together with its data
    #[argh(option, arg_name = "NAME")]
    deployment: Option<String>,
    /// add this label; may be repeated
    #[argh(option, arg_name = "KEY=VALUE")]
    label: Vec<String>,
}

/// list the names and versions, and what uses them
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
pub(crate) struct Ls {
    /// show only those of this deployment
    #[argh(option, arg_name = "NAME")]
    deployment: Option<String>,
}

/// show the version, the labels and what uses it
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "inspect")]
pub(crate) struct Inspect {
    /// the name that it was created with
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// the deployment that it belongs to, if it was created for one
    #[argh(option, arg_name = "NAME")]
    deployment: Option<String>,
}

/// print the stored value
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cat")]
pub(crate) struct Cat {
    /// the name that it was created with
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// the deployment that it belongs to, if it was created for one
    #[argh(option, arg_name = "NAME")]
    deployment: Option<String>,
}

/// store a new value, and update the services that use it
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rotate")]
pub(crate) struct Rotate {
    /// the name that it was created with
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// the file with the value, or - for standard input (default: standard input or a prompt)
    #[argh(positional, arg_name = "FILE")]
    file: Option<String>,
    /// take the value from this environment variable
    #[argh(option, arg_name = "VARIABLE")]
    from_env: Option<String>,
    /// the deployment that it belongs to, if it was created for one
    #[argh(option, arg_name = "NAME")]
    deployment: Option<String>,
    /// leave the running replicas on the old value until the next apply
    #[argh(switch)]
    no_roll: bool,
    /// also give earlier revisions the new value, so that a rollback cannot bring the old one back
    #[argh(switch)]
    revoke: bool,
    /// return as soon as the cluster has accepted the change
    #[argh(switch, short = 'd')]
    detach: bool,
}

/// remove a value that is no longer used
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
pub(crate) struct Rm {
    /// the name that it was created with
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// the deployment that it belongs to, if it was created for one
    #[argh(option, arg_name = "NAME")]
    deployment: Option<String>,
    /// remove it even if it is in use; the revisions that use it keep their value
    #[argh(switch)]
    force: bool,
}

/// Runs the subcommands for one kind of object: secrets or configs.
pub(crate) struct Objects<'a> {
    globals: &'a Globals,
    client: Client,
    kind: ObjectKind,
}

impl<'a> Objects<'a> {
    pub(crate) fn new(globals: &'a Globals, kind: ObjectKind) -> Result<Objects<'a>, Failure> {
        Ok(Objects { globals, client: Client::new(globals)?, kind })
    }

    pub(crate) fn create(&self, verb: &Create) -> Outcome {
        let content = self.upload(verb.file.as_deref(), verb.from_env.as_deref())?;
        let body =
            ObjectRequest { content, labels: labels(&verb.label), no_roll: false, revoke: false };
        let name = verb.name.clone();
        let query = scope(&verb.deployment);
        let created = match self.kind {
            ObjectKind::Secret => self.client.call(CreateSecret { name, query, body })?,
            ObjectKind::Config => self.client.call(CreateConfig { name, query, body })?,
        };
        let owner = created.deployment.as_deref().unwrap_or("the whole cluster");
        show(self.globals, &created, || {
            format!("Created {} {} for {owner}\n", self.kind, created.name)
        });
        Ok(())
    }

    pub(crate) fn list(&self, verb: &Ls) -> Outcome {
        let query = scope(&verb.deployment);
        let rows = match self.kind {
            ObjectKind::Secret => self.client.call(ListSecrets { query })?,
            ObjectKind::Config => self.client.call(ListConfigs { query })?,
        };
        let table = Table::of(&rows)
            .column("NAME", |object| &object.name)
            .column("SCOPE", |object| object.deployment.as_deref().unwrap_or("cluster"))
            .column("VERSION", |object| object.version)
            .column("UPDATED", |object| short_time(self.globals, &object.updated_at))
            .column("USED_BY", |object| object.used_by.join(","))
            .column("IN_USE", |object| versions(&object.versions_in_use));
        show(self.globals, &rows, || table.fit(self.globals.width()));
        Ok(())
    }

    pub(crate) fn inspect(&self, verb: &Inspect) -> Outcome {
        let name = verb.name.clone();
        let query = scope(&verb.deployment);
        let view = match self.kind {
            ObjectKind::Secret => self.client.call(GetSecret { name, query })?,
            ObjectKind::Config => self.client.call(GetConfig { name, query })?,
        };
        show(self.globals, &view, || yaml(&view));
        Ok(())
    }

    pub(crate) fn cat(&self, verb: &Cat) -> Outcome {
        let name = verb.name.clone();
        let query = scope(&verb.deployment);
        let value = self.client.call(GetConfigValue { name, query })?;
        io::stdout()
            .write_all(&value)
            .and_then(|()| io::stdout().flush())
            .map_err(|error| Failure::internal(error.to_string()))
    }

    pub(crate) fn rotate(&self, verb: &Rotate) -> Outcome {
        let content = self.upload(verb.file.as_deref(), verb.from_env.as_deref())?;
        let Rotate { no_roll, revoke, .. } = *verb;
        let body = ObjectRequest { content, labels: BTreeMap::new(), no_roll, revoke };
        let name = verb.name.clone();
        let query = scope(&verb.deployment);
        let view = match self.kind {
            ObjectKind::Secret => self.client.call(RotateSecret { name, query, body })?,
            ObjectKind::Config => self.client.call(RotateConfig { name, query, body })?,
        };
        show(self.globals, &view, || {
            format!("Stored version {} of {} {}\n", view.version, self.kind, view.name)
        });
        crate::output::work::announce(self.globals, &view.work);
        crate::output::visitors::announce(self.globals, &view.visitors);
        if verb.detach || verb.no_roll {
            return Ok(());
        }
        // Follow every rollout to its end, then report the first failure.
        let mut failure = None;
        for (deployment, revision) in view.revisions {
            let wanted =
                wait_for(&deployment, WaitFor::Active, Some(revision), parse_timeout("10m")?);
            match watch(self.globals, &self.client, &wanted)?.error {
                Some(fault) if is_closed_port(&fault) => print_warning(self.globals, &fault),
                Some(fault) if is_target_stopped(&fault) => {
                    notify_stopped(self.globals, &deployment);
                }
                error => failure = failure.or(error),
            }
        }
        failure.map_or(Ok(()), |fault| Err(fault.into()))
    }

    pub(crate) fn remove(&self, verb: &Rm) -> Outcome {
        let kind = self.kind;
        let name = verb.name.clone();
        confirm_removal(self.globals, &format!("{kind} rm"), &format!("{kind} {name}"))?;
        let query = ObjectQuery { force: verb.force, ..scope(&verb.deployment) };
        let removed = match self.kind {
            ObjectKind::Secret => self.client.call(RemoveSecret { name, query })?,
            ObjectKind::Config => self.client.call(RemoveConfig { name, query })?,
        };
        show(self.globals, &removed, || format!("Removed {kind} {}\n", verb.name));
        Ok(())
    }

    fn upload(&self, file: Option<&str>, variable: Option<&str>) -> Result<ContentId, Failure> {
        let value = match (file, variable) {
            (Some(_), Some(_)) => {
                return Err(Failure::usage("FILE and --from-env are mutually exclusive"));
            }
            (None, Some(name)) => std::env::var_os(name)
                .map(|content| content.into_encoded_bytes())
                .ok_or_else(|| io::Error::other(format!("{name} is not set"))),
            (None, None) if io::stdin().is_terminal() => {
                read_hidden("Value:").map(String::into_bytes)
            }
            (file, None) => OsFiles.read(Path::new(file.unwrap_or("-"))),
        };
        // The error omits FILE, because the user may have typed the secret in its place.
        let read_error = |error| {
            Fault::new(ErrorCode::ValidationFailed, format!("cannot read the value: {error}"))
                .with("hint", "name a file, pipe the value in, or use --from-env")
        };
        upload::value(&self.client, value.map_err(read_error)?)
    }
}

fn scope(deployment: &Option<String>) -> ObjectQuery {
    ObjectQuery { deployment: deployment.as_deref().map(Into::into), force: false }
}

/// Lists the versions that are in use, such as `1,2`.
fn versions(by_deployment: &BTreeMap<String, Vec<u32>>) -> String {
    let all: BTreeSet<u32> = by_deployment.values().flatten().copied().collect();
    let text = |version| match version {
        Object::UNKNOWN_VERSION => "earlier".to_owned(),
        _ => version.to_string(),
    };
    Vec::from_iter(all.into_iter().map(text)).join(",")
}

/// Parses `--label` flags. A label without `=` has an empty value.
pub(crate) fn labels(flags: &[String]) -> BTreeMap<String, String> {
    let pairs = flags.iter().map(|flag| flag.split_once('=').unwrap_or((flag, "")));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}
