//! Decides which kept logs belong to a target, and who may read them.
//!
//! The rules are those for present logs. They use the facts that were recorded with a log, so a later
//! deployment of the same name does not change them.

use super::roster::find;
use super::run_logs::is_scheduled;
use crate::server::target::Target;
use jaco_inspect::{KeptRun, ListedLog};
use jaco_model::access::Rights;
use jaco_model::entity::Trigger;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;

/// A target that the state may no longer have.
pub(super) struct KeptTarget<'a> {
    pub(super) name: &'a str,
    parsed: Result<Target, Fault>,
}

impl<'a> KeptTarget<'a> {
    pub(super) fn new(state: &State, name: &'a str) -> KeptTarget<'a> {
        KeptTarget { name, parsed: Target::parse(state, name) }
    }

    pub(super) fn exists(&self) -> bool {
        self.parsed.is_ok()
    }

    /// Returns false if the target is one log, whose node the state names.
    pub(super) fn needs_list(&self, state: &State) -> bool {
        match &self.parsed {
            Ok(Target::Instance(id) | Target::Run(_, id)) => find(state, id).is_none(),
            _ => true,
        }
    }

    /// Refuses a target that is gone, unless the caller may read one of its logs.
    pub(super) fn check<'l>(
        &self,
        state: &State,
        rights: &Rights,
        logs: impl Iterator<Item = &'l ListedLog>,
        unlisted: &[Fault],
    ) -> Result<(), Fault> {
        let Err(unknown) = &self.parsed else { return Ok(()) };
        let mut refusal = not_kept(unknown, unlisted);
        for log in logs.filter(|log| self.includes(state, log)) {
            match check_run(rights, log) {
                Ok(()) => return Ok(()),
                Err(fault) => refusal = fault,
            }
        }
        Err(refusal)
    }

    /// Returns true if the target includes a log, and a reader of its deployment with these rights
    /// may read it.
    pub(super) fn reads(&self, state: &State, rights: &Rights, log: &ListedLog) -> bool {
        self.includes(state, log) && check_run(rights, log).is_ok()
    }

    fn includes(&self, state: &State, log: &ListedLog) -> bool {
        // The replicas of `a/b-c` and of `a-b/c` have the same ids.
        if let Ok(target) = &self.parsed
            && target.deployment(state).as_ref() != Some(&log.key.deployment)
        {
            return false;
        }
        if !log.is_part_of(self.name) {
            return log.is_named(self.name);
        }
        let Some(run) = log.run_beside_replicas() else { return true };
        match (&run.trigger, &self.parsed) {
            (Some(Trigger::Schedule { .. }), _) => true,
            (_, Ok(Target::Service(deployment, service))) => {
                is_scheduled(state, deployment, service)
            }
            _ => false,
        }
    }
}

/// Applies the rule of [`jaco_queries::check_run_output`] to the record of a run.
fn check_run(rights: &Rights, log: &ListedLog) -> Result<(), Fault> {
    let Some(run) = &log.run else { return Ok(()) };
    if rights.is_admin() {
        return Ok(());
    }
    let deployment = &log.key.deployment;
    match run.trigger {
        None => Err(lacks_scope(run, "admin")),
        Some(Trigger::Command) if !rights.deploys(deployment) => {
            Err(lacks_scope(run, &format!("deploy:{deployment}")))
        }
        Some(Trigger::Command) if run.needs_privilege && !rights.privileged => {
            Err(lacks_privilege(run))
        }
        Some(_) => Ok(()),
    }
}

fn lacks_scope(run: &KeptRun, required: &str) -> Fault {
    let message = format!("the output of {} needs the scope {required}", run.id);
    Fault::new(ErrorCode::Forbidden, message).with("required", required)
}

fn lacks_privilege(run: &KeptRun) -> Fault {
    let message = format!("{} was a one-off run of a privileged service", run.id);
    Fault::new(ErrorCode::PrivilegedRequired, message)
        .with("hint", "use the node's socket or SSH; or use a token issued with --allow-privileged")
}

fn not_kept(unknown: &Fault, unlisted: &[Fault]) -> Fault {
    let mut parts = vec![unknown.message.as_str(), "no kept log of it was found for this time"];
    parts.extend(unlisted.iter().map(|warning| warning.message.as_str()));
    Fault { message: parts.join("; "), ..unknown.clone() }
}
