//! Base backups of a real PostgreSQL, for a standby and for a backup. `psql` stands for the WAL receiver.

use super::{DATA, Nodes, PAUSE, Server, Trial, command, delay, run};
use crate::daemon::{TestDaemon, repository};
use crate::trees::{backup_task, id_of, part};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{
    Answer, BackUpTask, BaseBackupWal, Finding, IdShifts, Outcome, PassKind, Request, RestoreTask,
    RestoredPlace, ScanOrder, ServerRun, Task, WalStream,
};
use std::assert_matches;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt, chown, symlink};
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

const SETTINGS: &str = "wal_keep_size=256MB\nshared_buffers=1MB";

/// It makes files appear, grow, shrink and vanish.
const CHURN: [&str; 6] = [
    "CREATE TABLE churn AS SELECT generate_series(1, 9000) AS n",
    "UPDATE t SET id = id WHERE id % 7 = 0",
    "DELETE FROM churn WHERE n > 9",
    "VACUUM churn",
    "DROP TABLE churn",
    "CHECKPOINT",
];

const SYNC_SETTING: &str = "synchronous_standby_names = 'ANY 1 (jaco)'\n";

/// The session in which a server's backup runs.
pub(super) struct Session<'a> {
    server: &'a Server,
    psql: Child,
    start: u64,
    wal: Option<BaseBackupWal>,
}

impl<'a> Session<'a> {
    pub(super) fn open(server: &'a Server) -> Session<'a> {
        let mut psql = command("psql");
        psql.args(["-XqAt0", "-v", "ON_ERROR_STOP=1", "-U", "test", "-d", "postgres", "-h"]);
        let psql = psql.arg(&server.data).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        Session { server, psql: psql.expect("psql starts"), start: 0, wal: None }
    }

    /// Adds the rows up to 5,000 after the files were read, so that only the WAL has them.
    pub(super) fn answer(&mut self, request: &Request) -> Option<Answer> {
        match request {
            Request::Pause => panic!("the server is paused"),
            Request::BeginBaseBackup => {
                let start = self.ask("SELECT pg_backup_start('test', true) - '0/0'");
                self.start = start.parse().expect("it is a position");
                Some(Answer::Done)
            }
            Request::EndBaseBackup => {
                let insert = "INSERT INTO t SELECT generate_series(max(id) + 1, 5000) FROM t";
                self.server.sql(&[insert]);
                let row = self.ask("SELECT lsn - '0/0', labelfile FROM pg_backup_stop(false)");
                let (end, label) = row.split_once('|').expect("it has two columns");
                let run = ServerRun {
                    id: 1,
                    system: 1,
                    timeline: 1,
                    page_bytes: 8192,
                    segment_bytes: 1 << 20,
                    version: 15,
                };
                let end = end.parse().expect("it is a position");
                self.wal = Some(BaseBackupWal { run, start: self.start, end, label: label.into() });
                self.wal.clone().map(Answer::BaseBackup)
            }
            _ => None,
        }
    }

    /// Like [`Session::answer`], and runs the statements once the backup has begun.
    fn answer_and_run(&mut self, request: &Request, statements: &[&str]) -> Option<Answer> {
        let answer = self.answer(request);
        if matches!(request, Request::BeginBaseBackup) {
            self.server.sql(statements);
        }
        answer
    }

    fn ask(&mut self, query: &str) -> String {
        writeln!(self.psql.stdin.as_mut().expect("it is piped"), "{query};").expect("psql runs");
        let output = BufReader::new(self.psql.stdout.as_mut().expect("it is piped"));
        let row = output.split(0).next().expect("it has a row").expect("psql runs");
        String::from_utf8_lossy(&row).into_owned()
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        let _ = self.psql.wait();
    }
}

/// Returns a server with a slot, and with `t` and an unlogged table in a tablespace of another volume.
fn trial() -> Trial {
    let trial = Trial::unfilled(SETTINGS, Nodes::start_with_wal);
    add_tablespace(&trial.server, "space", &trial.nodes.path("old/empty/space"));
    // A relative link is valid in the copy too, which here has another path.
    let oid = trial.server.sql(&["SELECT oid FROM pg_tablespace WHERE spcname = 'space'"]);
    let link = trial.server.data.join("pg_tblspc").join(oid);
    fs::remove_file(&link).expect("the server has made it");
    symlink("../../../../empty/space", link).expect("the path is free");
    trial.server.sql(&["ALTER TABLE t SET TABLESPACE space"]);
    trial.server.insert(2, 3_000);
    let slot = "SELECT pg_create_physical_replication_slot('own')";
    trial.server.sql(&["CREATE UNLOGGED TABLE cache TABLESPACE space AS SELECT 1 AS n", slot]);
    trial
}

fn add_tablespace(server: &Server, name: &str, directory: &Path) {
    let owner = server.data.metadata().expect("it exists").uid();
    fs::create_dir(directory).expect("the path is free");
    chown(directory, Some(owner), None).expect("it is the test's");
    server.sql(&[&format!("CREATE TABLESPACE {name} LOCATION '{}'", directory.display())]);
}

/// Repeats `disturb` in another thread during `work`, which also ends it by a panic.
fn during<T>(disturb: impl Fn() + Sync, work: impl FnOnce() -> T) -> T {
    let is_done = AtomicBool::new(false);
    disturb();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                disturb();
            }
        });
        let result = jaco_kit::task::catch(work);
        is_done.store(true, Ordering::SeqCst);
        result.expect("the work passes")
    })
}

