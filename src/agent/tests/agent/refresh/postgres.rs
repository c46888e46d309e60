//! The WAL of a real PostgreSQL. Its pause is a `SIGSTOP`, and its promotion a start on the copy.

mod base_backups;
mod histories;
mod version;
mod wal_store;

use super::Nodes;
use super::agents::{Agents, Moment, Side};
use super::standbys::{PAUSE, delay, scan};
use jaco_model::{Millis, WallMs};
use jaco_wire::agent::{ControlQuery, Finding, IdShifts, ScanOrder, StandbyState};
use rustix::process::{Pid, Signal, kill_process};
use std::assert_matches;
use std::fs::{self, Permissions};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;
use version::Version;

/// PostgreSQL refuses to run as root.
pub(crate) const NOBODY: u32 = 65_534;

/// The data directory in the volume, as in the official image.
const DATA: &str = "18/docker";

/// The time between two scans, which is longer than any test.
const STEP_MS: u64 = 1_000_000;

/// A running server, which listens only at a socket in its data directory.
pub(crate) struct Server {
    pub(crate) data: PathBuf,
    version: Version,
}

/// A server in the volume `data`, and the agents of its standby.
struct Trial {
    agents: Agents,
    server: Server,
    nodes: Nodes,
    now: u64,
}

pub(crate) fn command(name: &str) -> Command {
    Version::Debian.command(name)
}

fn run(command: &mut Command) -> String {
    let Output { status, stdout, stderr } = command.output().expect("the program starts");
    assert!(status.success(), "{command:?}: {}", String::from_utf8_lossy(&stderr));
    String::from_utf8_lossy(&stdout).trim().to_owned()
}

/// Answers in the place of the daemon.
pub(super) fn control_data(query: &ControlQuery) -> String {
    assert!(query.programs.iter().all(|program| program.ends_with("pg_controldata")));
    run(command("pg_controldata").arg("-D").arg(&query.directory))
}

pub(crate) fn open_to_all(directory: &Path) {
    fs::create_dir_all(directory).expect("the directory can be created");
    fs::set_permissions(directory, Permissions::from_mode(0o777)).expect("it is the test's");
}

impl Server {
    pub(crate) fn create(data: PathBuf, settings: &str) -> Server {
        Server::create_of(Version::Debian, data, settings)
    }

    fn create_of(version: Version, data: PathBuf, settings: &str) -> Server {
        let options = ["-U", "test", "-A", "trust", "--no-sync", "--data-checksums"];
        run(version.command("initdb").args(options).arg("--wal-segsize=1").arg(&data));
        let common = "listen_addresses=''\nfsync=off\nmin_wal_size=2MB\nautovacuum=off";
        fs::write(data.join("postgresql.auto.conf"), format!("{common}\n{settings}\n"))
            .expect("the file exists");
        Server::start_of(version, data)
    }

    fn start(data: PathBuf) -> Server {
        Server::start_of(Version::Debian, data)
    }

    fn start_of(version: Version, data: PathBuf) -> Server {
        let options = format!("-k {}", data.display());
        let mut start = version.command("pg_ctl");
        start.args(["start", "-w", "-o", &options, "-l"]).arg(data.join("server.log"));
        run(start.arg("-D").arg(&data));
        Server { data, version }
    }

    /// Runs each statement by itself, and returns the output.
    pub(crate) fn sql(&self, statements: &[&str]) -> String {
        let mut psql = command("psql");
        psql.args(["-XqAt", "-v", "ON_ERROR_STOP=1", "-U", "test", "-d", "postgres", "-h"]);
        run(psql.arg(&self.data).args(statements.iter().flat_map(|statement| ["-c", *statement])))
    }

    pub(crate) fn restart(&self) {
        let mut restart = self.version.command("pg_ctl");
        restart.args(["restart", "-w", "-l"]).arg(self.data.join("server.log"));
        run(restart.arg("-D").arg(&self.data));
    }

    fn insert(&self, first: u32, last: u32) {
        self.sql(&[&format!("INSERT INTO t SELECT generate_series({first}, {last})")]);
    }

