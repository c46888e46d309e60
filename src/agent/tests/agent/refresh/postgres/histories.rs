//! Frequent backups that continue a real PostgreSQL by its WAL, and restores to a time between them.

mod clocks;
mod kills;
mod random_times;

use super::base_backups::Session;
use super::{DATA, Nodes, Server, Version, delay, open_to_all, run};
use crate::daemon::{PASSWORD, TestDaemon, repository};
use crate::trees::{backup_task, part};
use jaco_kit::Clock;
use jaco_lab::{Program, until_true};
use jaco_model::catalog::Catalog;
use jaco_model::entity::{Coverage, Replay};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{
    Answer, BackUpTask, FrequentOptions, IdShifts, MaintenanceLevel, Outcome, OverwriteTask,
    OverwrittenPlace, Request, RestoreTask, RestoredPlace, StoreRequest, Task,
};
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;

/// The collector takes the server's messages out of `server.log`, which no WAL covers.
const SETTINGS: &str = "logging_collector=on\ntrack_commit_timestamp=on\nshared_buffers=4MB\n\
                        max_prepared_transactions=2\nwal_keep_size=32MB";

const ROWS: &str = "SELECT coalesce(string_agg(id::text, ' ' ORDER BY id), '') FROM t";

/// A server in the volume `data`, uploads in the volume `empty`, and their repository.
struct Site {
    server: Server,
    nodes: Nodes,
    daemon: TestDaemon,
    /// The rows of `t`, each with the microsecond of its commit.
    commits: Vec<(u32, u64)>,
    wal_bytes_allowed: u64,
}

/// All that the daemon has seen of one frequent backup.
#[derive(Debug)]
struct Attempt {
    coverage: Coverage,
    /// For each pause, the server or the uploads.
    pauses: Vec<&'static str>,
    has_uploaded: bool,
}

fn now() -> WallMs {
    WallMs(Clock::new().wall().0)
}

impl Site {
    fn new(version: Version, settings: &str) -> Site {
        let root = TempDir::new_in("/var/tmp").expect("a directory");
        let nodes = Nodes { root, id_shifts: IdShifts::default() };
        for directory in [".", "old", "new", "old/data", "old/empty", "cache", "archive"] {
            open_to_all(&nodes.path(directory));
        }
        let settings = settings.replace("ARCHIVE", &nodes.path("archive").to_string_lossy());
        let server =
            Server::create_of(version, nodes.source(DATA), &format!("{SETTINGS}\n{settings}"));
        server.sql(&["CREATE TABLE t (id int PRIMARY KEY)"]);
        let mut site = Site {
            server,
            nodes,
            daemon: TestDaemon::new(),
            commits: Vec::new(),
            wal_bytes_allowed: 1 << 30,
        };
        site.commit();
        delay();
        site
    }

    fn commit(&mut self) {
        let id = self.commits.last().map_or(1, |(id, _)| id + 1);
        let time = "(extract(epoch FROM pg_xact_commit_timestamp(xmin)) * 1000000)::bigint";
        let insert = format!("INSERT INTO t VALUES ({id})");
        let micros = self.server.sql(&[&insert, &format!("SELECT {time} FROM t WHERE id = {id}")]);
        self.commits.push((id, micros.parse().expect("it is a number")));
    }

    fn rows_at(&self, time: WallMs) -> String {
        let committed = self.commits.iter().filter(|(_, micros)| *micros <= time.0 * 1_000);
        Vec::from_iter(committed.map(|(id, _)| id.to_string())).join(" ")
    }

    fn back_up(&self) -> Attempt {
        self.back_up_with(MaintenanceLevel::None, |_| None)
    }

    fn back_up_with(
        &self,
        maintenance: MaintenanceLevel,
        hook: impl FnMut(&Request) -> Option<Result<Answer, Fault>> + Send,
    ) -> Attempt {
        self.try_back_up(maintenance, hook).expect("the backup succeeds")
    }

