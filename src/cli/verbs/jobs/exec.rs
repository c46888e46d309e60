//! `jaco exec` and `jaco debug`: run a command in a container, or beside it.

mod all;
pub(crate) mod attached;

use crate::connect::client::Client;
use crate::connect::stdio::Input;
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::ReplicaState;
use jaco_endpoints::{ExecRequest, ListReplicas, ReplicasQuery, SessionQuery};
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeSet;

/// The exit code of every failure that is not the command's own.
const FAILED: u8 = 125;

/// Declares a verb with the flags that both have.
macro_rules! verb {
    ($(#[$attribute:meta])+ $name:ident { $($own:tt)* }) => {
        #[derive(Debug, FromArgs, ArgsInfo)]
        $(#[$attribute])+
        pub(crate) struct $name {
            $($own)*
            /// use the replica with this number, counted from 0 (default: the first ready one)
            #[argh(option, arg_name = "N")]
            index: Option<u32>,
            /// run as this user, given as a name or id with an optional :GROUP
            #[argh(option, short = 'u', arg_name = "USER")]
            user: Option<String>,
            /// run in this directory
            #[argh(option, short = 'w', arg_name = "DIR")]
            workdir: Option<String>,
            /// set an environment variable; NAME alone passes its value from your shell; may be
            /// repeated
            #[argh(option, short = 'e', arg_name = "NAME=VALUE")]
            env: Vec<String>,
            /// give the command all Linux capabilities
            #[argh(switch)]
            privileged: bool,
            /// do not give the command a terminal
            #[argh(switch, short = 'T')]
            no_tty: bool,
            /// give the command no input and no terminal; the same as --interactive=false
            #[argh(switch)]
            no_input: bool,
            /// not needed; the command gets your input by default
            #[argh(switch, short = 'i')]
            #[expect(dead_code, reason = "a habit from Docker")]
            interactive: bool,
            /// not needed; the command gets a terminal if you run jaco in one
            #[argh(switch, short = 't')]
            #[expect(dead_code, reason = "a habit from Docker")]
            tty: bool,
            /// a service such as web or shop/web, or a replica such as shop-web-0
            #[argh(positional, arg_name = "TARGET")]
            target: String,
            /// the program and its arguments (default: bash, or else sh)
            #[argh(positional, arg_name = "COMMAND")]
            command: Vec<String>,
        }

        impl $name {
            fn call(self, globals: &Globals, client: &Client, input: Input) -> Result<jaco_endpoints::Exec, Failure> {
                let target = project::target(globals, client, Some(&self.target))?;
                let body = ExecRequest {
                    command: self.command,
                    terminal: if self.no_tty { None } else { input.terminal_size() },
                    user: self.user,
                    working_dir: self.workdir,
                    environment: environment(self.env)?,
                    privileged: self.privileged,
                    image: None,
                    entrypoint: None,
                };
                let query = SessionQuery { target, index: self.index, ..SessionQuery::default() };
                Ok(jaco_endpoints::Exec { query, body })
            }
        }
    };
}

verb! {
    /// run a command in a running container
    #[argh(subcommand, name = "exec")]
    Exec {
        /// run the command in every replica, without input, and start each line with the name of
        /// the replica
        #[argh(switch)]
        all: bool,
    }
}

verb! {
    /// examine a container with the tools of another image
    #[argh(subcommand, name = "debug")]
    DebugVerb {
        /// an image with sh and the tools, such as busybox
        #[argh(option, arg_name = "IMAGE")]
        image: String,
    }
}

pub(crate) fn exec(globals: &Globals, verb: Exec) -> Outcome {
    conclude(globals, |client| {
        let is_for_all = verb.all;
        let input = Input::choose(verb.no_input);
        let call = verb.call(globals, client, input)?;
        if is_for_all {
            all::run(client, call)
        } else {
            attached::run(globals, client, call, input)
        }
    })
}

pub(crate) fn debug(globals: &Globals, verb: DebugVerb) -> Outcome {
    conclude(globals, |client| {
        let image = Some(verb.image.clone());
        let input = Input::choose(verb.no_input);
        let mut call = verb.call(globals, client, input)?;
        call.body.image = image;
        attached::run(globals, client, call, input)
    })
}

/// Exits with the code of the command.
pub(crate) fn conclude(
    globals: &Globals,
    run: impl FnOnce(&Client) -> Result<u8, Failure>,
) -> Outcome {
    match Client::new(globals).and_then(|client| run(&client)) {
        Ok(0) => Ok(()),
        Ok(code) => Err(Failure::Silent(code)),
        Err(failure) => Err(with_exit_code(failure)),
    }
}

/// Gives a failure an exit code that programs do not use for themselves.
pub(crate) fn with_exit_code(failure: Failure) -> Failure {
    match failure {
        Failure::Fault(mut body) => {
            if body.error.exit_status().is_none() {
                body.error = body.error.clone().with_exit_status(FAILED);
            }
            Failure::Fault(body)
        }
        silent @ Failure::Silent(_) => silent,
    }
}

/// Returns the replicas that `--all` means. Fails if there is none.
pub(crate) fn replicas_of(client: &Client, target: &str) -> Result<BTreeSet<String>, Failure> {
    let query = ReplicasQuery { target: Some(target.to_owned()), ..Default::default() };
    let rows = client.call(ListReplicas { query })?.into_iter();
    let replicas: BTreeSet<_> =
        rows.filter(|row| row.state != ReplicaState::Completed).map(|row| row.id).collect();
    if replicas.is_empty() {
        let message = format!("{target} has no running container");
        return Err(Fault::new(ErrorCode::NotFound, message).into());
    }
    Ok(replicas)
}

/// Completes variables without a value from this process's environment, as Docker does.
pub(crate) fn environment(given: Vec<String>) -> Result<Vec<String>, Failure> {
    if given.iter().any(|variable| variable.is_empty() || variable.starts_with('=')) {
        return Err(Failure::usage("--env needs NAME=VALUE or NAME"));
    }
    let complete = |variable: String| {
        if variable.contains('=') {
            Some(variable)
        } else {
            Some(format!("{variable}={}", std::env::var(&variable).ok()?))
        }
    };
    Ok(given.into_iter().filter_map(complete).collect())
}
