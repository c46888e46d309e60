//! `jaco volume restore`: replaces the data of a service by a backup, or exports one.

use super::export;
use super::group::{Group, show_canceled};
use super::switch::{Switch, require_terminal_or_yes};
use crate::client::Client;
use crate::progress::parse_timeout;
use crate::time::{now, parse_time_flag};
use crate::{Failure, Globals, Outcome, operations};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{RestorePlanView, RestoreRequest};
use jaco_endpoints::{CancelRestore, ExportQuery, PlanRestore, RestoreVolumes};

/// The default time for a service or job to start on the restored data.
const START_MAX: &str = "10m";

/// A shorter word that is also a time, such as `30d`, is no id.
const SHORT_ID_DIGITS: usize = 8;

/// replace the volumes of a service by a backup, or write a backup to a file
#[derive(Debug, Default, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "restore")]
pub(super) struct Restore {
    /// service or deployment/service; any of those that share the data
    #[argh(positional, arg_name = "SERVICE")]
    service: String,
    /// the replica, if each has data of its own: its index, or the node of a global service
    #[argh(option, arg_name = "N")]
    replica: Option<String>,
    /// the id of a backup, or the last one up to a time such as 2026-01-31T12:00 or an age such
    /// as 3h (default: the newest)
    #[argh(option, arg_name = "TIME_OR_ID")]
    at: Option<String>,
    /// take a backup of this other deployment/service
    #[argh(option, arg_name = "SERVICE")]
    from: Option<String>,
    /// read this target instead of the one in the service's `backup.to`
    #[argh(option)]
    target: Option<String>,
    /// put the data on this node, and run the service there
    #[argh(option)]
    node: Option<String>,
    /// do not run the jobs again that have succeeded since the backup, such as a bad migration
    #[argh(switch)]
    skip_jobs: bool,
    /// delete the present files and write the backup in their place, without a retired copy: for a
    /// mount point, or a disk without room for both
    #[argh(switch)]
    overwrite: bool,
    /// time to wait for each service and job on the restored data; 0 waits forever (default: 10m)
    #[argh(option)]
    timeout: Option<String>,
    /// return once the restore has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// end the restore or promotion that is in progress instead
    #[argh(switch)]
    cancel: bool,
    /// write a tar to this file and change nothing; - is standard output. Use -o for the format of
    /// the result
    #[argh(option, arg_name = "FILE")]
    output: Option<String>,
    /// with --output, write the backup's dump instead of a tar
    #[argh(switch)]
    dump: bool,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Restore) -> Outcome {
    verb.check_flags()?;
    let group = Group::parse(globals, &verb.service, verb.replica.as_deref())?;
    if verb.cancel {
        let (name, body) = group.into_request();
        show_canceled(globals, &client.call(CancelRestore { name, body })?);
        return Ok(());
    }
    let (backup, at) = verb.at.as_deref().map_or(Ok((None, None)), |it| parse_at(it, now()))?;
    let (Group { deployment, service, replica }, target) = (group, verb.target.clone());
    if let Some(file) = &verb.output {
        let query = ExportQuery { service, replica, target, backup, at, dump: verb.dump };
        return export::write(globals, client, deployment, query, file);
    }
    let from = verb.from.as_ref().map(|from| match from.contains('/') {
        true => from.clone(),
        false => format!("{deployment}/{from}"),
    });
    let Restore { skip_jobs, overwrite, .. } = *verb;
    let node = verb.node.clone();
    let request =
        RestoreRequest { service, replica, from, target, backup, at, node, skip_jobs, overwrite };
    restore(globals, client, verb, &deployment, request)
}