    fn try_back_up(
        &self,
        maintenance: MaintenanceLevel,
        mut hook: impl FnMut(&Request) -> Option<Result<Answer, Fault>> + Send,
    ) -> Result<Attempt, Fault> {
        let task = backup_task(&self.daemon, &["data", "empty"]);
        let task = BackUpTask {
            places: self.nodes.sent_places(),
            now: now(),
            exclude: vec!["*.dump".to_owned()],
            ..task
        };
        let options = FrequentOptions {
            cache: self.nodes.path("cache"),
            maintenance,
            wal_bytes_allowed: self.wal_bytes_allowed,
        };
        let mut coverage = None;
        let mut pauses = Vec::new();
        let mut has_uploaded = false;
        let result = self.daemon.run_with(Task::BackUpFrequently(task, options), |request, _| {
            if let Some(answer) = hook(request) {
                return Some(answer.map(|answer| (answer, Vec::new())));
            }
            match request {
                Request::ControlData(query) => {
                    let mut program = self.server.version.command("pg_controldata");
                    let output = run(program.arg("-D").arg(&query.directory));
                    return Some(Ok((Answer::Done, output.into_bytes())));
                }
                Request::Now => return Some(Ok((Answer::Time(now()), Vec::new()))),
                Request::PauseForFiles(changed) if !changed.contains(&part("data")) => {
                    pauses.push("uploads");
                }
                Request::Pause | Request::PauseForFiles(_) => {
                    self.server.signal(Signal::STOP);
                    pauses.push("server");
                }
                Request::Resume => self.server.signal(Signal::CONT),
                Request::Covered(covered) => coverage = Some((**covered).clone()),
                Request::Store(StoreRequest::Write { .. }) => has_uploaded = true,
                _ => {}
            }
            None
        });
        match coverage {
            Some(coverage) => Ok(Attempt { coverage, pauses, has_uploaded }),
            None => Err(result.expect_err("a success has a coverage")),
        }
    }

    /// Returns the cause of a backup's being a full one, or nothing.
    fn cause(&self) -> String {
        self.back_up().coverage.full_backup_cause.unwrap_or_default()
    }

    fn catalog(&self) -> Catalog {
        match self.daemon.run(Task::List(repository(true))) {
            Ok(Outcome::Listed(catalog)) => catalog,
            other => panic!("{other:?}"),
        }
    }

    fn restic(&self, arguments: &[&str]) {
        let mut restic = Program::fetch("restic", "restic").expect("Debian has it").command();
        restic.env("RESTIC_PASSWORD", PASSWORD).args(["--no-cache", "--repo"]);
        run(restic.arg(self.daemon.repository()).args(arguments));
    }

    fn restore(&self, backup: &str, replay: Option<Replay>) {
        let places = ["data", "empty"].map(|key| {
            let directory = self.nodes.path("new").join(key);
            let _ = fs::remove_dir_all(&directory);
            RestoredPlace { saved: part(key), directory, pgdata: None }
        });
        let task = RestoreTask {
            repository: repository(true),
            backup: backup.to_owned(),
            replay,
            marks: Vec::new(),
            places: places.into(),
            id_shifts: IdShifts::default(),
        };
        self.daemon.run(Task::Restore(task)).expect("the restore succeeds");
    }

    fn restore_to(&self, time: WallMs) -> Server {
        let catalog = self.catalog();
        let (backup, replay) = catalog.replay_to(time, |_| true).expect("a history has the time");
        self.restore(&backup.id, Some(replay));
        self.start_on(self.nodes.copy(DATA))
    }

    /// Starts a server on restored files, and checks its tables and indexes.
    fn start_on(&self, data: PathBuf) -> Server {
        // Unlike in a container, the process that these files name is in sight.
        for lock in ["postmaster.pid", ".s.PGSQL.5432.lock"] {
            let _ = fs::remove_file(data.join(lock));
        }
        let server = Server::start_of(self.server.version, data);
        // `pg_ctl` does not wait for the end of an archive recovery.
        let mut is_ready = server.version.command("pg_isready");
        is_ready.args(["-q", "-h"]).arg(&server.data);
        until_true("the recovery", Duration::from_secs(120), || Ok(is_ready.status()?.success()))
            .expect("it ends");
        // 13 has the extension, but not yet the program `pg_amcheck`.
        server.sql(&[
            "CREATE EXTENSION IF NOT EXISTS amcheck",
            "SELECT bt_index_parent_check('t_pkey', true)",
        ]);
        if server.version != Version::Conda(13) {
            let mut check = server.version.command("pg_amcheck");
            run(check
                .args(["--heapallindexed", "-U", "test", "-d", "postgres", "-h"])
                .arg(&server.data));
        }
        server
    }
}