    /// Each child of the server has a process group of its own.
    fn signal(&self, signal: Signal) {
        let pid_file = fs::read_to_string(self.data.join("postmaster.pid")).expect("it runs");
        let main = pid_file.lines().next().expect("the file has lines");
        let send = |pid: &str| {
            let pid = pid.parse().ok().and_then(Pid::from_raw).expect("it is a process");
            // A backend may just have ended.
            let _ = kill_process(pid, signal);
        };
        send(main);
        let parent_line = format!("\nPPid:\t{main}\n");
        for process in fs::read_dir("/proc").expect("it is mounted").flatten() {
            let status = fs::read_to_string(process.path().join("status")).unwrap_or_default();
            if status.contains(&parent_line) {
                send(&process.file_name().to_string_lossy());
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self
            .version
            .command("pg_ctl")
            .args(["stop", "-m", "immediate", "-D"])
            .arg(&self.data)
            .output();
    }
}

impl Trial {
    /// Begins with a point that has the row 1.
    fn start(settings: &str) -> Trial {
        Trial::start_with(settings, Nodes::start_with_wal)
    }

    fn start_with(settings: &str, start_agents: impl FnOnce(&Nodes) -> Agents) -> Trial {
        let mut trial = Trial::unfilled(settings, start_agents);
        assert_eq!(trial.scan(), Finding::Filled);
        trial.point();
        trial
    }

    fn unfilled(settings: &str, start_agents: impl FnOnce(&Nodes) -> Agents) -> Trial {
        // The server's user must reach it, and the path of a socket must be short.
        let root = TempDir::new_in("/var/tmp").expect("a directory");
        let nodes = Nodes { root, id_shifts: IdShifts::default() };
        for directory in [".", "old", "new", "old/data", "old/empty"] {
            open_to_all(&nodes.path(directory));
        }
        let server = Server::create(nodes.source(DATA), settings);
        server.sql(&["CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)"]);
        delay();
        Trial { agents: start_agents(&nodes), server, nodes, now: 0 }
    }

    fn order(&mut self) -> ScanOrder {
        self.now += STEP_MS;
        scan(self.now)
    }

    fn scan(&mut self) -> Finding {
        let order = self.order();
        self.agents.scan(&order).expect("the agents run")
    }

    /// Performs a scan that can make no point, whenever the files have changed.
    fn scan_in_vain(&mut self) {
        let order = ScanOrder { is_quiescent_allowed: false, ..self.order() };
        assert_eq!(self.agents.scan(&order), Ok(Finding::Busy));
    }

    /// Waits until the WAL has all commits so far, while the other files get no point.
    fn await_wal_alone(&mut self) {
        let wanted = Some(WallMs(self.now + STEP_MS));
        for _ in 0..50 {
            self.scan_in_vain();
            if self.agents.wal_time() >= wanted {
                return;
            }
            delay();
        }
        panic!("the WAL's time stays at {:?}", self.agents.wal_time());
    }

    fn point(&mut self) {
        let order = ScanOrder { capture: Some(PAUSE), is_forced: true, ..self.order() };
        let finding = self.agents.scan_with(&order, &[], |moment| {
            self.server.signal(if moment == Moment::Pause { Signal::STOP } else { Signal::CONT });
            Ok(())
        });
        assert_matches!(finding, Ok(Finding::Quiescent | Finding::Captured { .. }));
    }

    /// Waits until the standby has all writes so far by the WAL alone.
    fn await_wal(&mut self) {
        let wanted = WallMs(self.now + STEP_MS);
        for _ in 0..50 {
            assert_matches!(self.scan(), Finding::CoveredByWal | Finding::Unchanged);
            if self.agents.standby_time() >= Some(wanted) {
                return;
            }
            delay();
        }
        panic!("the standby's time stays at {:?}", self.agents.standby_time());
    }

    /// Returns the standby's state, and the count and the highest of its rows.
    fn promote(self) -> (StandbyState, String) {
        let Trial { agents, server, nodes, .. } = self;
        let state = nodes.settle(agents);
        drop(server);
        // Unlike on another host, the process that these files name may still exist as a zombie.
        for lock in ["postmaster.pid", ".s.PGSQL.5432.lock"] {
            fs::remove_file(nodes.copy(DATA).join(lock)).expect("the point is of a running server");
        }
        let promoted = Server::start(nodes.copy(DATA));
        let mut check = command("pg_amcheck");
        check.args(["--all", "--install-missing", "--heapallindexed", "-U", "test", "-h"]);
        run(check.arg(&promoted.data));
        (state, promoted.sql(&["SELECT count(*), max(id) FROM t"]))
    }
}

fn has_wal(state: &StandbyState) -> bool {
    matches!(state, StandbyState::Whole { is_covered_by_wal: true, .. })
}

#[test]
fn the_wal_has_all_commits_over_switches_recycling_and_a_further_point() {
    // The server keeps what the agents may not have read yet on a loaded machine.
    let mut trial = Trial::start("wal_keep_size=16MB");
    trial.server.insert(2, 30_000);
    trial.server.sql(&["SELECT pg_switch_wal()", "CHECKPOINT", "VACUUM FULL t"]);
    trial.await_wal();
    trial.point();
    for first in (30_001..180_000).step_by(50_000) {
        trial.server.insert(first, first + 49_999);
        trial.await_wal();
        trial.server.sql(&["CHECKPOINT"]);
    }
    trial.server.sql(&["CREATE DATABASE other STRATEGY file_copy"]);
    trial.server.insert(180_001, 180_001);
    trial.await_wal();
    let (state, rows) = trial.promote();
    assert!(has_wal(&state), "{state:?}");
    assert_eq!(rows, "180001|180001");
}

#[test]
fn the_time_of_the_wal_advances_while_that_of_the_other_files_stands_still() {
    let mut trial = Trial::start("");
    trial.server.insert(2, 10);
    let paused_at = WallMs(trial.now);
    let wanted = Some(WallMs(trial.now + STEP_MS));
    trial.await_wal_alone();
    let (state, rows) = trial.promote();
    let StandbyState::Whole { time, is_covered_by_wal: true, wal_time } = state else {
        panic!("{state:?}")
    };
    assert_eq!(time, paused_at);
    assert!(wal_time >= wanted, "{wal_time:?}");
    assert_eq!(rows, "10|10");
}

#[test]
fn a_minimal_wal_is_not_shipped() {
    let mut trial = Trial::start("wal_level=minimal\nmax_wal_senders=0");
    trial.server.insert(2, 10);
    trial.scan_in_vain();
    assert!(trial.agents.wal_state().obstacle.unwrap().contains("`wal_level`"));
    let (state, rows) = trial.promote();
    assert!(!has_wal(&state), "{state:?}");
    assert_eq!(rows, "1|1");
}

/// Returns a server that has the rows up to 10 from before a restart, and those up to 20 since.
fn restarted_trial() -> Trial {
    let mut trial = Trial::start("");
    trial.server.insert(2, 10);
    trial.await_wal();
    assert!(!trial.agents.wal_state().is_point_due);
    trial.server.restart();
    trial.server.insert(11, 20);
    trial
}

#[test]
fn a_restart_ends_the_wal_and_makes_a_point_due() {
    let mut trial = restarted_trial();
    trial.scan_in_vain();
    assert!(trial.agents.wal_state().is_point_due);
    assert_eq!(trial.promote().1, "10|10");
}

#[test]
fn after_a_restart_a_scan_finds_the_rows_that_the_wal_lacks() {
    let mut trial = restarted_trial();
    trial.server.signal(Signal::STOP);
    delay();
    let finding = trial.scan();
    trial.server.signal(Signal::CONT);
    assert_eq!(finding, Finding::Quiescent);
    assert_eq!(trial.promote().1, "20|20");
}

#[test]
fn a_point_keeps_its_wal_if_the_server_restarts_while_it_is_sent() {
    let mut trial = Trial::start("wal_keep_size=16MB");
    trial.server.insert(2, 30_000);
    trial.await_wal();
    let order = ScanOrder { capture: Some(PAUSE), is_quiescent_allowed: false, ..trial.order() };
    let mut has_restarted = false;
    let finding = trial.agents.scan_with(&order, &[], |moment| {
        match moment {
            Moment::Pause => trial.server.signal(Signal::STOP),
            Moment::Resume => {
                trial.server.signal(Signal::CONT);
                trial.agents.stall_after(100_000);
            }
            Moment::Stall => {
                trial.server.restart();
                has_restarted = true;
            }
        }
        Ok(())
    });
    assert!(has_restarted && matches!(finding, Ok(Finding::Captured { .. })), "{finding:?}");
    let (state, rows) = trial.promote();
    assert!(has_wal(&state), "{state:?}");
    assert_eq!(rows, "30000|30000");
}

#[test]
fn a_tablespace_that_came_and_went_reaches_no_standby() {
    let trial = Trial::start("");
    let outside = trial.nodes.path("outside");
    open_to_all(&outside);
    run(Command::new("chown").arg("--reference").arg(&trial.server.data).arg(&outside));
    let create = format!("CREATE TABLESPACE s LOCATION '{}'", outside.display());
    trial.server.sql(&[&create, "DROP TABLESPACE s", "INSERT INTO t VALUES (2)"]);
    fs::remove_dir(&outside).unwrap();
    delay();
    assert_eq!(trial.promote().1, "1|1");
}

#[test]
fn a_source_from_before_the_last_batch_overwrites_no_standby() {
    let mut trial = Trial::start("");
    let histories = ["old/data.history", "old/empty.history"].map(|name| trial.nodes.path(name));
    let image = histories.each_ref().map(|path| fs::read(path).unwrap());
    trial.server.insert(2, 10);
    trial.await_wal();
    let Trial { agents, server, nodes, now } = trial;
    drop(agents);
    for (path, bytes) in histories.iter().zip(image) {
        fs::write(path, bytes).unwrap();
    }
    let agents = nodes.start_with_wal();
    assert!(agents.scan(&scan(now + STEP_MS)).is_err());
    let (state, rows) = Trial { agents, server, nodes, now }.promote();
    assert_matches!(state, StandbyState::Diverged { .. });
    assert_eq!(rows, "10|10");
}

#[test]
fn the_wal_returns_after_a_restart_without_waiting_for_a_scan() {
    let mut trial = restarted_trial();
    while !trial.agents.await_wal_news().is_point_due {}
    trial.point();
    trial.server.insert(21, 30);
    trial.await_wal();
    assert_eq!(trial.promote().1, "30|30");
}

#[test]
fn a_checkpoint_after_a_bulk_load_does_not_end_the_wal() {
    let mut trial = Trial::start("min_wal_size=80MB");
    // The checkpoint must recycle segments that no batch has read.
    trial.agents.signal(Side::Sender, Signal::STOP);
    let unread = trial.server.sql(&["SELECT pg_walfile_name(pg_current_wal_lsn())"]);
    trial.server.insert(2, 50_000);
    trial.server.sql(&["SELECT pg_switch_wal()", "CHECKPOINT"]);
    trial.server.insert(50_001, 50_001);
    trial.agents.signal(Side::Sender, Signal::CONT);
    assert!(!trial.server.data.join("pg_wal").join(unread).try_exists().unwrap());
    trial.await_wal();
    assert_eq!(trial.promote().1, "50001|50001");
}

fn trial_with_cutoff(cut_wal_within: Option<Millis>) -> Trial {
    Trial::start_with("", |nodes| nodes.start_feeding(|task| task.cut_wal_within = cut_wal_within))
}

/// Promotes a standby whose files are those of the row 10, and whose WAL has the row 2000. Returns
/// whether the WAL has a time of its own, and the rows.
fn promote_with_older_files(cut_wal_within: Option<Millis>) -> (bool, String) {
    let mut trial = trial_with_cutoff(cut_wal_within);
    let upload = trial.nodes.source("upload");
    fs::write(&upload, "10").expect("the volume exists");
    delay();
    trial.server.insert(2, 10);
    assert_eq!(trial.scan(), Finding::CoveredByWal);
    let files_time = WallMs(trial.now);

    fs::write(&upload, "2000").expect("the volume exists");
    // This commit is on the page of the cut-off LSN.
    trial.server.insert(11, 11);
    trial.server.insert(12, 2_000);
    trial.await_wal_alone();
    assert_eq!(fs::read_to_string(trial.nodes.copy("upload")).expect("it was copied"), "10");
    let (state, rows) = trial.promote();
    let StandbyState::Whole { time, wal_time, .. } = state else { panic!("{state:?}") };
    assert!(files_time <= time && time < WallMs(files_time.0 + STEP_MS), "{time}");
    (wal_time.is_some(), rows)
}

#[test]
fn the_database_of_a_project_returns_to_the_instant_of_its_files() {
    assert_eq!(promote_with_older_files(Some(Millis(100 * STEP_MS))), (false, "10|10".to_owned()));
}

#[test]
fn all_wal_is_used_for_a_service_and_for_files_that_are_too_old() {
    for cut_wal_within in [None, Some(Millis(STEP_MS / 2))] {
        assert_eq!(promote_with_older_files(cut_wal_within), (true, "2000|2000".to_owned()));
    }
}

#[test]
fn a_point_of_the_data_directory_replaces_an_earlier_cutoff() {
    let mut trial = trial_with_cutoff(Some(Millis(100 * STEP_MS)));
    trial.server.insert(2, 10);
    trial.await_wal();
    trial.server.insert(11, 20);
    trial.server.sql(&["CHECKPOINT"]);
    trial.point();
    trial.server.insert(21, 30);
    trial.await_wal_alone();
    assert_eq!(trial.promote().1, "20|20");
}

#[test]
fn a_new_wal_still_asks_for_its_point_after_a_quiescent_one_was_disturbed() {
    let mut trial = restarted_trial();
    let upload = trial.nodes.source("upload");
    // The agent begins to send so many bytes before it has read them all.
    let mut bytes = vec![0; 32 << 20];
    fs::File::open("/dev/urandom").unwrap().read_exact(&mut bytes).unwrap();
    fs::write(&upload, bytes).unwrap();
    trial.server.signal(Signal::STOP);
    delay();
    trial.agents.stall_after(1 << 20);
    let order = trial.order();
    let finding = trial.agents.scan_with(&order, &[], |_| {
        fs::write(&upload, "new").unwrap();
        Ok(())
    });
    trial.server.signal(Signal::CONT);
    assert_eq!(finding, Ok(Finding::Busy));
    assert!(trial.agents.wal_state().is_point_due);
}
