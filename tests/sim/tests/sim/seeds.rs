//! Seeds that must pass: a fixed range, and those that once found a bug.

use jaco_model::entity::DataPhase;
use jaco_model::work::{Disruption, WorkKind};
use jaco_sim::{
    BACKUP_SEEDS, Detail, FollowStory, MOVE_SEEDS, Milestone, NETWORK_SEEDS, NetworkTally, Outcome,
    REKEY_SEEDS, RESCUE_SEEDS, RekeyTally, SCHEDULE_SEEDS, SITE_SEEDS, STANDBY_SEEDS, SYNC_SEEDS,
    SYNC_STORY_SEEDS, UNDO_SEEDS, UndoEvent, WORK_SEEDS, play_follow_story, replay, run, run_twice,
};
use std::fs;
use std::path::Path;
use std::slice::Chunks;

/// Seeds of one test; eight tests share the processors.
const SHARD: u64 = 8;

/// Runs single-threaded, because lab tests run at the same time.
fn run_shard(shard: u64) -> Vec<Outcome> {
    let first = 1 + shard * SHARD;
    passing(first..first + SHARD)
}

/// Runs seeds that must pass. The first must also replay; `cargo xtask sim --twice` replays all.
fn passing(seeds: impl IntoIterator<Item = u64>) -> Vec<Outcome> {
    let pass = |(index, seed)| {
        let outcome =
            if index == 0 { run_twice(seed, None) } else { run(seed, None, Detail::Hash) };
        assert!(outcome.failure.is_none(), "{}", replay(seed, None));
        outcome
    };
    seeds.into_iter().enumerate().map(pass).collect()
}

/// Runs shards of seeds until they have met each event, because any change of timing in the product
/// changes the events of a seed. Returns the events that are left.
fn missed_events<'a, Event>(
    shards: Chunks<'_, u64>,
    events: &'a [Event],
    has_met: impl Fn(&Outcome, &Event) -> bool,
) -> Vec<&'a Event> {
    let mut missed = Vec::from_iter(events);
    for shard in shards {
        let outcomes = passing(shard.iter().copied());
        missed.retain(|event| !outcomes.iter().any(|outcome| has_met(outcome, event)));
        if missed.is_empty() {
            break;
        }
    }
    missed
}

/// Invariant 220 is checked only if faults last long enough to raise alerts.
#[test]
fn seeds_1_to_8_pass_and_one_ends_an_incident() {
    assert!(run_shard(0).iter().any(|outcome| outcome.ended_incidents > 0));
}

#[test]
fn rekey_seeds_pass_and_meet_what_their_invariants_are_about() {
    let events: [fn(&RekeyTally) -> bool; 5] = [
        |tally| tally.rekeys > 1,
        |tally| tally.with_removal > 0,
        |tally| tally.revocations > 0,
        |tally| tally.refused_commands > 0,
        |tally| tally.mixed_messages > 0,
    ];
    let seeds = Vec::from_iter(REKEY_SEEDS.skip(1).take(24));
    let missed = missed_events(seeds.chunks(4), &events, |outcome, is_met| is_met(&outcome.rekeys));
    assert!(missed.is_empty(), "no seed has met {} of the events", missed.len());
}

/// The first three have a new address, a broken path and lost addresses.
#[test]
fn network_seeds_pass_with_a_long_outage_and_an_adopted_address() {
    let events: [fn(&NetworkTally) -> bool; 3] =
        [|tally| tally.n_due > 0, |tally| tally.n_adoptions > 0, |tally| tally.n_held > 0];
    let seeds = Vec::from_iter(NETWORK_SEEDS.skip(2).take(24));
    let missed =
        missed_events(seeds.chunks(3), &events, |outcome, is_met| is_met(&outcome.networks));
    assert!(missed.is_empty(), "no seed has met {} of the events", missed.len());
}

#[test]
fn seeds_9_to_16_pass() {
    run_shard(1);
}

#[test]
fn seeds_17_to_24_pass() {
    run_shard(2);
}

#[test]
fn seeds_25_to_32_pass() {
    run_shard(3);
}

#[test]
fn seeds_33_to_40_pass() {
    run_shard(4);
}

#[test]
fn seeds_41_to_48_pass() {
    run_shard(5);
}

#[test]
fn seeds_49_to_56_pass() {
    run_shard(6);
}

#[test]
fn seeds_57_to_64_pass() {
    run_shard(7);
}

