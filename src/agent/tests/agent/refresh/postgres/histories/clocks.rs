//! Restores to a time that a user has read from a server whose clock differs from cluster time.

use super::{DATA, ROWS, Site, Version, now};
use crate::daemon::repository;
use jaco_model::catalog::{Catalog, SavedMount};
use jaco_model::entity::{Backup, Replay};
use jaco_model::{Fault, WallMs};
use jaco_wire::agent::{Answer, ExtractTask, IdShifts, MaintenanceLevel, Request, Task};

const SKEW_MS: u64 = 90_000;

impl Site {
    /// Makes a backup while the host's clock is ahead of cluster time.
    fn back_up_with_skew(&self) -> Backup {
        let skewed = |request: &Request| {
            matches!(request, Request::Now).then(|| Ok(Answer::Time(WallMs(now().0 - SKEW_MS))))
        };
        self.back_up_with(MaintenanceLevel::None, skewed).coverage.newest
    }

    fn try_extract(&self, backup: &Backup, replay: Option<Replay>) -> Result<(), Fault> {
        let saved = "volumes/data".to_owned();
        let task = ExtractTask {
            repository: repository(true),
            backup: backup.id.clone(),
            replay,
            mounts: vec![SavedMount { target: "/data".to_owned(), saved, only: String::new() }],
            directory: self.daemon.path("scratch"),
            id_shifts: IdShifts::default(),
        };
        self.daemon.run(Task::Extract(task)).map(drop)
    }
}

fn replay(catalog: &Catalog, wal_of: &Backup, until: WallMs) -> Option<Replay> {
    Some(catalog.replay_of(wal_of, until).expect("it has WAL"))
}

#[test]
fn a_backup_that_has_later_commits_is_cut_unless_it_is_the_full_one() {
    let mut site = Site::new(Version::Debian, "");
    let before_full = now();
    site.commit();
    let full = site.back_up_with_skew();
    site.commit();
    let time = WallMs(now().0 + 1);
    // The last segment of the backup does not show the commit.
    site.server.sql(&["DELETE FROM t", "SELECT pg_switch_wal()", "CHECKPOINT"]);
    let base = site.back_up_with_skew();
    site.server.sql(&["INSERT INTO t VALUES (9)"]);
    let last = site.back_up_with_skew();

    let catalog = site.catalog();
    let offset_ms = catalog.notes_of(&base).clock_offset_ms;
    assert!((SKEW_MS / 2..=SKEW_MS).contains(&offset_ms.unsigned_abs()) && offset_ms > 0);
    // Without the offset, as in a backup of 0.9.0, both seem to precede the time.
    assert!(base.time < time && last.time < time);
    for restored in [&base, &last] {
        site.restore(&restored.id, replay(&catalog, &last, time));
        assert_eq!(site.start_on(site.nodes.copy(DATA)).sql(&[ROWS]), "1 2 3");
    }
    let refusal = site.try_extract(&full, replay(&catalog, &last, before_full)).unwrap_err();
    assert!(refusal.message.contains("clock was ahead"), "{refusal:?}");
}

#[test]
fn a_prepared_transaction_is_there_from_its_prepare_to_its_rollback() {
    let site = Site::new(Version::Debian, "");
    // A lock on `t` would keep the check of its index waiting.
    site.server.sql(&["CREATE TABLE orders (id int)"]);
    site.back_up();
    site.server.sql(&["BEGIN", "INSERT INTO orders VALUES (2)", "PREPARE TRANSACTION 'order'"]);
    let prepared = WallMs(now().0 + 1);
    site.server.sql(&["SELECT pg_sleep(0.01)", "ROLLBACK PREPARED 'order'"]);
    let rolled_back = WallMs(now().0 + 1);
    // Neither a cache nor a log of the server ends the history.
    for name in ["autoprewarm.blocks", "pgroonga.log"] {
        std::fs::write(site.server.data.join(name), "new").unwrap();
    }
    site.server.sql(&["SELECT pg_sleep(0.01)", "INSERT INTO t VALUES (3)"]);
    assert_eq!(site.cause(), "");
    let open = "SELECT count(*) FROM pg_prepared_xacts";
    assert_eq!(site.restore_to(prepared).sql(&[open]), "1");
    assert_eq!(site.restore_to(rolled_back).sql(&[open, ROWS]), "0\n1");
}
