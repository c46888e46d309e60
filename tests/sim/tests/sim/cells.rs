//! Every cell of the table of work: the simulator plays it, or a lab test is named for it.

use jaco_model::work::{Disruption, WorkKind};
use jaco_sim::observe_cell;
use std::fs;
use std::panic::catch_unwind;
use std::path::Path;

/// The lab test of the cells that the simulator cannot play, and its file in the repository.
const LAB_TEST: &str = "work_meets_each_disruption_as_the_table_says";
const LAB_FILE: &str = "tests/it/tests/jobs/disruptions.rs";

/// The test of a cell.
enum Coverage {
    Simulated,
    /// [`LAB_TEST`]. The simulator has no sessions, and only a stand-in for the part of a daemon that
    /// runs commands.
    Lab,
}

fn coverage(kind: WorkKind, disruption: Disruption) -> Coverage {
    let is_restart = matches!(disruption, Disruption::DaemonRestart | Disruption::EngineRestart);
    match kind {
        WorkKind::Session => Coverage::Lab,
        WorkKind::ReplicaCommand if is_restart => Coverage::Lab,
        WorkKind::Replica
        | WorkKind::Singleton
        | WorkKind::Job
        | WorkKind::ScheduledRun
        | WorkKind::OneOffRun
        | WorkKind::ReplicaCommand
        | WorkKind::Backup
        | WorkKind::Restore
        | WorkKind::Move
        | WorkKind::Entry
        | WorkKind::GitFollow
        | WorkKind::ImageFollow
        | WorkKind::Standby => Coverage::Simulated,
    }
}

#[test]
fn each_cell_has_the_outcome_that_the_table_states() {
    let mut failures = Vec::new();
    for &kind in WorkKind::ALL {
        for &disruption in Disruption::ALL {
            let check = match coverage(kind, disruption) {
                Coverage::Simulated => check_simulated(kind, disruption),
                Coverage::Lab => check_lab_test_exists(kind, disruption),
            };
            if let Err(failure) = check {
                failures.push(format!("{} in a {}: {failure}", kind.title(), disruption.title()));
            }
        }
    }
    assert!(failures.is_empty(), "{} cells are wrong:\n\n{}", failures.len(), failures.join("\n"));
}

fn check_simulated(kind: WorkKind, disruption: Disruption) -> Result<(), String> {
    let played = catch_unwind(|| observe_cell(kind, disruption));
    let (observed, cluster) = played.map_err(|_| "the simulation has panicked\n")?;
    let stated = kind.rule(disruption).outcome;
    match observed {
        Ok(outcome) if outcome == stated => Ok(()),
        Ok(outcome) => Err(format!("the table has {stated:?}, the cluster {outcome:?} {cluster}")),
        Err(what) => Err(format!("the table has {stated:?}, but: {what}; {cluster}")),
    }
}

/// Checks that the lab test exists, and that it knows the kind and the disruption.
fn check_lab_test_exists(kind: WorkKind, disruption: Disruption) -> Result<(), String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(LAB_FILE);
    let source = fs::read_to_string(path).map_err(|error| format!("{LAB_FILE}: {error}\n"))?;
    let needed = [
        format!("#[test]\nfn {LAB_TEST}("),
        format!("WorkKind::{kind:?}"),
        format!("Disruption::{disruption:?}"),
    ];
    match needed.iter().find(|text| !source.contains(*text)) {
        Some(text) => Err(format!("{LAB_FILE} lacks {text:?}\n")),
        None => Ok(()),
    }
}
