//! The parts of a stored error that each feature level has in the state hash.

use crate::feature_level::raise_level;
use crate::hashing::{harness_with_errors, hash_after, with_errors};
use crate::sentences::with_descriptions;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;

#[test]
fn from_level_6_only_the_code_of_an_error_is_hashed() {
    let reword = (r#""message":""#, r#""message":"alas, "#);
    for level in [1, 5, 6] {
        let state = with_errors(level);
        assert_eq!(State::from_sections(&state.to_sections()).unwrap().hash(), state.hash());
        // Revisions record their failure from level 5.
        let revisions = (level > 1).then_some("revisions");
        for section in
            ["replicas", "instances", "rollouts", "requests"].into_iter().chain(revisions)
        {
            let is_same = hash_after(&state, section, reword) == state.hash();
            assert_eq!(is_same, level == 6, "{section} at level {level}");
        }
        let add_hint = (r#""details":{"#, r#""details":{"advice":"try again","#);
        assert_eq!(hash_after(&state, "requests", add_hint) == state.hash(), level == 6);
        let recode = (r#""code":"internal""#, r#""code":"conflict""#);
        assert_ne!(hash_after(&state, "instances", recode), state.hash(), "level {level}");
    }
}

#[test]
fn level_9_hashes_the_summary_of_a_revision_and_the_whole_outage_of_a_follow() {
    let state = with_descriptions(9);
    for (section, words) in [
        ("revisions", "add new; change settings of web; remove old"),
        ("revisions", "restore revision 1"),
        ("follows", "not updated, because the backup of shop/web has failed"),
    ] {
        assert_ne!(hash_after(&state, section, (words, "alas")), state.hash(), "{words}");
    }
}

/// Returns the hash at `level` of a state whose instance has failed with `fault` at level 7.
fn hash_with_fault(level: u32, fault: Fault) -> [u8; 32] {
    let mut harness = harness_with_errors(7);
    let mut sections = harness.state.to_sections();
    let stored = r#"{"code":"internal","message":"it crashed"}"#;
    let changed = serde_json::to_string(&fault).expect("a fault is JSON");
    for section in &mut sections {
        let text = String::from_utf8_lossy(&section.bytes);
        section.bytes = text.replace(stored, &changed).into_bytes();
    }
    harness.state = State::from_sections(&sections).expect("the snapshot is valid");
    if level > 7 {
        raise_level(&mut harness, level);
    }
    let restored = State::from_sections(&harness.state.to_sections());
    assert_eq!(restored.expect("the snapshot is valid").hash(), harness.state.hash());
    harness.state.hash()
}

#[test]
fn from_level_8_the_details_by_which_the_state_decides_are_hashed() {
    let fault = |message: &str| Fault::new(ErrorCode::VolumeWaiting, message);
    for level in [7, 8, 10] {
        let hash = hash_with_fault(level, fault("gone").with_missing_volume("a"));
        let other_volume = fault("gone").with_missing_volume("b");
        assert_eq!(hash_with_fault(level, other_volume) == hash, level == 7);
        let reworded = fault("lost").with_missing_volume("a").with_host("n1").with("hint", "wait");
        assert_eq!(hash_with_fault(level, reworded), hash);
    }
}
