//! Incidents: repeated and outdated changes, the limit, and a clock that is set back.

use crate::feature_level::raise_level;
use crate::fixture::{Harness, START};
use jaco_model::WallMs;
use jaco_model::command::{Command, IncidentChange};
use jaco_model::entity::IncidentPhase::{Beginning, End};
use jaco_model::entity::{Incident, IncidentCause};
use jaco_model::level;
use jaco_model::view::{Problem, ProblemKind};

fn harness() -> Harness {
    let mut harness = Harness::initialised();
    raise_level(&mut harness, level::NEWEST);
    harness
}

pub(crate) fn open(subject: &str) -> IncidentChange {
    let problem = Problem {
        kind: ProblemKind::NodeLost,
        subject: subject.to_owned(),
        deployment: None,
        summary: format!("{subject} is down"),
        hint: None,
        command: format!("jaco why {subject}"),
    };
    IncidentChange::Open { problem, since: WallMs(START), causes: vec![IncidentCause::Waiting] }
}

pub(crate) fn change(harness: &mut Harness, changes: &[IncidentChange]) -> Vec<Incident> {
    harness
        .run(Command::ChangeIncidents { changes: changes.to_vec() })
        .expect("the command is valid");
    harness.state.incidents.values().map(|incident| Incident::clone(incident)).collect()
}

#[test]
fn changes_out_of_turn_have_no_effect() {
    let mut harness = harness();
    let opened = change(&mut harness, &[open("a"), open("a")]);
    let id = || opened[0].id.clone();
    let record = |phase| IncidentChange::Record { id: id(), channel: "chat".into(), phase };
    let end = |text: &str| IncidentChange::End { id: id(), at: WallMs(0), summary: text.into() };
    let remove = IncidentChange::Remove { id: id() };
    assert_eq!(opened.len(), 1);
    assert_eq!(change(&mut harness, &[open("a"), record(End), remove.clone()]), opened);

    let ended = change(&mut harness, &[end("first"), end("second"), record(End)]);
    assert_eq!(ended[0].end, Some((WallMs(START), "first".to_owned())));
    assert_eq!(ended[0].due_on("chat"), Some(Beginning));
    assert_eq!(change(&mut harness, &[record(Beginning), record(End)])[0].due_on("chat"), None);

    let next = change(&mut harness, &[open("a"), remove]);
    assert!(next.len() == 1 && next[0].id != id());
}

#[test]
fn the_number_of_incidents_is_limited() {
    let all: Vec<_> = (0..=Incident::KEPT).map(|n| open(&n.to_string())).collect();
    assert_eq!(change(&mut harness(), &all).len(), Incident::KEPT);
}

#[test]
fn an_incident_follows_a_clock_that_is_set_back() {
    let (mut harness, to) = (harness(), WallMs(START - 1_000_000));
    change(&mut harness, &[open("a")]);
    harness.run(Command::SetClockBack { to }).unwrap();
    assert!(change(&mut harness, &[])[0].since <= to);
}
