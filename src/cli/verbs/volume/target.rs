//! `jaco volume target`: the places that store backups.

use super::login::{LoginFlags, read_password};
use crate::client::Client;
use crate::output::{Table, show};
use crate::prompt::confirm_removal;
use crate::verbs::apply::print_warning;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{AddTargetRequest, AddedTargetView, TargetLogin, TargetView};
use jaco_endpoints::{AddBackupTarget, ListBackupTargets, RemoveBackupTarget};

/// add, list and remove the places that hold backups
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "target")]
pub(super) struct Target {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Add(Add),
    Ls(Ls),
    Rm(Rm),
}

/// check and store a place for backups, and print its password once
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "add")]
struct Add {
    /// the name that `backup.to` refers to
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// s3://BUCKET/PREFIX, sftp://USER@HOST/PATH or dir://NODE/PATH
    #[argh(positional, arg_name = "URL")]
    url: String,
    /// file with the password of the backups, or - for standard input; opens an existing target
    #[argh(option, arg_name = "FILE")]
    password_file: Option<String>,
    /// file with the private Ed25519 key for an SFTP server
    #[argh(option, arg_name = "FILE")]
    identity: Option<String>,
    /// file with the password for an SFTP server
    #[argh(option, arg_name = "FILE")]
    ssh_password_file: Option<String>,
    /// the key that the SFTP server must have; without it, the one that it presents is pinned
    #[argh(option, arg_name = "KEY")]
    host_key: Option<String>,
    /// never delete in the target, for credentials that cannot; it lasts until --prune
    #[argh(switch)]
    no_prune: bool,
    /// forget old backups again in a target that was added with --no-prune
    #[argh(switch)]
    prune: bool,
    /// become the cluster that writes to the target; its former owner then only reads
    #[argh(switch)]
    take_over: bool,
}

/// list the targets, without their credentials
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// forget a target with its password and credentials; its backups stay
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
struct Rm {
    /// name, as `volume target ls` shows it
    #[argh(positional, arg_name = "BACKUP_TARGET")]
    name: String,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Target) -> Outcome {
    match &verb.verb {
        Verb::Add(verb) => add(globals, client, verb),
        Verb::Ls(Ls {}) => list(globals, client),
        Verb::Rm(Rm { name }) => remove(globals, client, name),
    }
}

fn add(globals: &Globals, client: &Client, verb: &Add) -> Outcome {
    if verb.prune && verb.no_prune {
        return Err(Failure::usage("--prune and --no-prune exclude each other"));
    }
    let body = AddTargetRequest {
        name: verb.name.clone(),
        url: verb.url.clone(),
        password: verb.password_file.as_deref().map(read_password).transpose()?,
        login: login(client, verb)?,
        host_key: verb.host_key.clone(),
        prune: !verb.no_prune,
        resume_pruning: verb.prune,
        take_over: verb.take_over,
    };
    let added = client.call(AddBackupTarget { body })?;
    added.warnings.iter().for_each(|warning| print_warning(globals, warning));
    show(globals, &added, || describe(&added));
    Ok(())
}

/// Returns the login to send. A target that the cluster has at this URL needs none.
fn login(client: &Client, verb: &Add) -> Result<TargetLogin, Failure> {
    let flags = LoginFlags {
        identity: verb.identity.as_deref(),
        ssh_password_file: verb.ssh_password_file.as_deref(),
    };
    let read = flags.read(&verb.url);
    if read.is_ok() || flags.is_given(&verb.url) {
        return read;
    }
    let is_same =
        |known: &TargetView| known.name == verb.name && known.url.as_ref() == Some(&verb.url);
    let is_known = client.call(ListBackupTargets {}).is_ok_and(|all| all.iter().any(is_same));
    if is_known { Ok(TargetLogin::None) } else { read }
}

fn describe(AddedTargetView { name, url, host_key, password, .. }: &AddedTargetView) -> String {
    let mut text = format!("Added target {name} at {url}\n");
    if let Some(key) = host_key {
        text += &format!("Host key: {key}\n");
    }
    if let Some(password) = password {
        text += &format!("Password: {}\n", password.reveal());
        text += "Store the password away from this cluster now. It is not shown again, and if the \
                 cluster is lost, no backup opens without it.\n";
    }
    text
}

fn list(globals: &Globals, client: &Client) -> Outcome {
    let rows = client.call(ListBackupTargets {})?;
    let table = Table::of(&rows)
        .column("TARGET", |target| &target.name)
        .optional("URL", |target| target.url.as_ref())
        .column("ACCESS", access)
        .column("USED_BY", |target| target.used_by.join(", "));
    show(globals, &rows, || table.fit(globals.width()));
    Ok(())
}

fn access(target: &TargetView) -> &'static str {
    if !target.owned {
        "read-only"
    } else if target.prune {
        "read-write"
    } else {
        "append-only"
    }
}

fn remove(globals: &Globals, client: &Client, name: &str) -> Outcome {
    let thing =
        format!("target {name}, whose backups then open only with your copy of its password");
    confirm_removal(globals, "volume target rm", &thing)?;
    let removed = client.call(RemoveBackupTarget { name: name.to_owned() })?;
    show(globals, &removed, || format!("Removed target {name}; its backups stay\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::spec::SecretText;

    #[test]
    fn only_a_new_password_is_printed_with_its_advice() {
        let mut added = AddedTargetView {
            name: "offsite".to_owned(),
            url: "s3://bucket".to_owned(),
            ..Default::default()
        };
        assert_eq!(describe(&added), "Added target offsite at s3://bucket\n");
        added.password = Some(SecretText::new("sesame"));
        assert!(describe(&added).contains("\nPassword: sesame\nStore the password away from"));
    }
}