#[test]
fn rescues_drop_no_command_without_listing_it() {
    let outcomes = passing((1..=12).map(|seed| RESCUE_SEEDS + seed));
    let with_conflict = outcomes.iter().filter(|outcome| outcome.listed > 0).count();
    assert!((1..outcomes.len()).contains(&with_conflict), "{with_conflict}");
}

#[test]
fn each_time_of_a_schedule_has_one_record_and_at_most_one_start() {
    passing((1..=8).map(|seed| SCHEDULE_SEEDS + seed));
}

/// Checks that backups and restores end, and that nothing runs on replaced data.
fn run_backup_shard(shard: u64) -> Vec<Outcome> {
    let first = BACKUP_SEEDS.start + 1 + shard * SHARD;
    let outcomes = passing(first..first + SHARD);
    assert!(outcomes.iter().any(|outcome| outcome.backups > 0 && outcome.restores > 0));
    outcomes
}

#[test]
fn backup_seeds_1_to_8_pass() {
    let outcomes = run_backup_shard(0);
    assert!(outcomes.iter().any(|outcome| outcome.promotions > 0));
    assert!(outcomes.iter().any(|outcome| outcome.upgrades > 0));
}

#[test]
fn backup_seeds_9_to_16_pass() {
    run_backup_shard(1);
}

/// Invariants 290 to 294 say little unless their commands meet work.
#[test]
fn drains_stops_and_deletions_meet_runs_and_backups() {
    let mut meetings = Vec::new();
    for disruption in [Disruption::Drain, Disruption::Stop, Disruption::Delete] {
        for kind in [WorkKind::ScheduledRun, WorkKind::ReplicaCommand, WorkKind::Backup] {
            meetings.push((disruption, kind));
        }
    }
    let seeds = Vec::from_iter(WORK_SEEDS.skip(1).take(24));
    let missed =
        missed_events(seeds.chunks(6), &meetings, |outcome, meeting| outcome.met.contains(meeting));
    assert!(missed.is_empty(), "no seed has met {missed:?}");
}

/// Invariants 250 and 254 say little unless moves succeed, fail, and meet faults in each phase.
#[test]
fn moves_meet_a_fault_in_each_phase_and_lose_no_write() {
    use DataPhase::{Filling, Finishing, Stopping, Switched, Waiting};
    let outcomes = passing((1..=10).map(|seed| MOVE_SEEDS.start + seed));
    let tallies = Vec::from_iter(outcomes.iter().map(|outcome| &outcome.moves));
    assert!(tallies.iter().all(|tally| tally.n_writes > 0));
    assert!(tallies.iter().map(|tally| tally.succeeded.len()).sum::<usize>() > 2 * tallies.len());
    assert!(tallies.iter().any(|tally| !tally.failed.is_empty()));
    for phase in [Waiting, Filling, Stopping, Finishing, Switched] {
        let has_met = tallies.iter().any(|tally| tally.faulted_phases.contains(&phase));
        assert!(has_met, "no fault has met a move that was {}", phase.as_str());
    }
}

/// Invariants 251 to 258 say little unless the seeds get to the events that they are about.
#[test]
fn standbys_meet_each_loss_and_keep_their_promises() {
    // These come first, because they meet the rare milestones. An outdated entry only costs time.
    const RARE: [u64; 4] = [19, 37, 47, 70];
    const SEEDS_MAX: u64 = 96;
    let numbers = RARE.into_iter().chain((1..=SEEDS_MAX).filter(|number| !RARE.contains(number)));
    let seeds = Vec::from_iter(numbers.map(|number| STANDBY_SEEDS.start + number));
    let shards = seeds.chunks(SHARD as usize);
    let missed = missed_events(shards, &Milestone::OF_STANDBYS, |outcome, milestone| {
        outcome.milestones.contains_key(milestone)
    });
    assert!(missed.is_empty(), "no seed has reached {missed:?}");
}

#[test]
fn a_site_is_regrouped_and_leaves_a_drained_node() {
    assert_eq!(passing(SITE_SEEDS.take(2)).len(), 2);
}

/// Invariants 324 to 327 need their events too. The first six seeds have one story each.
#[test]
fn a_site_meets_each_bad_day_and_stays_at_one_instant() {
    let seeds = Vec::from_iter(SITE_SEEDS.take(96));
    let missed = missed_events(seeds.chunks(2), &Milestone::OF_SITES, |outcome, milestone| {
        outcome.milestones.contains_key(milestone)
    });
    assert!(missed.is_empty(), "no seed has reached {missed:?}");
}

