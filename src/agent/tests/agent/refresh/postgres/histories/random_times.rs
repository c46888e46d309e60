//! Restores to random times, in histories with a restart and an earlier restore.
//!
//! `TIMES` sets the number of random times in each version. The server's own record of its commits,
//! `track_commit_timestamp`, says which rows a time must have.

use super::{DATA, ROWS, Server, Site, Version, run};
use jaco_kit_core::hash::splitmix64;
use jaco_model::WallMs;
use std::fs;

/// Each of these comes between two commits at some time.
const DISTURBANCES: [&[&str]; 8] = [
    &["SELECT pg_switch_wal()"],
    &["CHECKPOINT"],
    &["VACUUM FULL t"],
    &["CREATE TABLE big AS SELECT generate_series(1, 30000)", "TRUNCATE big", "DROP TABLE big"],
    &[
        "SELECT pg_logical_emit_message(true, 'test', repeat('a record of several segments', 90000))",
    ],
    &["BEGIN", "INSERT INTO t VALUES (-1)", "ROLLBACK"],
    &[
        "BEGIN",
        "UPDATE t SET id = id WHERE id = 1",
        "PREPARE TRANSACTION 'p'",
        "COMMIT PREPARED 'p'",
    ],
    &["UPDATE t SET id = id"],
];

fn below(seed: &mut u64, limit: u64) -> u64 {
    splitmix64(seed) % limit
}

impl Site {
    /// Makes the backups of one history under load, and returns the times that they cover.
    fn play_history(&mut self, seed: &mut u64) -> std::ops::Range<u64> {
        let first = self.back_up().coverage;
        assert!(first.full_backup_cause.is_some());
        let mut last = first.until;
        let mut disturbances = DISTURBANCES.iter().cycle().skip(below(seed, 8) as usize);
        for _ in 0..3 {
            for statements in disturbances.by_ref().take(3) {
                self.commit();
                self.server.sql(statements);
                self.commit();
            }
            let attempt = self.back_up();
            assert_eq!((&attempt.coverage.full_backup_cause, attempt.pauses.len()), (&None, 0));
            last = attempt.coverage.until;
        }
        first.until.0..last.0
    }

    /// Returns the milliseconds within `covered` in which a row was committed.
    fn commit_times(&self, covered: &std::ops::Range<u64>) -> Vec<u64> {
        let mut times = Vec::from_iter(self.commits.iter().map(|(_, micros)| micros / 1_000));
        times.retain(|time| covered.contains(time) && covered.contains(&(time + 1)));
        times
    }

    /// Restores times just before or just after random commits.
    fn check_times(&self, covered: &std::ops::Range<u64>, n_times: usize, seed: &mut u64) {
        let times = self.commit_times(covered);
        for _ in 0..n_times {
            let time = WallMs(times[below(seed, times.len() as u64) as usize] + below(seed, 2));
            assert_eq!(self.restore_to(time).sql(&[ROWS]), self.rows_at(time), "{time:?}");
        }
    }

    /// Makes the data of an earlier time that in use, as a restore does.
    fn go_back_to(&mut self, time: WallMs) {
        drop(self.restore_to(time));
        let version = self.server.version;
        run(version
            .command("pg_ctl")
            .args(["stop", "-m", "immediate", "-D"])
            .arg(&self.server.data));
        fs::remove_dir_all(self.nodes.source(DATA)).expect("it exists");
        fs::rename(self.nodes.copy(DATA), self.nodes.source(DATA)).expect("the path is free");
        // Dropping the old value would stop the new server, which has the same directory.
        std::mem::forget(Server::start_of(version, self.nodes.source(DATA)));
        self.commits.retain(|(_, micros)| *micros <= time.0 * 1_000);
    }
}

fn each_time_has_exactly_its_commits(version: Version) {
    let n_times = std::env::var("TIMES").map_or(6, |text| text.parse().expect("it is a number"));
    let n_each = usize::div_ceil(n_times, 3);
    let seed = &mut (n_times as u64);
    let mut site = Site::new(version, "");
    let first = site.play_history(seed);
    site.server.restart();
    let after_restart = site.play_history(seed);
    site.check_times(&first, n_each, seed);

    let abandoned = site.commits.clone();
    // Any other time could lie within a disturbance, whose table or prepared transaction would then
    // be in the way of the next history.
    let times = site.commit_times(&first);
    site.go_back_to(WallMs(times[times.len() / 2]));
    let after_restore = site.play_history(seed);
    site.check_times(&after_restore, n_each, seed);
    // A wrong time can be corrected, because the history after it stays.
    site.commits = abandoned;
    site.check_times(&after_restart, n_each, seed);
}

#[test]
fn each_time_has_exactly_its_commits_on_15() {
    each_time_has_exactly_its_commits(Version::Debian);
}

#[test]
fn each_time_has_exactly_its_commits_on_13() {
    each_time_has_exactly_its_commits(Version::Conda(13));
}

#[test]
fn each_time_has_exactly_its_commits_on_18() {
    each_time_has_exactly_its_commits(Version::Conda(18));
}
