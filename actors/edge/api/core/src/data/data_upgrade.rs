//! Decides what an apply does about data of another major version of PostgreSQL.
//!
//! | the apply | an image that is known to fail | any other |
//! |---|---|---|
//! | has no `--upgrade-data` | is refused | is rolled out with a notice, because it may upgrade its data itself |
//! | has the flag | the data is upgraded, after a question | the same |
//!
//! Tested by `tests/previews/upgrades.rs`.

use super::major_versions::{Finding, Mismatch};
use crate::decision::Findings;
use crate::facts::{Facts, Need, SurveyQuery, Undecided};
use crate::request::Options;
use crate::visitors::{self, Stop, Work};
use crate::warning_kind::WarningKind;
use jaco_model::entity::{DataChoice, DataUpgrade};
use jaco_model::spec::{DeploymentSpec, MountKind};
use jaco_model::{ByteSize, DeploymentName, ErrorCode, Fault, Millis, ServiceName};
use jaco_postgres::Major;
use jaco_postgres::container::DATA_VARIABLE;
use jaco_postgres::upgrade::survey::Server;
use jaco_state::State;
use std::path::Path;

/// The estimate of the downtime: the stop and the starts, and the load of tables with a few indexes.
const FIXED_DOWNTIME_SECONDS: u64 = 15;
const LOADED_BYTES_PER_SECOND: u64 = 12_000_000;

const BACKUP_WAIT_SECONDS: u64 = 10;

/// Returns the upgrade that the apply begins with, and the mismatches whose data it does not leave behind.
pub(super) fn decide<'a>(
    options: &Options,
    facts: &Facts,
    spec: &DeploymentSpec,
    found: &'a [Finding],
    findings: &mut Findings,
) -> Result<(Option<DataUpgrade>, Vec<&'a Mismatch>), Undecided> {
    let mut mismatches = Vec::new();
    for finding in found {
        match finding {
            Finding::Mismatch(mismatch) => mismatches.push(&**mismatch),
            Finding::Unread(fault) | Finding::OutOfReach(fault) if options.upgrade_data => {
                return Err(fault.clone().into());
            }
            // `layouts` tells of an image that was not read.
            Finding::Unread(fault) if fault.image().is_some() => {}
            Finding::Unread(fault) if options.is_unattended => return Err(fault.clone().into()),
            Finding::Unread(fault) => findings.warn(WarningKind::Image, [fault.clone()]),
            Finding::OutOfReach(_) | Finding::Fitting { .. } => {}
        }
    }
    // The state machine knows a repetition of the apply that waits, and refuses any other.
    if facts.state.operation_before_revision(&spec.name).is_some() {
        return Ok((None, mismatches));
    }
    mismatches.retain(|mismatch| mismatch.keeps_mount || options.upgrade_data);
    if !options.upgrade_data {
        for mismatch in mismatches.iter().filter(|mismatch| !mismatch.has_fitting_data) {
            if mismatch.is_known_to_fail {
                findings.objections.push(refusal(mismatch, spec));
            } else {
                findings.warn(WarningKind::Image, [notice(mismatch)]);
            }
        }
        mismatches.retain(|mismatch| mismatch.is_known_to_fail);
        return Ok((None, mismatches));
    }
    let upgrade = match mismatches[..] {
        [] => {
            findings.warn(WarningKind::Image, [nothing_to_upgrade()]);
            None
        }
        [only] => Some(checked_upgrade(options, facts, spec, only, findings)?),
        [first, second, ..] => return Err(two_at_once(first, second).into()),
    };
    Ok((upgrade, mismatches))
}

fn checked_upgrade(
    options: &Options,
    facts: &Facts,
    spec: &DeploymentSpec,
    mismatch: &Mismatch,
    findings: &mut Findings,
) -> Result<DataUpgrade, Undecided> {
    let upgrade = upgrade_of(mismatch, spec)?;
    if options.accept_switch
        && let Some(refusal) = running_backup(&facts.state, &spec.name, &upgrade.service)
    {
        return Err(refusal.into());
    }
    let node = mismatch.node.clone();
    let query = SurveyQuery { node, deployment: spec.name.clone(), upgrade: upgrade.clone() };
    let survey = facts.surveys.get(&query).ok_or(Need::Survey(Box::new(query)))?;
    let survey = survey.as_ref().map_err(|cause| Fault {
        message: cannot_upgrade(mismatch, &cause.message).message,
        ..cause.clone()
    })?;
    if let Err(obstacle) = survey.check(upgrade.to) {
        return Err(cannot_upgrade(mismatch, &obstacle.finding)
            .with("hint", obstacle.remedy)
            .into());
    }
    let work = Work::UntilReady(downtime(&survey.server));
    let stop = Stop::of_data(&facts.state, &spec.name, &upgrade.service, work);
    findings.upgrade_visitors = visitors::forecast(&facts.state, spec, stop.as_slice());
    if !options.accept_switch {
        let question = question(spec, &upgrade, &survey.server);
        findings.objections.push(visitors::added_to(question, &findings.upgrade_visitors));
    }
    Ok(upgrade)
}

