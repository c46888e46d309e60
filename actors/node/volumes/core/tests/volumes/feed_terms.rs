//! Tests of the applies that end a stream to a standby.

use crate::samples::group;
use jaco_fixtures as fixtures;
use jaco_model::entity::{GroupKey, Standby, StandbyPhase, StandbyPlace};
use jaco_model::spec::{Capture, Failover, ServiceSpec, StandbySpec};
use jaco_model::{Millis, WallMs, level};
use jaco_state::State;
use jaco_volumes_core::{FeedTerms, cut_wal_within};
use std::sync::Arc;

const ID: u64 = 7;
const MANUAL: StandbySpec = StandbySpec::new(Failover::Manual);

fn terms_after(change: fn(&mut ServiceSpec, &mut ServiceSpec)) -> FeedTerms {
    FeedTerms::of(&state_after(change), ID).expect("the group wants a standby")
}

/// Returns a state in which `db` has a whole standby, after this change of `db` and `web`.
pub(crate) fn state_after(change: fn(&mut ServiceSpec, &mut ServiceSpec)) -> State {
    let mut web = fixtures::service("web", &[]);
    let mut database = fixtures::service("db", &[]);
    database.container.mounts.push(fixtures::data::mount("data"));
    database.standby = Some(MANUAL);
    change(&mut database, &mut web);
    let mut shop = fixtures::deployment("shop", &[database, web]);
    shop.volumes.insert("data".to_owned(), fixtures::data::volume("shop", "data"));
    let commands =
        [fixtures::init("c-1", fixtures::node("old", "old", 1), None), fixtures::apply(shop)];
    let mut state = State::default();
    for (index, command) in (1..).zip(commands) {
        let envelope = fixtures::envelope(u128::from(index), fixtures::START, "local", command);
        jaco_state::apply(&mut state, index, &envelope).result.expect("the commands are valid");
        Arc::make_mut(state.cluster.as_mut().expect("it exists")).feature_level = level::FLOOR;
    }
    let place = StandbyPlace {
        id: ID,
        node: "me".into(),
        source: "old".into(),
        copies: Vec::new(),
        phase: StandbyPhase::Current,
        changed_at: WallMs(0),
        awaits_ready: false,
        unclean_boot: None,
        kept: Vec::new(),
    };
    let standby = Standby { place: Some(place), ..Standby::absent(group("db"), WallMs(0)) };
    state.standbys.insert(group("db"), Arc::new(standby));
    state
}

#[test]
fn only_the_data_and_the_keys_of_the_group_end_its_stream() {
    let before = terms_after(|_, _| {});
    assert_eq!(before, terms_after(|_, web| web.container.stop_grace_period = Millis::secs(77)));
    assert_eq!(before, terms_after(|db, _| db.container.stop_grace_period = Millis::secs(77)));

    assert_ne!(before, terms_after(|db, _| db.container.mounts[0].target = "/new".to_owned()));
    assert_ne!(before, terms_after(|db, _| db.capture = Some(Capture::Live)));
    assert_ne!(
        before,
        terms_after(|db, _| db.standby = Some(StandbySpec { log: false, ..MANUAL }))
    );
    assert_ne!(
        before,
        terms_after(|db, web| web.container.mounts.clone_from(&db.container.mounts))
    );
}

#[test]
fn only_the_wal_of_a_project_is_cut() {
    let project = GroupKey::of_project("shop".into());
    assert_eq!(cut_wal_within(&project, &MANUAL), Some(StandbySpec::MAX_AGE));
    assert_eq!(cut_wal_within(&group("db"), &MANUAL), None);
}
