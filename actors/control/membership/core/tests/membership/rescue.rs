//! The order of lineages, and the conditions of a rescue.

use crate::view;
use jaco_membership_core::lineage::{continuation, is_superseded};
use jaco_membership_core::messages::{LineageReport, LogReport, Standing};
use jaco_membership_core::rescue::{Contact, Survey};
use jaco_model::entity::{
    Lineage, LogOutline, Object, ObjectKey, Recovery, RecoveryKind, Tombstone,
};
use jaco_model::spec::ObjectKind;
use jaco_model::{ContentId, ErrorCode, WallMs};
use jaco_state::State;
use jaco_views::{RecoverRequest, SurvivorView};
use proptest::prelude::*;
use std::sync::Arc;

/// Returns a rescue into `epoch` from a log that ended at `index`.
pub(crate) fn recovery(epoch: u64, index: u64) -> Recovery {
    let from = LogOutline { terms: vec![(1, index)], ..LogOutline::default() };
    let lineage = if epoch == 1 { Lineage::FIRST } else { Lineage { epoch, id: 100 - index } };
    Recovery { lineage, kind: RecoveryKind::Rescue, from, absent: [].into() }
}

pub(crate) fn report(node: &str, recoveries: Vec<Recovery>) -> LineageReport {
    let standing = Standing::Member;
    LineageReport {
        node: node.into(),
        standing,
        has_leader: true,
        recoveries,
        daemon: None,
        cluster_id: None,
    }
}

fn yields(own: &[Recovery], theirs: &[Recovery]) -> bool {
    let mut state = State::default();
    state
        .recoveries
        .extend(own.iter().map(|recovery| (recovery.lineage.epoch, Arc::new(recovery.clone()))));
    is_superseded(state.lineage(), &state, &report("b", theirs.to_vec()))
}

proptest! {
    #[test]
    fn exactly_one_of_two_lineages_yields(ends in [0..4_u64, 0..4], lengths in [0..3_u64, 0..3]) {
        let history = |side: usize| {
            Vec::from_iter((0..lengths[side]).map(|step| recovery(2 + step, ends[side])))
        };
let one = history(0);
let other = history(1);
        let count = usize::from(yields(&one, &other)) + usize::from(yields(&other, &one));
        prop_assert_eq!(count, usize::from(one != other));
    }
}

#[test]
fn the_better_log_wins_an_epoch_and_only_an_ancestor_is_continued() {
    let short = recovery(2, 5);
    let long = recovery(2, 9);
    assert!(yields(std::slice::from_ref(&short), std::slice::from_ref(&long)));
    let later = report("b", vec![long.clone(), recovery(3, 20)]);
    assert_eq!(continuation(Lineage::FIRST, &later), Some(&long));
    assert_eq!(continuation(long.lineage, &later), later.recoveries.last());
    assert_eq!(continuation(short.lineage, &later), None);
}

#[test]
fn a_restored_copy_never_reports_a_node_of_its_original_as_removed() {
    let mut view = view(9, &["a1", "-b2"], true, Some("a"));
    assert_eq!(view.standing_of(&"b".into()), Standing::Removed);
    let restored = Tombstone { restored: true, ..Tombstone::clone(&view.state.tombstones[&2]) };
    Arc::make_mut(&mut view.state).tombstones.insert(2, Arc::new(restored));
    assert_eq!(view.standing_of(&"b".into()), Standing::Unknown);
}

#[test]
fn a_rescue_needs_no_leader_and_the_best_log_or_force() {
    let log = |host: &str, last_term, last_index| {
        let log =
            SurvivorView { host: host.into(), epoch: 1, last_term, last_index, ..<_>::default() };
        LogReport { log, ..LogReport::default() }
    };
    let led = LogReport { has_leader: true, ..log("b", 1, 1) };
    let invalid = Err(ErrorCode::ValidationFailed);
    let conflict = Err(ErrorCode::Conflict);
    let state = view(9, &["a1", "b2"], true, None).state;
    for (other, plain, forced) in [
        (Contact::Absent, Ok(2), Ok(2)),
        (Contact::Survivor(log("b", 2, 9)), Ok(2), Ok(2)),
        (Contact::Survivor(log("b", 1, 30)), Ok(2), Ok(2)),
        (Contact::Survivor(log("b", 3, 5)), invalid, Ok(2)),
        (Contact::Survivor(led), conflict, conflict),
        (Contact::Undescribed { leads: false }, invalid, Ok(2)),
        (Contact::Undescribed { leads: true }, conflict, conflict),
        (Contact::Ahead { epoch: 4, has_leader: false }, invalid, Ok(5)),
        (Contact::Ahead { epoch: 4, has_leader: true }, conflict, conflict),
    ] {
        let others = [("b".into(), other)].into();
        let survey = Survey { state: &state, own: log("a", 2, 9), uncommitted: vec![], others };
        let confirm = |name: &str, force| {
            let request = RecoverRequest { confirm: Some(name.to_owned()), force };
            survey.confirm(&request, None).map_err(|fault| fault.code)
        };
        assert_eq!([confirm("", false), confirm("", true)], [plain, forced], "{survey:?}");
        assert!(confirm("another", true).is_err());
    }
}

#[test]
fn a_leader_behind_a_closed_peer_port_forbids_a_rescue() {
    let state = view(9, &["a1", "b2"], true, None).state;
    let mut contact = Contact::Absent;
    contact.add_report(Lineage::FIRST, &state, &report("b", Vec::new()));
    let own = LogReport::default();
    let others = [("b".into(), contact)].into();
    let survey = Survey { state: &state, own, uncommitted: Vec::new(), others };
    assert_eq!(survey.view().unwrap_err().code, ErrorCode::Conflict);
}

#[test]
fn content_that_a_survivor_cannot_read_is_not_listed_like_lost_content() {
    let mut state = view(9, &["a1", "b2"], true, None).state;
    for name in ["held", "lost", "unreadable"] {
        let object = secret(name);
        Arc::make_mut(&mut state).objects.insert(object.key.clone(), Arc::new(object));
    }
    let own = LogReport { content: [ContentId::new("held")].into(), ..LogReport::default() };
    let other = LogReport {
        log: SurvivorView { host: "b".into(), ..SurvivorView::default() },
        unreadable_content: ["held", "unreadable"].map(ContentId::new).into(),
        ..LogReport::default()
    };
    let others = [("b".into(), Contact::Survivor(other))].into();
    let survey = Survey { state: &state, own, uncommitted: Vec::new(), others };
    let wanted = ["secret lost", "secret unreadable (b cannot read its copy)"];
    assert_eq!(survey.view().unwrap().lost_content, wanted);
}

fn secret(name: &str) -> Object {
    Object {
        key: ObjectKey { kind: ObjectKind::Secret, name: name.to_owned(), deployment: None },
        version: 1,
        content: ContentId::new(name),
        labels: [].into(),
        created_at: WallMs(0),
        updated_at: WallMs(0),
        earlier: Default::default(),
    }
}