#[test]
fn a_database_in_sync_loses_no_commit_with_either_host() {
    let outcomes = passing(SYNC_STORY_SEEDS.take(4));
    assert!(outcomes[0].milestones.contains_key(&Milestone::SyncPromotion));
}

/// The seeds after those of the stories add random faults.
#[test]
fn a_database_in_sync_meets_each_bad_day() {
    let outcomes = passing(SYNC_SEEDS.start..SYNC_STORY_SEEDS.end + SHARD);
    for milestone in Milestone::OF_SYNC {
        let is_reached = outcomes.iter().any(|outcome| outcome.milestones.contains_key(&milestone));
        assert!(is_reached, "no seed has reached {milestone:?}");
    }
}

/// Invariants 373 to 377 need their events too. The first seed waits for a first local backup.
#[test]
fn undos_meet_slow_backups_automatic_rollbacks_and_interruptions() {
    let seeds = Vec::from_iter(UNDO_SEEDS.take(64));
    let missed = missed_events(seeds.chunks(SHARD as usize), &UndoEvent::ALL, |outcome, event| {
        outcome.undos.contains(event)
    });
    assert!(missed.is_empty(), "no seed has met {missed:?}");
}

#[test]
fn seeds_that_found_something_pass() {
    let seeds = kept_seeds().into_iter().map(|kept| kept.seed);
    assert!(!passing(seeds).is_empty(), "no seed is kept");
}

#[test]
fn each_kept_seed_of_a_product_bug_names_its_script() {
    for KeptSeed { seed, script, bug } in kept_seeds() {
        if script.is_empty() {
            assert!(
                bug.starts_with("simulator bug:"),
                "regressions.txt: seed {seed} names no script; write one that fails without the fix"
            );
        } else {
            assert!(
                script_exists(script),
                "regressions.txt: seed {seed} names {script}, which is no golden script or test"
            );
        }
    }
}

/// A line of `regressions.txt`: `<seed> [<script>] # <bug>`.
struct KeptSeed {
    seed: u64,
    /// Empty if the line names none.
    script: &'static str,
    bug: &'static str,
}

fn kept_seeds() -> Vec<KeptSeed> {
    let mut kept = Vec::new();
    for line in include_str!("../../regressions.txt").lines() {
        let (entry, bug) = line.split_once('#').unwrap_or((line, ""));
        let entry = entry.trim();
        if entry.is_empty() {
            continue;
        }
        let (seed, script) = entry.split_once(' ').unwrap_or((entry, ""));
        let seed = seed.parse().expect("each line of regressions.txt starts with a seed");
        kept.push(KeptSeed { seed, script: script.trim(), bug: bug.trim() });
    }
    kept
}

/// Returns true if `script` is the path of a golden script, or `<path>::<name>` of a test.
fn script_exists(script: &str) -> bool {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let contains = |path: &str, text: &str| {
        fs::read_to_string(root.join(path)).is_ok_and(|content| content.contains(text))
    };
    match script.split_once("::") {
        Some((path, name)) => ["", "    "]
            .iter()
            .any(|indent| contains(path, &format!("#[test]\n{indent}fn {name}("))),
        None => script.contains("/testdata/") && contains(script, "\n----\n"),
    }
}

#[test]
fn a_followed_commit_makes_one_revision_wherever_its_leader_is_killed() {
    use FollowStory::{KilledAfterEntry, KilledAtEntry, KilledBeforeEntry, KilledInFetch};
    for story in [KilledInFetch, KilledBeforeEntry, KilledAtEntry, KilledAfterEntry] {
        assert_eq!(play_follow_story(story, 1), Ok(vec![1]), "{story:?}");
    }
}

#[test]
fn a_leader_that_wakes_applies_no_older_followed_commit() {
    assert_eq!(play_follow_story(FollowStory::Frozen, 1), Ok(vec![2]));
}

#[test]
fn a_follow_keeps_its_order_among_people_and_failures() {
    for seed in 1..=2 {
        let commits = play_follow_story(FollowStory::Chaos, seed);
        assert!(commits.as_ref().is_ok_and(|commits| commits.len() > 1), "{seed}: {commits:?}");
    }
}
