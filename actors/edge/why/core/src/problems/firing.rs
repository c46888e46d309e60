//! Keeps a problem in the list for as long as its alert fires.
//!
//! An alert ends only when its problem has been gone for a while. Someone who opens the dashboard
//! because of the alert must find it there in the meantime.

use super::ending;
use jaco_model::view::Problem;
use jaco_state::State;

/// Returns the problems of the open incidents as they were when those began.
pub(super) fn announced(state: &State) -> impl Iterator<Item = &Problem> {
    let open = state.incidents.values().filter(|incident| incident.end.is_none());
    open.map(|incident| &incident.problem)
}

/// Adds those of the `announced` problems that the sorted list `present` lacks.
pub(super) fn add<'a>(
    state: &State,
    present: &mut Vec<Problem>,
    announced: impl Iterator<Item = &'a Problem>,
) {
    for problem in announced {
        let key = (problem.kind, &problem.subject);
        if let Err(at) = present.binary_search_by_key(&key, |one| (one.kind, &one.subject)) {
            present.insert(at, reworded(state, problem));
        }
    }
}

/// Words an announced problem that is not present. Its old sentence may be untrue by now.
fn reworded(state: &State, announced: &Problem) -> Problem {
    let (summary, hint) = match ending(state, announced) {
        Some(outcome) => (
            format!("{outcome}; its alert has not ended yet"),
            Some("the alert ends by itself if the problem does not return".to_owned()),
        ),
        None => {
            let subject = &announced.subject;
            (format!("{subject} is not known to have recovered, so its alert goes on"), None)
        }
    };
    Problem { summary, hint, ..announced.clone() }
}
