//! [`Decision`]: everything that an apply does, and everything that it tells its caller.

use crate::images::Pins;
use crate::request::Options;
use jaco_endpoints::view::Warning;
use jaco_model::command::ApplyDeployment;
use jaco_model::{Fault, NodeId, ServiceName};
use std::collections::BTreeSet;

/// Volumes and host paths, each with the removed node that had it.
pub type GivenUp = Vec<(String, NodeId)>;

/// The result of [`crate::decide`].
#[derive(Clone, Debug)]
pub struct Decision {
    pub command: ApplyDeployment,
    pub warnings: Vec<Warning>,
    /// The faults that stop the apply but not its plan. One with the detail `confirm` is a question,
    /// which the option of that name answers. The warnings state each of them too.
    pub objections: Vec<Fault>,
    /// The images, which other nodes may need a copy of.
    pub pins: Pins,
    /// The absolute paths of the files that are bound in place for the first time.
    pub bound_files: BTreeSet<String>,
    /// The data of removed nodes that is given up once the revision is committed.
    pub given_up: GivenUp,
    /// The services that start only after another container has stopped.
    pub waiting: BTreeSet<ServiceName>,
}

impl Decision {
    /// Fails with the first objection.
    pub fn check_unopposed(&self) -> Result<(), Fault> {
        self.objections.first().cloned().map_or(Ok(()), Err)
    }
}

/// The warnings and objections that the steps have collected so far.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) warnings: Vec<Warning>,
    pub(crate) objections: Vec<Fault>,
}

impl Findings {
    pub(crate) fn warn(&mut self, warnings: impl IntoIterator<Item = Warning>) {
        self.warnings.extend(warnings);
    }

    /// Fails with the first objection, if the request wants no decision that has one.
    pub(crate) fn stop_if_opposed(&self, options: &Options) -> Result<(), Fault> {
        match self.objections.first() {
            Some(objection) if options.stops_at_objection => Err(objection.clone()),
            _ => Ok(()),
        }
    }

    /// Adds an objection that is its own warning.
    pub(crate) fn object(&mut self, fault: Fault) {
        self.warnings.push(fault.clone());
        self.objections.push(fault);
    }
}
