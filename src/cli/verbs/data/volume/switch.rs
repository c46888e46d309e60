//! The steps that `volume restore` and `promote` share: the question, and the wait for the switch
//! and for the services and jobs on the new data.

use super::group::await_success;
use crate::connect::client::Client;
use crate::output::prompt::{has_terminal, require_yes};
use crate::output::{eprint_line, notice, show};
use crate::output::{visitors, work};
use crate::verbs::deploy::apply::print_warning;
use crate::wait::operations;
use crate::wait::progress::reach_service;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{OperationView, RestartPlanView, Warning};
use jaco_model::{ErrorCode, Millis};

/// The fate of the data that a switch replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OldData {
    Kept,
    Deleted,
    /// Data of the deployment was on a node that has been removed, so no copy of it is made.
    Lost,
    /// It is on a node that cannot run the services, and becomes a `diverged` copy.
    Diverged,
    /// It is on such a node, and the standby was in sync with it.
    Reusable,
}

/// A planned restore or promotion.
pub(super) struct Switch<'a> {
    pub(super) deployment: &'a str,
    /// The services of the data group.
    pub(super) services: &'a [String],
    pub(super) restart: &'a RestartPlanView,
    pub(super) old_data: OldData,
    pub(super) detach: bool,
    /// The time for each service and job to start on the new data.
    pub(super) limit: Millis,
}

/// Fails if there is nobody to ask.
pub(super) fn require_terminal_or_yes(globals: &Globals, command: &str) -> Outcome {
    if globals.yes || has_terminal() {
        return Ok(());
    }
    Err(Failure::usage(format!("{command} needs --yes without a terminal")))
}

impl Switch<'_> {
    /// Prints the warnings and the consequences, and asks unless `--yes` has answered.
    pub(super) fn confirm(
        &self,
        globals: &Globals,
        question: &str,
        warnings: &[Warning],
    ) -> Outcome {
        warnings.iter().for_each(|warning| print_warning(globals, warning));
        let consequences = self.consequences();
        if globals.yes {
            notice(globals, &consequences);
            work::announce(globals, &self.restart.work);
            return Ok(());
        }
        work::warn_before_question(&self.restart.work);
        require_yes(&format!("{question} {consequences}"))
            .inspect_err(|_| eprint_line("Nothing was changed."))
    }

    pub(super) fn consequences(&self) -> String {
        let data = match self.old_data {
            OldData::Kept => "any present data is kept as a copy, to which you can return",
            OldData::Deleted => "the present data is deleted, and only a backup brings it back",
            OldData::Lost => "no copy is kept of data that was on a removed node",
            OldData::Diverged => "JACO leaves the data on the old node untouched",
            OldData::Reusable => "the data on the old node is kept if it may have other writes",
        };
        let RestartPlanView { jobs, skipped_jobs, stopped, .. } = self.restart;
        let mut started = self.services.to_vec();
        started.retain(|service| !stopped.contains(service));
        let effect = match (started.join(", "), stopped.join(", ")) {
            (started, stopped) if stopped.is_empty() => format!("restarts {started}"),
            (started, stopped) if started.is_empty() => format!("leaves {stopped} stopped"),
            (started, stopped) => format!("restarts {started}, and leaves {stopped} stopped"),
        };
        let mut text = format!("This {effect}; {data}.");
        if !jobs.is_empty() {
            text +=
                &format!(" Jobs that run again, unless you add --skip-jobs: {}.", jobs.join(", "));
        }
        if !skipped_jobs.is_empty() {
            text += &format!(" Jobs that are skipped: {}.", skipped_jobs.join(", "));
        }
        text + &visitors::in_question(&self.restart.visitors)
    }

    /// Watches an operation that has started, and prints `result` once the data is replaced.
    pub(super) fn watch(
        &self,
        globals: &Globals,
        client: &Client,
        mut operation: OperationView,
        result: &str,
    ) -> Outcome {
        if self.detach {
            show(globals, &operation, || operations::headline(&operation) + "\n");
            return Ok(());
        }
        notice(globals, &operations::headline(&operation));
        if let Err(mut failure) = await_success(globals, client, &mut operation) {
            // Only the removal of its node fails an operation that has replaced the data.
            if let Failure::Fault(body) = &mut failure
                && operation.error.as_ref().is_some_and(|error| error.code != ErrorCode::NodeLost)
                && self.old_data != OldData::Deleted
            {
                let now = format!("the data of {} was not replaced", operation.group);
                body.error.details.insert("now".to_owned(), now);
            }
            return Err(failure);
        }
        let mut started = self.await_starts(globals, client);
        // The data is replaced, also if a service or job then fails on it.
        show(globals, &operation, || match &operation.undo {
            Some(undo) => format!("{result}\nTo undo it: {undo}\n"),
            None => format!("{result}\n"),
        });
        if let (Err(Failure::Fault(body)), Some(undo)) = (&mut started, &operation.undo) {
            let text = format!("the data from before is kept as a copy; `{undo}` returns to it");
            body.error.details.insert("replaced".to_owned(), text);
        }
        started
    }

    /// Waits for each service and job to start on the new data.
    pub(super) fn await_starts(&self, globals: &Globals, client: &Client) -> Outcome {
        self.restart.order.iter().try_for_each(|name| self.await_start(globals, client, name))
    }

    fn await_start(&self, globals: &Globals, client: &Client, service: &str) -> Outcome {
        let outcome = reach_service(globals, client, self.deployment, service, self.limit);
        let is_job = self.restart.jobs.iter().any(|job| job == service);
        if is_job && outcome.as_ref().is_err_and(|failure| failure.is(ErrorCode::Stopped)) {
            let name = format!("{}/{service}", self.deployment);
            let text = format!("{name} runs once the services that it depends on are started");
            notice(globals, &text);
            return Ok(());
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_names_the_jobs_and_the_fate_of_the_data() {
        let services = ["db".to_owned()];
        let jobs = vec!["migrate".to_owned(), "seed".to_owned()];
        let consequences = |restart: RestartPlanView, old_data| {
            Switch {
                deployment: "shop",
                services: &services,
                restart: &restart,
                old_data,
                detach: false,
                limit: Millis(0),
            }
            .consequences()
        };
        assert_eq!(
            consequences(
                RestartPlanView { jobs: jobs.clone(), ..Default::default() },
                OldData::Kept
            ),
            "This restarts db; any present data is kept as a copy, to which you can return. Jobs that run again, unless \
             you add --skip-jobs: migrate, seed."
        );
        assert_eq!(
            consequences(
                RestartPlanView { skipped_jobs: jobs, ..Default::default() },
                OldData::Deleted
            ),
            "This restarts db; the present data is deleted, and only a backup brings it back. Jobs \
             that are skipped: migrate, seed."
        );
        assert_eq!(
            consequences(RestartPlanView::default(), OldData::Lost),
            "This restarts db; no copy is kept of data that was on a removed node."
        );
        let stopped = RestartPlanView { stopped: services.to_vec(), ..Default::default() };
        assert_eq!(
            consequences(stopped, OldData::Kept),
            "This leaves db stopped; any present data is kept as a copy, to which you can return."
        );
    }
}
