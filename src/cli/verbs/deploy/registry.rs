//! `jaco registry`: the cluster's credentials for private registries.

use crate::connect::client::Client;
use crate::output::prompt::read_hidden;
use crate::output::{Table, notice, short_time, show};
use crate::user_file::Passwords;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view;
use jaco_endpoints::{ListCredentials, LoginQuery, RemoveCredential, StoreCredential};
use jaco_model::Fault;
use jaco_model::entity::CredentialKey;
use jaco_model::error::PullReason;
use jaco_model::spec::SecretText;
use std::io::{self, IsTerminal};

/// manage the logins for private registries
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "registry")]
pub(crate) struct Registry {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Login(Login),
    Logout(Logout),
    Ls(Ls),
    List(List),
}

/// store a registry login for all deployments
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "login")]
struct Login {
    /// a registry, or a part of one, such as docker.io or ghcr.io/team
    #[argh(positional, arg_name = "REGISTRY")]
    registry: String,
    /// the user name for the registry
    #[argh(option, short = 'u', arg_name = "USER")]
    username: String,
    /// read the password from standard input instead of asking for it
    #[argh(switch)]
    password_stdin: bool,
    /// store the login without trying it
    #[argh(switch)]
    no_verify: bool,
}

/// remove a registry login
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "logout")]
struct Logout {
    /// the registry, as `jaco registry ls` shows it
    #[argh(positional, arg_name = "REGISTRY")]
    registry: String,
    /// remove the login that `jaco apply` stored for this deployment
    #[argh(option, arg_name = "NAME")]
    deployment: Option<String>,
}

/// list the registry logins, without their passwords
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// alias of ls
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct List {}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Registry) -> Outcome {
    match verb.verb {
        Verb::Login(Login { registry, username, password_stdin, no_verify }) => {
            let store = |secret| {
                let body =
                    view::Login { registry: registry.clone(), username: username.clone(), secret };
                client.call(StoreCredential { query: LoginQuery { no_verify }, body })
            };
            let passwords = passwords(password_stdin)?;
            let created = if no_verify {
                store(with_spaces(globals, passwords))?
            } else {
                passwords.try_each(is_wrong_login, store)?
            };
            show(globals, &created, || {
                format!("Stored credential for {} (user {})\n", created.registry, created.username)
            });
        }
        Verb::Logout(Logout { registry, deployment }) => {
            let body =
                CredentialKey { registry, deployment: deployment.as_deref().map(Into::into) };
            let removed = client.call(RemoveCredential { body })?;
            show(globals, &removed, || format!("Removed credential for {}\n", removed.name));
        }
        Verb::Ls(Ls {}) | Verb::List(List {}) => {
            let rows = client.call(ListCredentials {})?;
            let table = Table::of(&rows)
                .column("REGISTRY", |credential| &credential.registry)
                .column("USERNAME", |credential| &credential.username)
                .column("UPDATED", |credential| short_time(globals, &credential.updated_at))
                .column("SCOPE", |credential| {
                    credential.deployment.as_deref().unwrap_or("cluster")
                });
            show(globals, &rows, || table.fit(globals.width()));
        }
    }
    Ok(())
}

fn passwords(from_stdin: bool) -> Result<Passwords, Failure> {
    let passwords = if from_stdin {
        Passwords::read("-")
    } else if io::stdin().is_terminal() {
        read_hidden("Password:").map(|typed| Passwords::only(SecretText::new(typed)))
    } else {
        return Err(Failure::usage("registry login needs --password-stdin without a terminal"));
    };
    passwords.map_err(|error| Failure::usage(format!("cannot read the password: {error}")))
}

fn is_wrong_login(fault: &Fault) -> bool {
    fault.pull_reason() == Some(PullReason::Auth)
}

/// Keeps the spaces around a password that cannot be tried, as Docker does.
fn with_spaces(globals: &Globals, Passwords { meant, others }: Passwords) -> SecretText {
    let Some(spaced) = others.into_iter().find(|form| form.reveal().trim() == meant.reveal())
    else {
        return meant;
    };
    notice(globals, "notice: the password is stored with the white space around it");
    spaced
}
