//! `jaco volume restore`: replaces the data of a service by a backup, or exports one.

use super::export;
use super::group::{Group, await_success, show_canceled};
use crate::client::Client;
use crate::output::{eprint_line, notice, show};
use crate::progress::{is_target_stopped, reach, wait_for};
use crate::prompt::{has_terminal, require_yes};
use crate::time::{now, parse_time_flag};
use crate::verbs::apply::print_warning;
use crate::{Failure, Globals, Outcome, operations};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{CancelRestore, ExportQuery, ListVolumes, PlanRestore, RestoreVolumes};
use jaco_model::Millis;
use jaco_model::entity::Role;
use jaco_model::view::{RestorePlanView, RestoreRequest, WaitFor};
use std::collections::BTreeSet;

/// The time for a service to start on the restored data.
const START_MAX: Millis = Millis::secs(600);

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
    /// return once the restore has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// end the restore that is in progress instead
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
    let node = verb.node.clone();
    let request = RestoreRequest { service, replica, from, target, backup, at, node };
    restore(globals, client, &deployment, request, verb.detach)
}

impl Restore {
    /// Rejects flags that would have no effect, because the user expects one.
    fn check_flags(&self) -> Outcome {
        let of_restore = [
            ("--from", self.from.is_some()),
            ("--node", self.node.is_some()),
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
    deployment: &str,
    request: RestoreRequest,
    detach: bool,
) -> Outcome {
    if !globals.yes && !has_terminal() {
        return Err(Failure::usage("volume restore needs --yes without a terminal"));
    }
    let name = deployment.to_owned();
    let plan = client.call(PlanRestore { name: name.clone(), body: request.clone() })?;
    plan.warnings.iter().for_each(|warning| print_warning(globals, warning));
    if !globals.yes {
        require_yes(&question(&plan)).inspect_err(|_| eprint_line("Nothing was restored."))?;
    }
    // A backup that ends during the question must not take the place of the one that was shown.
    let (backup, node) = (Some(plan.backup.id.clone()), Some(plan.node.clone()));
    let body = RestoreRequest { backup, node, at: None, ..request };
    let retired_before = if detach { BTreeSet::new() } else { retired(client, deployment)? };
    let mut operation = client.call(RestoreVolumes { name, body })?;
    if detach {
        show(globals, &operation, || operations::headline(&operation) + "\n");
        return Ok(());
    }
    notice(globals, &operations::headline(&operation));
    await_success(globals, client, &mut operation)?;
    // The data is restored, also if a service then fails on it.
    let (RestorePlanView { group, node, .. }, backup) = (&plan, operations::name(&plan.backup));
    let started =
        plan.services.iter().try_for_each(|it| await_start(globals, client, deployment, it));
    show(globals, &operation, || format!("Restored {group} on {node} from {backup}\n"));
    started.map_err(|mut failure| {
        if let Failure::Fault(body) = &mut failure {
            let all = retired(client, deployment).unwrap_or_default();
            let replaced = Vec::from_iter(all.difference(&retired_before).cloned());
            if !replaced.is_empty() {
                let text =
                    format!("the data from before the restore is in {}", replaced.join(", "));
                body.error.details.insert("replaced".to_owned(), text);
            }
        }
        failure
    })
}

/// Returns the places of a deployment's retired copies, such as `/srv/db.c0 on node-1`.
fn retired(client: &Client, deployment: &str) -> Result<BTreeSet<String>, Failure> {
    let mut rows = client.call(ListVolumes {})?;
    rows.retain(|it| it.deployment == deployment && it.role == Role::Retired.as_str());
    let places =
        rows.into_iter().map(|it| format!("{} on {}", it.location.unwrap_or(it.name), it.host));
    Ok(places.collect())
}

fn question(plan: &RestorePlanView) -> String {
    let RestorePlanView { group, services, from, node, backup, .. } = plan;
    let source = if from == group { String::new() } else { format!(" of {from}") };
    format!(
        "Replace the data of {group} by {}{source}, on {node}? This restarts {}; the present data \
         stays as a retired copy.",
        operations::name(backup),
        services.join(", ")
    )
}

fn await_start(globals: &Globals, client: &Client, deployment: &str, service: &str) -> Outcome {
    let mut wanted = wait_for(deployment, WaitFor::Active, None, START_MAX);
    wanted.query.service = Some(service.to_owned());
    match reach(globals, client, &wanted) {
        Err(failure) if failure.fault().is_some_and(is_target_stopped) => {
            let name = format!("{deployment}/{service}");
            notice(globals, &format!("{name} is stopped; `jaco start {name}` starts it"));
            Ok(())
        }
        outcome => outcome,
    }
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
