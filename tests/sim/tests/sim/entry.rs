//! The entry's address in fixed stories, and in seeds with random faults (invariants 296 to 298).
//!
//! All times are virtual, so they do not depend on the machine.

use jaco_sim::{Detail, ENTRY_SEEDS, EntryStory, EntryTally, play_entry_story, replay, run};

/// Plays a story with each of these numbers of nodes.
fn assert_story(story: EntryStory, sizes: &[usize], n_moves: u64, silence_ms_max: u64) {
    for (seed, &n_nodes) in (1..).zip(sizes) {
        let played = play_entry_story(story, n_nodes, seed);
        let tally = played.unwrap_or_else(|what| panic!("{story:?} with {n_nodes} nodes: {what}"));
        let is_right = tally.n_moves == n_moves && tally.longest_silence_ms <= silence_ms_max;
        assert!(is_right, "{story:?} with {n_nodes} nodes: {tally:?}");
    }
}

#[test]
fn the_address_never_stops_answering_when_the_voter_of_two_is_lost() {
    assert_story(EntryStory::MajorityLost, &[2, 2], 0, 0);
}

#[test]
fn the_address_never_stops_answering_when_a_majority_is_lost() {
    assert_story(EntryStory::MajorityLost, &[3, 5], 0, 0);
}

#[test]
fn the_address_never_stops_answering_while_all_daemons_restart_in_turn() {
    assert_story(EntryStory::RestartsInTurn, &[1, 2, 3, 5], 0, 0);
}

#[test]
fn the_loss_and_return_of_another_host_move_nothing() {
    assert_story(EntryStory::OtherHostLost, &[3, 5], 0, 0);
}

#[test]
fn the_address_follows_a_lost_holder_and_does_not_return() {
    assert_story(EntryStory::HolderLost, &[3, 3, 5], 1, 6_000);
    assert_story(EntryStory::HolderLost, &[2, 2], 1, 8_000);
    assert_story(EntryStory::LeadingHolderLost, &[3, 3, 5], 1, 8_000);
}

#[test]
fn of_two_nodes_the_entry_returns_to_the_one_that_does_not_vote() {
    assert_story(EntryStory::HolderLostLongAgo, &[2], 2, 8_000);
}

#[test]
fn a_drain_and_a_stop_hand_the_address_over() {
    assert_story(EntryStory::HolderDrained, &[2, 3], 1, 1_000);
    assert_story(EntryStory::HolderStopped, &[2, 3, 3], 1, 1_000);
}

#[test]
fn a_provider_that_refuses_all_commands_still_reaches_the_address() {
    assert_story(EntryStory::CommandsRefused, &[3], 2, 0);
}

/// The invariants say little unless the seeds get to the events that they are about.
#[test]
fn seeds_meet_double_holders_commands_and_foreign_records() {
    const SEEDS_MIN: usize = 12;
    const SEEDS_MAX: usize = 80;
    type Count = fn(&EntryTally) -> u64;
    let mut missed: Vec<(&str, Count)> = vec![
        ("two holders", |tally| tally.n_double_holders),
        ("35 s without a fault", |tally| tally.n_due),
        ("a command", |tally| tally.n_commands),
        ("a change of records", |tally| tally.n_record_changes),
        ("a foreign record", |tally| tally.n_foreign_reads),
    ];
    for (n_passed, seed) in ENTRY_SEEDS.skip(1).take(SEEDS_MAX).enumerate() {
        if missed.is_empty() && n_passed >= SEEDS_MIN {
            break;
        }
        let outcome = run(seed, None, Detail::Hash);
        assert!(outcome.failure.is_none(), "{}", replay(seed, None));
        missed.retain(|(_, count)| count(&outcome.entry) == 0);
    }
    let missed = Vec::from_iter(missed.iter().map(|(event, _)| event));
    assert!(missed.is_empty(), "no seed has met {missed:?}");
}
