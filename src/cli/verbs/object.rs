//! The verbs that `jaco secret` and `jaco config` share.

use super::apply::confirm_removal;
use crate::cli::client::{Call, Client, escape};
use crate::cli::manifest::OsFiles;
use crate::cli::output::{Table, complain, show, yaml};
use crate::cli::progress::{Wanted, follow, limit};
use crate::cli::{Failure, Globals, Outcome, upload};
use argh::{ArgsInfo, FromArgs};
use jaco_manifest::Files;
use jaco_model::spec::ObjectKind;
use jaco_model::view::{ObjectRequest, ObjectView, RemovedView, WaitFor};
use jaco_model::{ContentId, ErrorCode, Fault};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::path::Path;

/// store a value under a new name
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "create")]
pub(super) struct Create {
    /// name in compose files
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// file with the value, or - for standard input (default: standard input or a prompt)
    #[argh(positional, arg_name = "FILE")]
    file: Option<String>,
    /// take the value from this environment variable
    #[argh(option)]
    from_env: Option<String>,
    /// only this deployment sees it, and it is deleted with it
    #[argh(option)]
    deployment: Option<String>,
    /// a label, as KEY=VALUE; repeatable
    #[argh(option)]
    label: Vec<String>,
}

/// list names, versions and users
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
pub(super) struct Ls {
    /// only those of this deployment
    #[argh(option)]
    deployment: Option<String>,
}

/// show one, without its value
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "inspect")]
pub(super) struct Inspect {
    /// its name
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// the deployment that it was created for
    #[argh(option)]
    deployment: Option<String>,
}

/// print the value
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cat")]
pub(super) struct Cat {
    /// its name
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// the deployment that it was created for
    #[argh(option)]
    deployment: Option<String>,
}

/// store a new value and replace the replicas that mount it
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rotate")]
pub(super) struct Rotate {
    /// its name
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// file with the value, or - for standard input (default: standard input or a prompt)
    #[argh(positional, arg_name = "FILE")]
    file: Option<String>,
    /// take the value from this environment variable
    #[argh(option)]
    from_env: Option<String>,
    /// the deployment that it was created for
    #[argh(option)]
    deployment: Option<String>,
    /// leave the replicas until their next apply
    #[argh(switch)]
    no_roll: bool,
    /// return once the change is written
    #[argh(switch, short = 'd')]
    detach: bool,
}

/// remove one that no kept revision uses
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
pub(super) struct Rm {
    /// its name
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// the deployment that it was created for
    #[argh(option)]
    deployment: Option<String>,
    /// also if it is in use; kept revisions go on with their value
    #[argh(switch)]
    force: bool,
}

/// The secrets or the configs of the cluster.
pub(super) struct Objects<'a> {
    globals: &'a Globals,
    client: Client,
    kind: ObjectKind,
}

