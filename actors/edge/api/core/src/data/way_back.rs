//! Decides what a rollback does about data of another major version of PostgreSQL.
//!
//! A rollback touches data only with `--restore-data`. The copy that it then takes is the newest one in
//! which the restored revision finds its own version. `rollback/undo.rs` has that flag for other deploys.
//!
//! Tested by `tests/previews/upgrades.rs`.

use super::major_versions::{Finding, Mismatch};
use crate::decision::Findings;
use crate::facts::{Facts, Need, Undecided, VersionQuery};
use crate::visitors::{self, Stop, Work};
use jaco_endpoints::view::RollbackRequest;
use jaco_model::entity::{RestoredData, Role, VolumeCopy};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision};
use jaco_state::{State, host_of};

/// The revision that a rollback restores.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) deployment: &'a DeploymentName,
    pub(super) revision: Revision,
}

impl Target<'_> {
    /// Returns true if an upgrade, or the way back from one, has happened since.
    pub(super) fn is_before_change(self, state: &State) -> bool {
        let changed_in = state.deployments.get(self.deployment).and_then(|own| own.data_changed_in);
        changed_in.is_some_and(|changed_in| self.revision < changed_in)
    }
}

/// Returns the data that the rollback restores, and the mismatches that it settles or is refused for.
pub(super) fn decide<'a>(
    request: &RollbackRequest,
    facts: &Facts,
    target: Target<'_>,
    found: &'a [Finding],
    findings: &mut Findings,
) -> Result<(Option<RestoredData>, Vec<&'a Mismatch>), Undecided> {
    let is_guarded = request.restore_data || target.is_before_change(&facts.state);
    let mut mismatches = Vec::new();
    for finding in found {
        match finding {
            Finding::Mismatch(mismatch)
                if !mismatch.has_fitting_data
                    && (mismatch.is_known_to_fail || (is_guarded && mismatch.new.is_some())) =>
            {
                mismatches.push(&**mismatch);
            }
            Finding::Unread(fault) if is_guarded => {
                let hint = format!("`jaco why {}` names the ways on", target.deployment);
                return Err(fault.clone().with("hint", hint).into());
            }
            Finding::Mismatch(_)
            | Finding::Fitting { .. }
            | Finding::Unread(_)
            | Finding::OutOfReach(_) => {}
        }
    }
    let mismatch = match mismatches[..] {
        [] if request.restore_data => return Err(nothing_to_restore(target).into()),
        [] => return Ok((None, mismatches)),
        [only] => only,
        [first, ..] => return Err(across_several(first).into()),
    };
    let Some(copy) = fitting_copy(facts, mismatch)? else {
        return Err(no_copy(&facts.state, target, mismatch).into());
    };
    let Mismatch { service, next_version, .. } = mismatch;
    let time = copy.data_time();
    if !request.restore_data {
        let hint = format!("--restore-data also takes its data back, to {time}");
        findings.objections.push(refusal(target, mismatch).with("hint", hint));
        return Ok((None, mismatches));
    }
    if !request.accept_switch {
        let message = format!(
            "{}/{service} returns to PostgreSQL {next_version} with its data of {time}; later \
             writes stay only in a retired copy, and the data of other services stays as it is",
            target.deployment
        );
        let question = Fault::new(ErrorCode::Usage, message).with_service(service);
        let stop = Stop::of_data(&facts.state, target.deployment, service, Work::Unknown);
        let views = stop.map(|stop| visitors::of_stop(&facts.state, stop)).unwrap_or_default();
        findings.objections.push(visitors::added_to(question, &views).asking_to_accept_switch());
    }
    Ok((Some(RestoredData { service: service.clone(), copy: copy.key.clone() }), mismatches))
}

fn fitting_copy<'a>(
    facts: &'a Facts,
    mismatch: &Mismatch,
) -> Result<Option<&'a VolumeCopy>, Undecided> {
    let Some(directory) = &mismatch.new else { return Ok(None) };
    let mut copies = Vec::from_iter(retired_copies(&facts.state, mismatch));
    copies.retain(|copy| copy.key.node == mismatch.node);
    copies.sort_by_key(|copy| std::cmp::Reverse(copy.data_as_of));
    for copy in copies {
        let query = VersionQuery {
            node: mismatch.node.clone(),
            name: mismatch.name.clone(),
            copy: Some(copy.key.number),
            directory: directory.clone(),
        };
        let answer = facts.versions.get(&query).ok_or(Need::Versions(vec![query]))?;
        if answer.clone()? == Some(mismatch.next_version) {
            return Ok(Some(copy));
        }
    }
    Ok(None)
}

fn retired_copies<'a>(
    state: &'a State,
    mismatch: &Mismatch,
) -> impl Iterator<Item = &'a VolumeCopy> + use<'a> {
    state.copies_named(&mismatch.name).filter(|copy| copy.role == Role::Retired)
}

fn refusal(target: Target<'_>, mismatch: &Mismatch) -> Fault {
    let message = format!("in revision {}, {}", target.revision, mismatch.describe());
    Fault::new(ErrorCode::InUse, message).with_service(&mismatch.service)
}

/// Names the other ways to data that fits.
fn no_copy(state: &State, target: Target<'_>, mismatch: &Mismatch) -> Fault {
    let Mismatch { service, next_version, .. } = mismatch;
    let name = format!("{}/{service}", target.deployment);
    let mut fault = refusal(target, mismatch);
    fault.message +=
        &format!(", and {} has no copy of {next_version}", host_of(state, &mismatch.node));
    let mut hint = format!(
        "`jaco volume backups {name}` lists the backups; restore one of revision {} with \
         `jaco volume restore {name} --at ID`, and then repeat this rollback without --restore-data",
        target.revision
    );
    if retired_copies(state, mismatch).any(|copy| copy.key.node != mismatch.node) {
        hint += "; `jaco volume ls` shows copies on other nodes, which `jaco promote --copy` takes";
    }
    if mismatch.next_version > mismatch.data_version {
        hint = "apply its files with --upgrade-data".to_owned();
    }
    fault.with("hint", hint)
}

fn nothing_to_restore(target: Target<'_>) -> Fault {
    let message = format!(
        "since revision {}, no new code with a backup has run and PostgreSQL has had no upgrade, so \
         --restore-data has no data to take back",
        target.revision
    );
    let hint = "roll back without the flag; `jaco volume restore` brings earlier data back";
    Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint)
}

fn across_several(first: &Mismatch) -> Fault {
    let message = format!("{}, and so does the data of another service", first.describe());
    let hint = "go back across one upgrade at a time, with --to and --restore-data";
    Fault::new(ErrorCode::InUse, message).with_service(&first.service).with("hint", hint)
}
