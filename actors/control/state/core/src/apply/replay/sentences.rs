//! The texts that earlier feature levels have in the state hash, where today's words differ.

use super::HASHED_ERROR_CODES;
use crate::State;
use jaco_model::Fault;

/// Rewords the summary of a revision. A second call changes nothing.
pub(super) fn summary(summary: &str, level: u32) -> String {
    let mut parts = Vec::from_iter(summary.split("; "));
    if level < 9 {
        parts.retain(|part| !matches!(*part, "begin maintenance" | "end maintenance"));
    }
    if parts.is_empty() {
        return "no service changed".to_owned();
    }
    let summary = parts.join("; ");
    if level < 7 { summary.replace("change settings of", "adjust") } else { summary }
}

/// Rewords the refusal to drain a node that has data.
pub(in crate::apply) fn refusal_of_drain(state: &State, fault: Fault) -> Fault {
    with_hashed_hint(state, fault, "--force stops them until the node takes work again")
}

/// Rewords the refusal to remove a node that has data.
pub(in crate::apply) fn refusal_of_removal(state: &State, fault: Fault) -> Fault {
    let hint = "--force removes the node all the same; what its volumes hold stays there";
    with_hashed_hint(state, fault, hint)
}

fn with_hashed_hint(state: &State, fault: Fault, hint: &str) -> Fault {
    if state.predates(HASHED_ERROR_CODES) { fault.with("hint", hint) } else { fault }
}
