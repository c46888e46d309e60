//! The sentences that earlier feature levels have in the state hash. They must never change, even
//! where they repeat today's words.

use super::{HASHED_ERROR_CODES, MAINTENANCE_SUMMARIES, PLAIN_WORDS};
use crate::State;
use jaco_model::entity::{RekeyWarning, RevisionChange, RevisionSummary};
use jaco_model::{Fault, ServiceName};

/// Replaces the changes of a revision by the sentence that `level` stores.
pub(super) fn word_summary(summary: &mut RevisionSummary, level: u32) {
    let RevisionSummary::Changes(changes) = &*summary else { return };
    let parts = Vec::from_iter(changes.iter().filter_map(|change| phrase_of(change, level)));
    let text = if parts.is_empty() { "no service changed".to_owned() } else { parts.join("; ") };
    *summary = RevisionSummary::Text(text);
}

fn phrase_of(change: &RevisionChange, level: u32) -> Option<String> {
    let listing = |verb: &str, services: &[ServiceName]| {
        let names = Vec::from_iter(services.iter().map(ServiceName::as_str));
        format!("{verb} {}", names.join(", "))
    };
    Some(match change {
        RevisionChange::Created => "create".to_owned(),
        RevisionChange::Restored(revision) => format!("restore revision {revision}"),
        RevisionChange::Added(services) => listing("add", services),
        RevisionChange::Replaced(services) => listing("change", services),
        RevisionChange::Adjusted(services) if level < PLAIN_WORDS => listing("adjust", services),
        RevisionChange::Adjusted(services) => listing("change settings of", services),
        RevisionChange::Removed(services) => listing("remove", services),
        RevisionChange::MaintenanceBegun | RevisionChange::MaintenanceEnded
            if level < MAINTENANCE_SUMMARIES =>
        {
            return None;
        }
        RevisionChange::MaintenanceBegun => "begin maintenance".to_owned(),
        RevisionChange::MaintenanceEnded => "end maintenance".to_owned(),
    })
}

/// Replaces a warning of a rekey by the sentence that levels up to 9 store.
pub(super) fn word_warning(warning: &mut RekeyWarning) {
    let advice = "correct the CAA records that name it, if there are any";
    let text = match &*warning {
        RekeyWarning::AccountLost { url, detail } => format!(
            "the ACME account {url} was given up, and somebody else may hold it ({detail}); {advice}"
        ),
        RekeyWarning::AccountDeactivated { url } => format!(
            "the ACME account {url} was deactivated, because its CA cannot change keys; {advice}"
        ),
        RekeyWarning::RevocationRefused { domain, not_after, detail } => format!(
            "the old certificate of {domain} is valid until {not_after}, because its CA refuses to \
             revoke it ({detail})"
        ),
        RekeyWarning::Text(_) => return,
    };
    *warning = RekeyWarning::Text(text);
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

#[cfg(test)]
mod tests {
    use crate::apply::replay::as_stored;
    use jaco_codec::Json;
    use jaco_model::entity::{Rekey, RekeyWarning};

    #[test]
    fn the_warning_of_a_rekey_is_a_sentence_up_to_level_9() {
        let sentence = "\"the ACME account u was deactivated, because its CA cannot change keys; \
                        correct the CAA records that name it, if there are any\"";
        for (level, expected) in [(9, sentence), (10, r#"{"account_deactivated":{"url":"u"}}"#)] {
            let warnings = vec![RekeyWarning::AccountDeactivated { url: "u".to_owned() }];
            let stored = as_stored(Rekey { warnings, ..Rekey::default() }, level).unwrap();
            let json = String::from_utf8(stored.to_json()).unwrap();
            assert!(json.contains(&format!(r#""warnings":[{expected}]"#)), "{json}");
            assert_eq!(Rekey::from_json(json.as_bytes()).unwrap(), stored);
        }
    }
}
