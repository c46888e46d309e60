//! [`Decision`]: everything that an apply does, and everything that it tells its caller.

use crate::images::Pins;
use crate::request::Options;
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::{VisitorsView, Warning, is_data_change};
use jaco_model::command::{ApplyDeployment, Command};
use jaco_model::{Fault, NodeId, ServiceName};
use std::collections::BTreeSet;

/// Volumes and host paths, each with the removed node that had it.
pub type GivenUp = Vec<(String, NodeId)>;

/// The result of [`crate::decide`].
#[derive(Clone, Debug)]
pub struct Decision {
    pub command: ApplyDeployment,
    pub warnings: Vec<Warning>,
    /// The warnings state each of them too.
    pub objections: Objections,
    /// The images, which other nodes may need a copy of.
    pub pins: Pins,
    /// The absolute paths of the files that are bound in place for the first time.
    pub bound_files: BTreeSet<String>,
    /// The data of removed nodes that is given up once the revision is committed.
    pub given_up: GivenUp,
    /// The services that start only after another container has stopped.
    pub waiting: BTreeSet<ServiceName>,
    /// The effect on visitors of the upgrade of data, if the command has one.
    pub upgrade_visitors: Vec<VisitorsView>,
}

impl Decision {
    /// Returns the warnings that say what the apply takes from data or from its protection.
    pub fn data_changes(&self) -> impl Iterator<Item = &Warning> {
        self.warnings.iter().filter(|warning| is_data_change(warning))
    }

    /// Returns the command as it is once the objections are settled.
    pub fn settled_command(&self) -> Command {
        settled(&self.command)
    }
}

/// Returns the command of `apply` once the objection to lost writes is settled, and its data is upgraded.
pub(crate) fn settled(apply: &ApplyDeployment) -> Command {
    Command::Apply(Box::new(ApplyDeployment {
        discard_writes: true,
        upgrade: None,
        ..apply.clone()
    }))
}

/// The faults that stop an apply or a rollback, but not its plan. One with the detail `confirm` is
/// a question, which the option of that name answers.
#[derive(Clone, Debug, Default)]
pub struct Objections(Vec<Fault>);

impl Objections {
    /// Fails with the first objection.
    pub fn check(&self) -> Result<(), Fault> {
        match self.0.first() {
            Some(objection) => Err(objection.clone()),
            None => Ok(()),
        }
    }

    pub(crate) fn push(&mut self, objection: Fault) {
        self.0.push(objection);
    }

    pub(crate) fn extend(&mut self, objections: impl IntoIterator<Item = Fault>) {
        self.0.extend(objections);
    }

    pub(crate) fn to_vec(&self) -> Vec<Fault> {
        self.0.clone()
    }
}

/// The warnings and objections that the steps have collected so far.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    warnings: Vec<Warning>,
    pub(crate) objections: Objections,
    /// As in [`Decision`].
    pub(crate) upgrade_visitors: Vec<VisitorsView>,
}

impl Findings {
    pub(crate) fn warn(&mut self, kind: WarningKind, warnings: impl IntoIterator<Item = Warning>) {
        for warning in warnings {
            self.warnings.push(match kind.data_change() {
                Some(change) => warning.with_data_change(change),
                None => warning,
            });
        }
    }

    /// Returns the warnings, with the changes to data as one list at their end, and the objections.
    pub(crate) fn finish(mut self) -> (Vec<Warning>, Objections) {
        self.warnings.sort_by_key(is_data_change);
        (self.warnings, self.objections)
    }

    /// Fails with the first objection, if the request wants no decision that has one.
    pub(crate) fn stop_if_opposed(&self, options: &Options) -> Result<(), Fault> {
        if options.stops_at_objection { self.objections.check() } else { Ok(()) }
    }

    /// Adds an objection that is its own warning.
    pub(crate) fn object(&mut self, fault: Fault) {
        self.warn(WarningKind::Objection, [fault.clone()]);
        self.objections.push(fault);
    }
}
