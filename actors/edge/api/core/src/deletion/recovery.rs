//! Selects the retired deployment that `apply --restore-from @local` recovers (ADR 0136).
//!
//! Tested by `tests/previews/retired_deployments.rs`.

use crate::request::Requester;
use jaco_endpoints::not_found;
use jaco_endpoints::view::Warning;
use jaco_model::access::TokenScope;
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::retired_deployment::{RetiredChoice, RetiredDeployment};
use jaco_model::{DeploymentName, ErrorCode, Fault, prose};
use jaco_state::{State, require_scope};
use std::cmp::Reverse;

/// A recovery that is possible now.
#[derive(Debug)]
pub struct Recovery {
    pub choice: RetiredChoice,
    /// The state against which the apply is decided. It has the volumes, secrets and configs again.
    pub state: State,
    pub warnings: Vec<Warning>,
}

impl Recovery {
    /// `source` is `@local` for the newest deletion, or `@local:<id>`.
    ///
    /// # Errors
    /// Fails with the reason, and never takes another deletion instead.
    pub fn select(
        state: &State,
        requester: &Requester,
        name: &DeploymentName,
        source: &str,
        accepts_loss: bool,
    ) -> Result<Recovery, Fault> {
        // This comes first, so that the error does not tell whether anything is retired.
        require_scope(&requester.rights, &requester.identity, &TokenScope::Deploy).map_err(
            |fault| fault.with("hint", "only the scopes deploy and admin can recover retired data"),
        )?;
        let mut kept = Vec::from_iter(state.retired_deployments_of(name));
        kept.retain(|retired| retired.is_kept());
        kept.sort_by_key(|retired| Reverse((retired.retired_at, retired.key.incarnation)));
        let is_meant =
            |retired: &&RetiredDeployment| source == LOCAL_TARGET || source == retired.key.source();
        let Some(position) = kept.iter().position(is_meant) else {
            return Err(with_others(nothing_retired(state, name, source), &kept));
        };
        let retired = kept.remove(position);
        let choice = RetiredChoice { incarnation: retired.key.incarnation, accepts_loss };
        let state =
            state.with_recovered(name, choice).map_err(|fault| with_others(fault, &kept))?;
        Ok(Recovery { choice, state, warnings: warnings(retired, &kept) })
    }
}

fn nothing_retired(state: &State, name: &DeploymentName, source: &str) -> Fault {
    let message = format!("{source} has no data from a deletion of {name}; nothing was applied");
    let has_backups = state.local_repositories_of(name).any(|own| !own.backups.is_empty());
    let hint = if has_backups {
        format!(
            "apply without --restore-from; `jaco volume restore {name} --target {LOCAL_TARGET}` \
             then restores a local backup"
        )
    } else if state.is_name_in_use(name) {
        format!("{name} still has its data, so apply without --restore-from")
    } else {
        "retired data stays for 7 days at most; `jaco volume ls` lists what is left".to_owned()
    };
    not_found("backup", name.as_str(), message).with("hint", hint)
}

fn with_others(fault: Fault, others: &[&RetiredDeployment]) -> Fault {
    match describe_others(others) {
        Some(text) => fault.with("next", text),
        None => fault,
    }
}

fn describe_others(others: &[&RetiredDeployment]) -> Option<String> {
    if others.is_empty() {
        return None;
    }
    let options = others.iter().map(|retired| {
        let source = retired.key.source();
        format!("`--restore-from {source}` takes the deletion of {}", retired.retired_at)
    });
    Some(prose::list(options))
}

fn warnings(retired: &RetiredDeployment, others: &[&RetiredDeployment]) -> Vec<Warning> {
    let name = &retired.key.deployment;
    let notice = |message: String| Fault::new(ErrorCode::AlreadyExists, message).marked_as_notice();
    let mut warnings = vec![notice(format!(
        "{name} gets back the data and secrets from its deletion of {}; `jaco delete {name} \
         --volumes` retires them again",
        retired.retired_at
    ))];
    if let Some(text) = describe_others(others) {
        warnings.push(notice(format!("other data of {name} stays retired: {text}")));
    }
    if !retired.missing.is_empty() {
        let message =
            format!("{name} has lost {}, and starts without", prose::list(&retired.missing));
        warnings.push(Fault::new(ErrorCode::NotFound, message));
    }
    warnings
}