/// Fails with the reason why these two revisions allow no upgrade.
fn upgrade_of(mismatch: &Mismatch, spec: &DeploymentSpec) -> Result<DataUpgrade, Fault> {
    let Mismatch { service, data_version: from, next_version: to, .. } = mismatch;
    let refuse =
        |reason: String, hint: String| cannot_upgrade(mismatch, &reason).with("hint", hint);
    if to < from {
        let message = format!(
            "{}, and a later version cannot be converted to an earlier one",
            mismatch.describe()
        );
        let hint = format!("keep {from}; `jaco rollback --restore-data` takes an upgrade back");
        return Err(invalid(mismatch, message).with("hint", hint));
    }
    if *from < Major::OLDEST_TO_UPGRADE {
        let reason =
            format!("JACO upgrades from {} on, and it has {from}", Major::OLDEST_TO_UPGRADE);
        return Err(refuse(reason, "dump and load it by hand".to_owned()));
    }
    if mismatch.current_version != Some(*from) {
        let reason = format!("the image that it has now is not PostgreSQL {from}");
        return Err(refuse(reason, format!("first apply an image of {from}, or roll back to one")));
    }
    let Some(new) = mismatch.new.clone() else { return Err(outside_volume(mismatch)) };
    let mounts = spec.services.get(service).into_iter().flat_map(|own| &own.container.mounts);
    let mut own = mounts.filter(|mount| Path::new(&mount.target) == Path::new(&new.mount));
    if own.any(|mount| matches!(mount.kind, MountKind::Volume { subpath: Some(_), .. })) {
        let reason = "it is in a subpath of its volume".to_owned();
        return Err(refuse(reason, "dump and load it by hand".to_owned()));
    }
    Ok(DataUpgrade {
        service: service.clone(),
        from: *from,
        to: *to,
        old: mismatch.old.clone(),
        new,
    })
}

/// Builds the objection to an apply without the flag. It offers the flag only if that would work.
fn refusal(mismatch: &Mismatch, spec: &DeploymentSpec) -> Fault {
    if let Err(obstacle) = upgrade_of(mismatch, spec) {
        return obstacle;
    }
    let message = format!("{}, so it would not start", mismatch.describe());
    let hint = "`jaco apply --upgrade-data` converts the data, and keeps the old as a retired copy";
    let fault = Fault::new(ErrorCode::InUse, message).with_service(&mismatch.service);
    DataChoice::offer(fault.with("hint", hint), &[DataChoice::UpgradeData])
}

fn outside_volume(mismatch: &Mismatch) -> Fault {
    let Mismatch { service, old, next_version, .. } = mismatch;
    let message = format!(
        "{}, and {next_version} would keep its data outside the volume that has it now",
        mismatch.describe()
    );
    let correction = match (&mismatch.source, &mismatch.expected_mount) {
        (Some(source), Some(target)) => format!("mount it as `{source}:{target}`"),
        // An anonymous volume is named after its path.
        _ => format!(
            "give {service} the volume `{}` and `{DATA_VARIABLE}: {}`",
            old.mount,
            old.path()
        ),
    };
    let hint = format!("{correction}, and then run `jaco apply --upgrade-data`");
    invalid(mismatch, message).with("hint", hint)
}

fn notice(mismatch: &Mismatch) -> Fault {
    let message = format!(
        "{}; unless that image converts it, roll back and use `jaco apply --upgrade-data`",
        mismatch.describe()
    );
    invalid(mismatch, message).marked_as_notice()
}

fn nothing_to_upgrade() -> Fault {
    let message = "--upgrade-data converts nothing, because no PostgreSQL gets another major \
                   version than its data has in the current revision";
    let hint = "after a `jaco down` or under Compose, first apply the files with the old version";
    Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint).marked_as_notice()
}

/// Builds the refusal that a client repeats until the backup of the data has ended.
fn running_backup(state: &State, name: &DeploymentName, service: &ServiceName) -> Option<Fault> {
    let group = state.find_group(name, service, None).ok()?;
    if state.open_operation(&group.key)?.replaces_data() {
        return None;
    }
    let fault =
        Fault::new(ErrorCode::Conflict, format!("a backup of {} is in progress", group.key));
    Some(fault.until_next_backup().with_retry_after_seconds(BACKUP_WAIT_SECONDS))
}

fn two_at_once(first: &Mismatch, second: &Mismatch) -> Fault {
    let message = format!("both {} and {} get a new major version", first.service, second.service);
    invalid(first, message)
        .with("hint", "upgrade them one after the other, each with its own apply")
}

fn question(spec: &DeploymentSpec, upgrade: &DataUpgrade, server: &Server) -> Fault {
    let DataUpgrade { service, from, to, .. } = upgrade;
    let mut message = format!(
        "{}/{service} stops for about {} while {} go from PostgreSQL {from} to {to}",
        spec.name,
        downtime(server),
        ByteSize(server.size)
    );
    if server.is_archiving {
        message +=
            "; it archives its WAL, which the new server begins anew, so give it a fresh archive";
    }
    Fault::new(ErrorCode::Usage, message).with_service(service).asking_to_accept_switch()
}

fn downtime(server: &Server) -> Millis {
    let seconds = FIXED_DOWNTIME_SECONDS + server.size / LOADED_BYTES_PER_SECOND;
    let step = if seconds < 120 { 10 } else { 60 };
    Millis::secs(seconds.next_multiple_of(step))
}

fn cannot_upgrade(mismatch: &Mismatch, reason: &str) -> Fault {
    invalid(mismatch, format!("the data of {} cannot be upgraded: {reason}", mismatch.service))
}

fn invalid(mismatch: &Mismatch, message: String) -> Fault {
    Fault::new(ErrorCode::ValidationFailed, message).with_service(&mismatch.service)
}

impl Mismatch {
    pub(super) fn describe(&self) -> String {
        let Mismatch { service, data_version, next_version, .. } = self;
        format!("{service} gets PostgreSQL {next_version}, but its data is of {data_version}")
    }
}
