//! [`Moves`]: the moves of the data groups of one deployment.
//!
//! All are checked together before the first begins, and there is one question. Once they have
//! begun, a move that fails does not hold up the others.

use super::{preview, question, send, ways_on};
use crate::connect::client::Client;
use crate::output::prompt::require_yes;
use crate::output::{eprint_line, notice, show, work};
use crate::verbs::data::volume::failures::Failures;
use crate::verbs::data::volume::group::Group;
use crate::verbs::data::volume::switch::require_terminal_or_yes;
use crate::verbs::deploy::apply::print_warning;
use crate::wait::moves::{self, Move};
use crate::wait::operations;
use crate::{Failure, Format, Globals, Outcome};
use jaco_endpoints::PlanMoves;
use jaco_endpoints::view::{MovePlanView, MoveRequest, MovesRequest, OperationView};
use jaco_model::{ErrorCode, Millis};

/// Moves that the daemon has checked.
pub(in crate::verbs::data::volume) struct Moves(Vec<Planned>);

struct Planned {
    group: Group,
    request: MoveRequest,
    plan: MovePlanView,
}

impl Moves {
    pub(in crate::verbs::data::volume) fn plan(
        globals: &Globals,
        client: &Client,
        name: &str,
        requests: Vec<(Group, MoveRequest)>,
    ) -> Result<Moves, Failure> {
        let body =
            MovesRequest { moves: requests.iter().map(|(_, request)| request.clone()).collect() };
        let plans = match client.call_promptly(PlanMoves { name: name.to_owned(), body }) {
            Ok(plans) => plans,
            Err(failure) if requests.len() > 1 => return Err(naming_single_move(failure, name)),
            Err(failure) => return Err(failure),
        };
        let mut all = Vec::new();
        for ((group, mut request), plan) in requests.into_iter().zip(plans) {
            plan.warnings.iter().for_each(|warning| print_warning(globals, warning));
            // The free space may change during the question, but not the node that was shown.
            request.to = Some(plan.to.clone());
            all.push(Planned { group, request, plan });
        }
        Ok(Moves(all))
    }

    pub(super) fn preview(&self, globals: &Globals) {
        let plans = Vec::from_iter(self.0.iter().map(|planned| &planned.plan));
        show(globals, &plans, || plans.iter().copied().map(preview).collect());
    }

    /// Asks, starts the moves, and unless `detaches` waits for their ends and their services.
    pub(in crate::verbs::data::volume) fn run(
        &self,
        globals: &Globals,
        client: &Client,
        detaches: bool,
        limit: Millis,
    ) -> Outcome {
        self.confirm(globals)?;
        let mut failures = Failures::default();
        let mut started = Vec::new();
        for Planned { group, request, plan } in &self.0 {
            match send(globals, client, group, request.clone(), &plan.warnings) {
                Ok(operation) => started.push((group, Move::new(operation))),
                Err(failure) => failures.add(globals, failure)?,
            }
        }
        let mut text = String::new();
        for position in 0..started.len() {
            let ways = ways_of(&started[position..]);
            let watched = &mut started[position].1;
            if watched.operation.id == OperationView::NO_ID {
                text += &moves::already_there(&watched.operation.group, &watched.operation.node);
            } else if detaches {
                text += &(operations::headline(&watched.operation) + "\n");
            } else if let Err(failure) = await_switch(globals, client, watched, &ways) {
                failures.add(globals, failure)?;
            } else {
                if let Err(failure) = watched.await_services(globals, client, limit) {
                    failures.add(globals, failure)?;
                }
                text += &watched.result();
            }
        }
        let shown = Vec::from_iter(started.iter().map(|(_, watched)| &watched.operation));
        show(globals, &shown, || text);
        if detaches && globals.output == Format::Table {
            ways_of(&started).lines().for_each(|line| notice(globals, line));
        }
        failures.into_outcome()
    }

    fn confirm(&self, globals: &Globals) -> Outcome {
        let questions = self.questions();
        if globals.yes || questions.is_empty() {
            return Ok(());
        }
        require_terminal_or_yes(globals, "move")?;
        self.0.iter().for_each(|planned| work::warn_before_question(&planned.plan.work));
        let question = match questions.as_slice() {
            [only] => only.as_str(),
            several => {
                several.iter().for_each(|question| eprint_line(question));
                "Start all of these moves?"
            }
        };
        require_yes(question).inspect_err(|_| eprint_line("Nothing was changed."))
    }

    /// Returns a question for each move that would begin.
    fn questions(&self) -> Vec<String> {
        let mut questions = Vec::new();
        for Planned { request, plan, .. } in &self.0 {
            if plan.in_progress.is_none() && plan.from != plan.to {
                questions.push(question(plan, request));
            }
        }
        questions
    }
}

fn naming_single_move(mut failure: Failure, name: &str) -> Failure {
    if let Failure::Fault(body) = &mut failure {
        let now = format!("no move has begun; `jaco move {name}/SERVICE` moves one service");
        body.error.details.insert("now".to_owned(), now);
    }
    failure
}

/// Waits for the end of a move. `ways` is printed if the user stops waiting.
fn await_switch(globals: &Globals, client: &Client, watched: &mut Move, ways: &str) -> Outcome {
    notice(globals, &operations::headline(&watched.operation));
    let Some(outcome) = watched.await_end(globals, client, |_| Ok(())) else {
        eprint_line(&format!("Each move continues.\n{ways}"));
        return Err(Failure::Silent(ErrorCode::Canceled.exit_code()));
    };
    outcome?;
    watched.fault().map_or(Ok(()), |fault| Err(fault.into()))
}

/// Returns the commands that follow and cancel each open move.
fn ways_of(started: &[(&Group, Move)]) -> String {
    let open = started.iter().filter(|(_, watched)| !watched.operation.ended);
    Vec::from_iter(open.map(|(group, watched)| ways_on(group, &watched.operation.node))).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(service: &str, from: &str, in_progress: Option<OperationView>) -> Planned {
        Planned {
            group: Group { deployment: "shop".into(), service: service.into(), replica: None },
            request: MoveRequest::default(),
            plan: MovePlanView {
                group: format!("shop/{service}"),
                from: from.into(),
                to: "b".into(),
                in_progress,
                ..MovePlanView::default()
            },
        }
    }

    #[test]
    fn a_repeated_command_asks_only_about_the_moves_that_have_not_begun() {
        let moving = planned("files", "a", Some(OperationView::default()));
        let all = Moves(vec![planned("db", "b", None), moving, planned("web", "c", None)]);
        let questions = all.questions();
        assert_eq!(questions.len(), 1);
        assert!(questions[0].starts_with("Move shop/web with"), "{questions:?}");
    }
}