#[test]
fn a_continued_backup_spares_the_server_and_needs_only_restic_after_its_base_is_pruned() {
    let mut site = Site::new(Version::Debian, "");
    let full = site.back_up();
    assert_eq!(full.pauses, ["server"]);
    site.commit();
    fs::write(site.nodes.path("old/empty/upload"), "tea").unwrap();
    let committed = site.rows_at(WallMs(now().0 + 1));
    // The server runs, so it has commits after the instant of the uploads.
    let continued = site.back_up_with(MaintenanceLevel::None, |request| {
        if matches!(request, Request::Resume) {
            site.server.sql(&["INSERT INTO t VALUES (99)"]);
        }
        None
    });
    assert_eq!((continued.pauses, continued.coverage.full_backup_cause), (vec!["uploads"], None));

    site.restic(&["forget", "--prune", &full.coverage.newest.id]);
    site.restic(&["check", "--read-data"]);
    let restored = site.nodes.path("new");
    site.restic(&["restore", "latest", "--target", restored.to_str().unwrap()]);
    assert_eq!(site.start_on(restored.join("volumes/data").join(DATA)).sql(&[ROWS]), committed);
    assert_eq!(fs::read_to_string(restored.join("volumes/empty/upload")).unwrap(), "tea");
}

#[test]
fn an_idle_server_is_neither_paused_nor_uploaded() {
    let site = Site::new(Version::Debian, "");
    site.back_up();
    // Only its own records, which the server writes up to 15 s after a commit, can be new.
    site.server.signal(Signal::STOP);
    let last = site.back_up().coverage.newest;
    let idle = site.back_up();
    site.server.signal(Signal::CONT);
    assert_eq!((idle.coverage.newest, idle.has_uploaded), (last, false));
    assert!(idle.pauses.is_empty());
}

#[test]
fn whatever_breaks_the_wal_causes_one_full_backup() {
    let mut site = Site::new(Version::Debian, "wal_keep_size=0\nmax_wal_size=2MB");
    let causes_one = |site: &mut Site, cause: &str| {
        site.commit();
        let attempt = site.back_up_with(MaintenanceLevel::Thin, |_| None);
        assert!(
            attempt.coverage.full_backup_cause.as_deref().unwrap().contains(cause),
            "{attempt:?}"
        );
        site.commit();
        assert_eq!(site.cause(), "");
    };
    causes_one(&mut site, "the first");
    site.server.sql(&["ALTER SYSTEM SET work_mem = '7MB'"]);
    causes_one(&mut site, "does not cover");
    site.server.sql(&["SELECT pg_create_physical_replication_slot('replica')"]);
    causes_one(&mut site, "does not cover");
    fs::write(site.server.data.join("excluded.dump"), "rows").unwrap();
    assert_eq!(site.cause(), "");
    for _ in 0..8 {
        site.server.sql(&["UPDATE t SET id = id", "SELECT pg_switch_wal()", "CHECKPOINT"]);
    }
    causes_one(&mut site, "reused");

    let packs = crate::backup::below(&site.daemon.repository().join("data"));
    let largest = packs.iter().max_by_key(|pack| pack.metadata().unwrap().len());
    fs::remove_file(largest.unwrap()).unwrap();
    causes_one(&mut site, "damaged");
    site.restore(&site.back_up().coverage.newest.id, None);
    let restored = site.start_on(site.nodes.copy(DATA));
    assert_eq!(restored.sql(&[ROWS, "SHOW work_mem"]), format!("{}\n7MB", site.rows_at(now())));

    site.server.sql(&[
        "SELECT pg_drop_replication_slot('replica')",
        "ALTER SYSTEM SET wal_level = minimal",
        "ALTER SYSTEM SET max_wal_senders = 0",
    ]);
    site.server.restart();
    assert!(site.cause().contains("`wal_level`"));
}

