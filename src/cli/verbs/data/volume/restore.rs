//! `jaco volume restore`: its flags, which choose one of three actions.
//!
//! `replace` restores a backup, `export` writes one to a file, and `--cancel` ends a restore.

mod choice;
mod replace;

pub(super) use choice::Choice;

use super::export::{self, Export};
use super::group::{Subject, cancel_each};
use crate::connect::client::Client;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::CancelRestore;
use replace::Replace;

/// restore the volumes of a service from a backup
#[derive(Debug, Default, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "restore")]
pub(super) struct Restore {
    /// a service such as db or shop/db, with the services that share its data; or a whole
    /// deployment, such as shop/
    #[argh(positional, arg_name = "SERVICE")]
    service: String,
    /// if each replica has its own data, the number of the replica, or its node for a global
    /// service
    #[argh(option, arg_name = "N")]
    replica: Option<String>,
    /// restore the backup with this id, or the last one before a time such as 2026-01-31T12:00 or
    /// an age such as 3h; with `every`, PostgreSQL gets that very second (default: the newest)
    #[argh(option, arg_name = "TIME_OR_ID")]
    at: Option<String>,
    /// restore a backup of this other service or deployment, such as shop/db or shop/
    #[argh(option, arg_name = "SERVICE")]
    from: Option<String>,
    /// read this backup target, or @local for the local backups (default: the service's
    /// `backup.to`, or else @local)
    #[argh(option, arg_name = "TARGET")]
    target: Option<String>,
    /// put the data on this node, and run the service there
    #[argh(option, arg_name = "NODE")]
    node: Option<String>,
    /// do not rerun the jobs that have succeeded since the backup, such as a bad migration
    #[argh(switch)]
    skip_jobs: bool,
    /// overwrite the present files and keep no copy of them; use it for a mount point, or if the
    /// disk has no room for both
    #[argh(switch)]
    overwrite: bool,
    /// wait this long for each service and job to start on the restored data; 0 waits forever
    /// (default: 10m)
    #[argh(option, arg_name = "DURATION")]
    timeout: Option<String>,
    /// return as soon as the restore has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// cancel the running restore or `jaco promote` instead of starting a restore
    #[argh(switch)]
    cancel: bool,
    /// only write the backup as a tar archive to this file, or to standard output for -; use -o for
    /// the format of the result
    #[argh(option, arg_name = "FILE")]
    output: Option<String>,
    /// with --output, write the database dump in the backup instead of a tar archive
    #[argh(switch)]
    dump: bool,
}

/// The work that the flags ask for. Each kind has only the flags that affect it.
#[derive(Debug)]
enum Action<'a> {
    Replace(Replace<'a>),
    Export(Export<'a>),
    Cancel,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Restore) -> Outcome {
    let action = verb.action()?;
    let replica = verb.replica.as_deref();
    let target = verb.target.as_deref();
    let subject = Subject::resolve_saved(globals, client, &verb.service, replica, target)?;
    match action {
        Action::Replace(flags) => {
            subject.run(globals, |globals, subject| replace::run(globals, client, subject, &flags))
        }
        Action::Export(flags) => export::run(globals, client, subject, &flags),
        Action::Cancel => cancel_each(globals, subject, |group| {
            let (name, body) = group.into_request();
            client.call(CancelRestore { name, body })
        }),
    }
}

impl Restore {
    /// Rejects flags that would have no effect, because the user expects one.
    fn action(&self) -> Result<Action<'_>, Failure> {
        if self.cancel {
            if let Some(flag) =
                self.flag_of_replace().or(self.flag_of_export()).or(self.flag_of_choice())
            {
                return Err(exclude_each_other("--cancel", flag));
            }
            return Ok(Action::Cancel);
        }
        let choice = Choice { at: self.at.as_deref(), target: self.target.as_deref() };
        if let Some(file) = self.output.as_deref() {
            if matches!(file, "table" | "json" | "yaml") {
                return Err(format_is_no_file(file));
            }
            if let Some(flag) = self.flag_of_replace() {
                return Err(exclude_each_other("--output", flag));
            }
            return Ok(Action::Export(Export { choice, file, dump: self.dump }));
        }
        if self.dump {
            return Err(Failure::usage("--dump needs --output FILE"));
        }
        Ok(Action::Replace(Replace {
            choice,
            from: self.from.as_deref(),
            node: self.node.as_deref(),
            skip_jobs: self.skip_jobs,
            overwrite: self.overwrite,
            timeout: self.timeout.as_deref(),
            detach: self.detach,
        }))
    }

    /// Returns a given flag that only a restore takes.
    fn flag_of_replace(&self) -> Option<&'static str> {
        first_given([
            ("--from", self.from.is_some()),
            ("--node", self.node.is_some()),
            ("--skip-jobs", self.skip_jobs),
            ("--overwrite", self.overwrite),
            ("--timeout", self.timeout.is_some()),
            ("--detach", self.detach),
        ])
    }

    /// Returns a given flag that only an export takes.
    fn flag_of_export(&self) -> Option<&'static str> {
        first_given([("--output", self.output.is_some()), ("--dump", self.dump)])
    }

    /// Returns a given flag that chooses a backup.
    fn flag_of_choice(&self) -> Option<&'static str> {
        first_given([("--at", self.at.is_some()), ("--target", self.target.is_some())])
    }
}

fn first_given<const N: usize>(flags: [(&'static str, bool); N]) -> Option<&'static str> {
    flags.into_iter().find(|(_, is_given)| *is_given).map(|(flag, _)| flag)
}

fn exclude_each_other(one: &str, other: &str) -> Failure {
    Failure::usage(format!("{one} and {other} exclude each other"))
}

fn format_is_no_file(format: &str) -> Failure {
    Failure::usage(format!("--output names a file here; use -o {format}, or ./{format}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn export() -> Restore {
        Restore { output: Some("db.tar".to_owned()), ..Restore::default() }
    }

    #[test]
    fn the_flags_choose_the_action() {
        let dump = Restore { dump: true, at: Some("1h".to_owned()), ..export() };
        let cancel = Restore { cancel: true, ..Restore::default() };
        assert_matches!(dump.action(), Ok(Action::Export(Export { dump: true, .. })));
        assert_matches!(cancel.action(), Ok(Action::Cancel));
        assert_matches!(Restore::default().action(), Ok(Action::Replace(_)));
    }

    #[test]
    fn a_flag_without_an_effect_is_refused() {
        let some = |text: &str| Some(text.to_owned());
        for (verb, start) in [
            (Restore { node: some("a"), ..export() }, "--output and --node exclude"),
            (Restore { cancel: true, ..export() }, "--cancel and --output exclude"),
            (Restore { output: some("json"), ..export() }, "--output names a file here"),
            (Restore { dump: true, ..Restore::default() }, "--dump needs --output"),
        ] {
            let failure = verb.action().unwrap_err();
            let message = &failure.fault().unwrap().message;
            assert!(message.starts_with(start), "{verb:?}: {message}");
        }
    }
}