impl<'a> Objects<'a> {
    pub(super) fn new(globals: &'a Globals, kind: ObjectKind) -> Result<Objects<'a>, Failure> {
        Ok(Objects { globals, client: Client::new(globals)?, kind })
    }

    pub(super) fn create(&self, verb: &Create) -> Outcome {
        let content = self.upload(verb.file.as_deref(), verb.from_env.as_deref())?;
        let request = ObjectRequest { content, labels: labels(&verb.label), no_roll: false };
        let made: ObjectView = self.client.call(
            &Call::post(self.path(&verb.name, ""), &request)
                .with_some("deployment", verb.deployment.as_ref()),
        )?;
        show(self.globals, &made, || format!("Created {} {}\n", self.kind, made.name));
        Ok(0)
    }

    pub(super) fn list(&self, verb: &Ls) -> Outcome {
        let rows: Vec<ObjectView> = self.client.call(
            &Call::get(format!("/v1/{}s", self.kind))
                .with_some("deployment", verb.deployment.as_ref()),
        )?;
        let mut table = Table::new(&["NAME", "SCOPE", "VERSION", "UPDATED", "USED_BY"]);
        for row in rows.clone() {
            let scope = row.deployment.unwrap_or_else(|| "cluster".to_owned());
            table.row([
                row.name,
                scope,
                row.version.to_string(),
                row.updated_at,
                row.used_by.join(","),
            ]);
        }
        show(self.globals, &rows, || table.fit(self.globals.width()));
        Ok(0)
    }

    pub(super) fn inspect(&self, verb: &Inspect) -> Outcome {
        let view: ObjectView = self.client.call(
            &Call::get(self.path(&verb.name, "")).with_some("deployment", verb.deployment.as_ref()),
        )?;
        show(self.globals, &view, || yaml(&view));
        Ok(0)
    }

    pub(super) fn cat(&self, verb: &Cat) -> Outcome {
        let call = Call::get(self.path(&verb.name, "/value"))
            .with_some("deployment", verb.deployment.as_ref());
        let value = self.client.block_on(self.client.whole(&call))?;
        io::stdout()
            .write_all(&value)
            .map(|()| 0)
            .map_err(|error| Failure::internal(error.to_string()))
    }

    pub(super) fn rotate(&self, verb: &Rotate) -> Outcome {
        let content = self.upload(verb.file.as_deref(), verb.from_env.as_deref())?;
        let request = ObjectRequest { content, labels: BTreeMap::new(), no_roll: verb.no_roll };
        let view: ObjectView = self.client.call(
            &Call::post(self.path(&verb.name, "/rotate"), &request)
                .with_some("deployment", verb.deployment.as_ref()),
        )?;
        show(self.globals, &view, || {
            format!("Stored version {} of {} {}\n", view.version, self.kind, view.name)
        });
        let mut failure = None;
        for (deployment, revision) in
            view.revisions.into_iter().filter(|_| !verb.detach && !verb.no_roll)
        {
            let wanted = Wanted {
                deployment,
                service: None,
                revision: Some(revision),
                goal: WaitFor::Active,
                limit: limit("10m")?,
            };
            failure = failure.or(follow(self.globals, &self.client, &wanted)?.error);
        }
        failure.map_or(Ok(0), |fault| Err(fault.into()))
    }

    pub(super) fn remove(&self, verb: &Rm) -> Outcome {
        let (kind, name) = (self.kind, &verb.name);
        confirm_removal(self.globals, &format!("{kind} rm"), &format!("{kind} {name}"))?;
        let call = Call::delete(self.path(name, "")).with("force", verb.force);
        let gone: RemovedView =
            self.client.call(&call.with_some("deployment", verb.deployment.as_ref()))?;
        show(self.globals, &gone, || format!("Removed {kind} {name}\n"));
        Ok(0)
    }

    fn path(&self, name: &str, action: &str) -> String {
        format!("/v1/{}s/{}{action}", self.kind, escape(name))
    }

    fn upload(&self, file: Option<&str>, variable: Option<&str>) -> Result<ContentId, Failure> {
        let value = match (file, variable) {
            (Some(_), Some(_)) => {
                return Err(Failure::usage("FILE and --from-env exclude each other"));
            }
            (None, Some(name)) => std::env::var_os(name)
                .map(|it| it.into_encoded_bytes())
                .ok_or_else(|| io::Error::other(format!("{name} is not set"))),
            (None, None) if io::stdin().is_terminal() => prompt("Value:").map(String::into_bytes),
            (file, None) => OsFiles.read(Path::new(file.unwrap_or("-"))),
        };
        // FILE is not repeated: somebody may have typed the value there.
        let unread = |error| {
            Fault::new(ErrorCode::ValidationFailed, format!("cannot read the value: {error}"))
                .with("hint", "name a file, pipe the value in, or use --from-env")
        };
        upload::content(&self.client, value.map_err(unread)?.as_slice())
    }
}

/// Reads one line from the terminal without showing it.
pub(super) fn prompt(question: &str) -> io::Result<String> {
    let before = tcgetattr(io::stdin())?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Flush, &silent)?;
    complain(question);
    let line = io::stdin().lines().next().transpose();
    tcsetattr(io::stdin(), OptionalActions::Now, &before)?;
    Ok(line?.unwrap_or_default())
}

/// Reads `--label`s; one without `=` has an empty value.
pub(super) fn labels(flags: &[String]) -> BTreeMap<String, String> {
    let pairs = flags.iter().map(|it| it.split_once('=').unwrap_or((it, "")));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}