#[test]
fn a_full_backup_keeps_the_wal_of_its_upload_and_needs_no_pause_that_fits() {
    let mut site = Site::new(Version::Debian, "");
    let mut session = Session::open(&site.server);
    let full = site.back_up_with(MaintenanceLevel::None, |request| match request {
        Request::Pause => Some(Err(Fault::new(ErrorCode::PauseTooLong, "it would take long"))),
        Request::BeginBaseBackupOfServer => session.answer(&Request::BeginBaseBackup).map(Ok),
        Request::Captured => {
            site.server.sql(&["DELETE FROM t WHERE id > 1", "SELECT pg_switch_wal()"]);
            None
        }
        _ => session.answer(request).map(Ok),
    });
    drop(session);
    assert!(full.pauses.is_empty());
    site.restore(&full.coverage.newest.id, None);
    assert_eq!(site.start_on(site.nodes.copy(DATA)).sql(&[ROWS]), "1");

    site.commit();
    let time = WallMs(now().0 + 1);
    site.commit();
    assert_eq!(site.cause(), "");
    assert_eq!(site.restore_to(time).sql(&[ROWS]), "1 2");
}

#[test]
fn an_overwrite_saves_a_dropped_database_and_leaves_the_timeline_of_the_archive() {
    let archiving = "archive_mode=on\narchive_command='test ! -f ARCHIVE/%f && cp %p ARCHIVE/%f'";
    let mut site = Site::new(Version::Debian, archiving);
    site.server.sql(&["CREATE DATABASE shop"]);
    site.back_up();
    site.commit();
    let time = WallMs(now().0 + 1);
    site.server.sql(&["DROP DATABASE shop", "SELECT pg_switch_wal()"]);
    site.commit();
    let newest = site.back_up().coverage.newest;
    site.restore(&newest.id, None);

    let catalog = site.catalog();
    let (backup, replay) = catalog.replay_to(time, |_| true).unwrap();
    // An earlier restore has begun the timeline 2.
    let replay = Replay { last_timeline: 2, ..replay };
    // A restore has a task for its new copies, and another for the directories that it overwrites.
    for (key, is_trial) in [("data", true), ("empty", true), ("empty", false), ("data", false)] {
        let place = OverwrittenPlace {
            saved: part(key),
            directory: site.nodes.path("new").join(key),
            target: part(key).target,
            subpath: PathBuf::new(),
            exclude: Vec::new(),
            foreign: Vec::new(),
            pgdata: None,
            marker: None,
        };
        let task = OverwriteTask {
            repository: repository(true),
            backup: backup.id.clone(),
            replay: Some(replay.clone()),
            places: vec![place],
            id_shifts: IdShifts::default(),
            is_trial,
        };
        site.daemon.run(Task::Overwrite(task)).unwrap();
    }
    let restored = site.start_on(site.nodes.copy(DATA));
    let timeline = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)";
    let found =
        restored.sql(&[ROWS, timeline, "\\connect shop", "SELECT count(*) > 0 FROM pg_class"]);
    assert_eq!(found, "1 2\n00000003\nt");
}

#[test]
fn a_history_that_has_outgrown_its_database_overlaps_the_next() {
    let mut site = Site::new(Version::Debian, "wal_keep_size=128MB");
    site.wal_bytes_allowed = 0;
    site.back_up();
    site.server.sql(&["SELECT pg_logical_emit_message(true, 'test', repeat('x', 40000000))"]);
    let mut during_full = None;
    let attempt = site.back_up_with(MaintenanceLevel::None, |request| {
        if matches!(request, Request::Captured) {
            site.server.sql(&["INSERT INTO t VALUES (2)"]);
            during_full = Some(WallMs(now().0 + 1));
            site.server.sql(&["INSERT INTO t VALUES (3)"]);
        }
        None
    });
    assert!(attempt.coverage.full_backup_cause.unwrap().contains("outgrown"));
    assert_eq!(site.restore_to(during_full.unwrap()).sql(&[ROWS]), "1 2");
    assert_eq!(site.cause(), "");
}