/// Starts the copy, and returns the numbers of its rows, its unlogged rows and its slots.
fn recovered(nodes: &Nodes) -> String {
    let _ = fs::remove_file(nodes.copy(DATA).join(".s.PGSQL.5432.lock"));
    let server = Server::start(nodes.copy(DATA));
    assert_eq!(server.sql(&["SHOW synchronous_standby_names"]), "");
    let mut check = command("pg_amcheck");
    check.args(["--install-missing", "--heapallindexed", "-U", "test", "-d", "postgres", "-h"]);
    run(check.arg(&server.data));
    let count = |table| server.sql(&[&format!("SELECT count(*) FROM {table}")]);
    ["t", "cache", "pg_replication_slots"].map(count).join(" ")
}

fn stop(server: &Server) {
    run(command("pg_ctl").args(["stop", "-w", "-D"]).arg(&server.data));
}

fn flowing(trial: &mut Trial, has_point: bool, is_base_backup_due: bool) -> ScanOrder {
    let stream = Some(WalStream::Flowing { run: 1, has_point, is_base_backup_due });
    ScanOrder { stream, capture: Some(PAUSE), ..trial.order() }
}

/// Returns the WAL of the point.
fn base_backup(trial: &Trial, order: &ScanOrder) -> BaseBackupWal {
    let mut session = Session::open(&trial.server);
    let answer = |request: &Request| Ok(session.answer(request).unwrap_or(Answer::Done));
    let finding = trial.agents.scan_answering(order, &[], |_| panic!("a pause"), answer);
    assert_matches!(finding, Ok(Finding::CoveredByWal | Finding::Busy));
    session.wal.take().expect("it has made a live point")
}

fn with_first_point() -> Trial {
    let mut trial = trial();
    let order = flowing(&mut trial, false, true);
    assert_eq!(trial.agents.scan(&order), Ok(Finding::Filled));
    base_backup(&trial, &order);
    trial
}

#[test]
fn a_base_backup_recovers_after_a_failed_one_and_beside_a_file_that_keeps_changing() {
    let mut trial = with_first_point();
    let order = ScanOrder { capture: None, ..flowing(&mut trial, true, true) };
    let lost = Fault::new(ErrorCode::Conflict, "the stream has ended");
    let answer = |request: &Request| match request {
        Request::EndBaseBackup => Err(lost.clone()),
        _ => Ok(Answer::Done),
    };
    trial.server.sql(&CHURN);
    let finding = trial.agents.scan_answering(&order, &[], |_| Ok(()), answer);
    assert_eq!(finding, Ok(Finding::Failed(lost)));

    let Trial { server, nodes, .. } = &trial;
    let upload = || fs::write(nodes.source("upload"), "new").unwrap();
    let wal =
        during(upload, || during(|| drop(server.sql(&CHURN)), || base_backup(&trial, &order)));
    for name in jaco_wal::segment_names(&wal) {
        let path = format!("{DATA}/pg_wal/{name}");
        fs::hard_link(nodes.source(&path), nodes.copy(&path)).unwrap();
    }
    assert_eq!(recovered(nodes), "5000 0 0");
}

#[test]
fn settings_need_no_base_backup_and_a_stopped_server_is_copied_whole() {
    let mut trial = with_first_point();
    trial.server.sql(&["ALTER SYSTEM SET work_mem = '77MB'"]);
    let absent = ScanOrder { stream: Some(WalStream::Absent), ..flowing(&mut trial, true, false) };
    let awaited =
        trial.agents.scan_answering(&absent, &[], |_| panic!("a pause"), |_| Ok(Answer::Missing));
    assert_eq!(awaited, Ok(Finding::Busy));

    let order = flowing(&mut trial, true, false);
    assert_eq!(trial.agents.scan(&order), Ok(Finding::CoveredByWal));
    let settings = fs::read_to_string(trial.nodes.copy(DATA).join("postgresql.auto.conf"));
    assert!(settings.unwrap().contains("77MB"));

    stop(&trial.server);
    delay();
    let order = flowing(&mut trial, true, false);
    assert_eq!(trial.agents.scan(&order), Ok(Finding::Quiescent));
    assert_eq!(recovered(&trial.nodes), "5000 1 1");
}