impl Restore {
    /// Rejects flags that would have no effect, because the user expects one.
    fn check_flags(&self) -> Outcome {
        let of_restore = [
            ("--from", self.from.is_some()),
            ("--node", self.node.is_some()),
            ("--skip-jobs", self.skip_jobs),
            ("--overwrite", self.overwrite),
            ("--timeout", self.timeout.is_some()),
            ("--detach", self.detach),
        ];
        let of_export = [("--output", self.output.is_some()), ("--dump", self.dump)];
        let of_both = [("--at", self.at.is_some()), ("--target", self.target.is_some())];
        let (mode, excluded) = match self.output.as_deref() {
            _ if self.cancel => ("--cancel", [&of_restore[..], &of_export, &of_both].concat()),
            Some(format @ ("table" | "json" | "yaml")) => {
                let message = format!("--output names a file here; use -o {format}, or ./{format}");
                return Err(Failure::usage(message));
            }
            Some(_) => ("--output", of_restore.to_vec()),
            None if self.dump => return Err(Failure::usage("--dump needs --output FILE")),
            None => return Ok(()),
        };
        match excluded.iter().find(|(_, is_given)| *is_given) {
            Some((flag, _)) => Err(Failure::usage(format!("{mode} and {flag} exclude each other"))),
            None => Ok(()),
        }
    }
}

/// Reads `--at` as the beginning of an id and as a time. Unix seconds can be both.
fn parse_at(text: &str, now: u64) -> Result<(Option<String>, Option<u64>), Failure> {
    let is_hex = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = is_hex.then(|| text.to_ascii_lowercase());
    match parse_time_flag("--at", Some(text), now) {
        Ok(time) => Ok((id.filter(|id| id.len() >= SHORT_ID_DIGITS), time)),
        Err(_) if is_hex => Ok((id, None)),
        Err(failure) => Err(failure),
    }
}

fn restore(
    globals: &Globals,
    client: &Client,
    verb: &Restore,
    deployment: &str,
    request: RestoreRequest,
) -> Outcome {
    let limit = parse_timeout(verb.timeout.as_deref().unwrap_or(START_MAX))?;
    require_terminal_or_yes(globals, "volume restore")?;
    let name = deployment.to_owned();
    let plan = client.call(PlanRestore { name: name.clone(), body: request.clone() })?;
    let RestorePlanView { group, services, from, node, backup, restart, warnings, .. } = &plan;
    let switch = Switch {
        deployment,
        services,
        restart,
        overwrites: verb.overwrite,
        detach: verb.detach,
        limit,
    };
    let backup_name = operations::name(backup);
    let source = if from == group { String::new() } else { format!(" of {from}") };
    let question = format!("Replace the data of {group} by {backup_name}{source}, on {node}?");
    switch.confirm(globals, &question, warnings)?;
    // A backup that ends during the question must not take the place of the one that was shown.
    let body = RestoreRequest {
        backup: Some(backup.id.clone()),
        node: Some(node.clone()),
        at: None,
        ..request
    };
    let operation = client.call(RestoreVolumes { name, body })?;
    switch.follow(
        globals,
        client,
        operation,
        &format!("Restored {group} on {node} from {backup_name}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_is_an_id_or_a_time_or_both() {
        let at = |text| parse_at(text, 10_000_000).ok();
        assert_eq!(at("1h"), Some((None, Some(6_400_000))));
        assert_eq!(at("1970-01-01T00:01"), Some((None, Some(60_000))));
        assert_eq!(at("AB12cd"), Some((Some("ab12cd".to_owned()), None)));
        let both = (Some("1769860800".to_owned()), Some(1_769_860_800_000));
        assert_eq!(at("1769860800"), Some(both));
        assert_eq!(at("30d"), Some((None, Some(0))));
        assert_eq!((at("yesterday"), at("")), (None, None));
    }

    #[test]
    fn a_flag_without_an_effect_is_refused() {
        let some = |text: &str| Some(text.to_owned());
        let export = || Restore { output: some("db.tar"), ..Restore::default() };
        for (verb, wanted) in [
            (Restore { dump: true, at: some("1h"), ..export() }, None),
            (Restore { node: some("a"), ..export() }, Some("--output and --node exclude")),
            (Restore { cancel: true, ..export() }, Some("--cancel and --output exclude")),
            (Restore { output: some("json"), ..export() }, Some("--output names a file here")),
            (Restore { dump: true, ..Restore::default() }, Some("--dump needs --output")),
        ] {
            let message = verb.check_flags().err().map(|it| it.fault().unwrap().message.clone());
            let begins =
                message.as_deref().zip(wanted).is_none_or(|(it, start)| it.starts_with(start));
            assert!(begins && message.is_some() == wanted.is_some(), "{verb:?}: {message:?}");
        }
    }
}
