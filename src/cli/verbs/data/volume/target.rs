//! `jaco volume target`: the places that store backups.

use super::login::{LoginFlags, read_passwords};
use crate::connect::client::Client;
use crate::output::prompt::confirm_removal;
use crate::output::{Table, show};
use crate::user_file::Passwords;
use crate::verbs::deploy::apply::print_warning;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{AddTargetRequest, AddedTargetView, TargetLogin, TargetView};
use jaco_endpoints::{AddBackupTarget, ListBackupTargets, RemoveBackupTarget};
use jaco_model::ErrorCode;
use jaco_model::spec::SecretText;

/// The beginning of the output of `add`, and of its line with the password.
const ADDED: &str = "Added target ";
const PASSWORD: &str = "Password: ";

/// manage the places where backups are stored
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

/// add a place where backups are stored
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "add")]
struct Add {
    /// a name for the target, which compose files use in `backup.to`
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// s3://BUCKET/PREFIX, sftp://USER@HOST/PATH or dir://NODE/PATH
    #[argh(positional, arg_name = "URL")]
    url: String,
    /// the file with the password that encrypts the backups, or - for standard input; needed to
    /// open backups that another cluster has made
    #[argh(option, arg_name = "FILE")]
    password_file: Option<String>,
    /// the file with the private SSH key for an SFTP server
    #[argh(option, arg_name = "FILE")]
    identity: Option<String>,
    /// the file with the login password for an SFTP server
    #[argh(option, arg_name = "FILE")]
    ssh_password_file: Option<String>,
    /// the key that the SFTP server must have; without it, JACO remembers the key that it sees
    /// first
    #[argh(option, arg_name = "KEY")]
    host_key: Option<String>,
    /// never delete old backups, as for credentials that may only add files; this holds until you
    /// pass --prune
    #[argh(switch)]
    no_prune: bool,
    /// delete old backups again in a target that was added with --no-prune
    #[argh(switch)]
    prune: bool,
    /// write to a target that belongs to another cluster, which can then only read it
    #[argh(switch)]
    take_over: bool,
}

/// list the backup targets
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// remove a backup target from the cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
struct Rm {
    /// the name of the target, as `jaco volume target ls` shows it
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
    let passwords = verb.password_file.as_deref().map(target_passwords).transpose()?;
    let request = AddTargetRequest {
        name: verb.name.clone(),
        url: verb.url.clone(),
        password: None,
        login: login(client, verb)?,
        host_key: verb.host_key.clone(),
        prune: !verb.no_prune,
        resume_pruning: verb.prune,
        take_over: verb.take_over,
    };
    let attempt = |password| {
        client.call(AddBackupTarget { body: AddTargetRequest { password, ..request.clone() } })
    };
    let added = match passwords {
        Some(passwords) => passwords.try_each(
            |fault| fault.code == ErrorCode::WrongPassword,
            |password| attempt(Some(password)),
        )?,
        None => attempt(None)?,
    };
    added.warnings.iter().for_each(|warning| print_warning(globals, warning));
    show(globals, &added, || describe(&added));
    Ok(())
}

/// Reads the file with the password, which may be the saved output of `add`.
fn target_passwords(path: &str) -> Result<Passwords, Failure> {
    let mut passwords = read_passwords(path)?;
    if let Some(printed) = printed_password(passwords.meant.reveal()).map(SecretText::new) {
        let whole_file = std::mem::replace(&mut passwords.meant, printed);
        passwords.others.insert(0, whole_file);
    }
    // The password of a target may begin with a byte order mark, which its user cannot type.
    let marked = SecretText::new(jaco_text::marked(passwords.meant.reveal()));
    if !passwords.others.contains(&marked) {
        passwords.others.push(marked);
    }
    Ok(passwords)
}

fn printed_password(text: &str) -> Option<&str> {
    let mut lines = jaco_text::lines(text).map(|(_, line)| line);
    lines.find(|line| line.starts_with(ADDED))?;
    lines.find_map(|line| line.strip_prefix(PASSWORD))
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
    let mut text = format!("{ADDED}{name} at {url}\n");
    if let Some(key) = host_key {
        text += &format!("Host key: {key}\n");
    }
    if let Some(password) = password {
        text += &format!("{PASSWORD}{}\n", password.reveal());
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
        .column("USED_BY", |target| target.used_by.join(", "))
        .spare(&["ACCESS"])
        .whole("URL");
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

    #[test]
    fn a_password_is_tried_in_each_form_that_may_have_made_the_target() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let tried = |text: &str| {
            std::fs::write(&file, text).unwrap();
            let Passwords { meant, others } =
                target_passwords(file.path().to_str().unwrap()).unwrap();
            Vec::from_iter([meant].iter().chain(&others).map(|form| form.reveal().to_owned()))
        };
        assert_eq!(tried("\u{feff}sesame\r\n"), ["sesame", "\u{feff}sesame"]);
        assert_eq!(tried("sesame\n"), ["sesame", "\u{feff}sesame"]);
        let output = "Added target a at s3://b\nPassword: 1f\nStore the password.";
        assert_eq!(tried(output)[..2], ["1f", output]);
    }
}