fn back_up(
    daemon: &TestDaemon,
    nodes: &Nodes,
    mut answer: impl FnMut(&Request) -> Option<Answer> + Send,
) -> Result<Outcome, Fault> {
    let task = backup_task(daemon, &["data", "empty"]);
    let task = BackUpTask { places: nodes.sent_places(), capture: Capture::Postgres, ..task };
    daemon.run_with(Task::BackUp(task), |request, _| Some(Ok((answer(request)?, Vec::new()))))
}

fn restore(daemon: &TestDaemon, nodes: &Nodes, backup: String) {
    let places = ["data", "empty"].map(|key| {
        let directory = nodes.path("new").join(key);
        let _ = fs::remove_dir_all(&directory);
        RestoredPlace { saved: part(key), directory, pgdata: None }
    });
    let task = RestoreTask {
        repository: repository(true),
        backup,
        marks: Vec::new(),
        places: places.into(),
        id_shifts: IdShifts::default(),
        replay: None,
    };
    daemon.run(Task::Restore(task)).expect("the restore succeeds");
}

#[test]
fn a_backup_of_a_busy_server_has_its_wal_and_one_of_a_stopped_server_has_all() {
    let Trial { server, nodes, .. } = &trial();
    let daemon = TestDaemon::new();
    let mut session = Session::open(server);
    let churn = || drop(server.sql(&CHURN));
    let backup = during(churn, || back_up(&daemon, nodes, |request| session.answer(request)));
    restore(&daemon, nodes, id_of(backup));
    assert_eq!(recovered(nodes), "5000 0 0");

    let without_wal = back_up(&daemon, nodes, |request| match session.answer(request)? {
        Answer::BaseBackup(wal) => Some(Answer::BaseBackup(BaseBackupWal { start: 0, ..wal })),
        other => Some(other),
    });
    assert!(without_wal.unwrap_err().message.contains("reused a part of its WAL"));

    stop(server);
    restore(&daemon, nodes, id_of(back_up(&daemon, nodes, |_| None)));
    assert_eq!(recovered(nodes), "5000 1 1");
}

#[test]
fn a_database_that_moves_fails_a_point_and_a_backup_but_one_that_is_dropped_does_not() {
    let mut trial = with_first_point();
    let order = flowing(&mut trial, true, true);
    let Trial { server, nodes, agents, .. } = &trial;
    server.sql(&["CREATE DATABASE shop"]);
    let mut session = Session::open(server);
    let moving = ["ALTER DATABASE shop SET TABLESPACE space"];
    let answer =
        |request: &Request| Ok(session.answer_and_run(request, &moving).unwrap_or(Answer::Done));
    let finding = agents.scan_answering(&order, &[], |_| Ok(()), answer);
    let Ok(Finding::Failed(fault)) = finding else { panic!("{finding:?}") };
    assert!(fault.message.contains("another tablespace"), "{fault}");

    let daemon = TestDaemon::new();
    let back_up_during = |statements: &[&str]| {
        let mut session = Session::open(server);
        back_up(&daemon, nodes, |request| session.answer_and_run(request, statements))
    };
    let backup = back_up_during(&["ALTER DATABASE shop SET TABLESPACE pg_default"]);
    assert_eq!(backup.unwrap_err().message, fault.message);
    let backup = back_up_during(&["DROP DATABASE shop", "CREATE DATABASE blog TABLESPACE space"]);
    restore(&daemon, nodes, id_of(backup));
    assert_eq!(recovered(nodes), "5000 0 0");
}

#[test]
fn a_tablespace_outside_the_volumes_fails_a_backup_also_if_it_comes_meanwhile() {
    let Trial { server, nodes, .. } = &trial();
    let daemon = TestDaemon::new();
    let mut session = Session::open(server);
    let meanwhile = back_up(&daemon, nodes, |request| {
        if matches!(request, Request::EndBaseBackup) {
            add_tablespace(server, "outside", &nodes.path("outside"));
        }
        session.answer(request)
    });
    for backup in [meanwhile, back_up(&daemon, nodes, |_| None)] {
        let fault = backup.unwrap_err();
        assert!(fault.detail("hint").unwrap().contains("each tablespace on a volume"), "{fault}");
    }
}

#[test]
fn other_data_gets_no_backup_as_postgresql() {
    let fault = back_up(&TestDaemon::new(), &Nodes::new(), |_| None).unwrap_err();
    assert!(fault.message.contains("not that of PostgreSQL"), "{fault}");
}

#[test]
fn a_move_leaves_the_setting_of_sync_behind() {
    let nodes = Nodes::new();
    fs::write(nodes.source("postgresql.auto.conf"), format!("{SYNC_SETTING}a = 1\n")).unwrap();
    let agents = nodes.start();
    for _ in 0..2 {
        agents.pass(PassKind::Point).unwrap();
        assert_eq!(fs::read_to_string(nodes.copy("postgresql.auto.conf")).unwrap().trim(), "a = 1");
    }
}
