//! The WAL store, and the promotion of its WAL. `pg_basebackup` makes the base backup.

use super::{DATA, Server, command, open_to_all, run};
use crate::daemon::{TestDaemon, receive, send};
use crate::refresh::Nodes;
use crate::refresh::agents::agent_command;
use jaco_model::WallMs;
use jaco_wal::encode_frame;
use jaco_wire::agent::{
    Answer, IdShifts, Outcome, Reply, Request, ServerRun, StandbyCopies, StandbyState, Task,
    WalConfirmation, WalFrame, WalReply, WalResume,
};
use serde_json::json;
use std::assert_matches;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::process::{Child, Stdio};
use tempfile::TempDir;

const SEGMENT_BYTES: u64 = 1 << 20;

/// The process of an agent, which is killed when this is dropped.
struct WalStoreAgent {
    child: Child,
    _first: UnixStream,
    pipe: UnixStream,
    resume: Option<WalResume>,
}

impl WalStoreAgent {
    fn start(nodes: &Nodes) -> WalStoreAgent {
        let daemon = TestDaemon::new();
        let (socket, listener) = daemon.listen();
        let child = agent_command(socket).stdout(Stdio::null()).spawn().expect("the agent starts");
        let (first, _) = listener.accept().expect("the agent connects");
        assert_matches!(receive(&first), Some((Request::Task, _)));
        let task = Task::StoreWal(nodes.path("new/work"));
        send(&first, &Reply::Ok(Answer::Task(Box::new(task))), &[]);
        let (pipe, _) = listener.accept().expect("the agent connects");
        assert_matches!(receive(&pipe), Some((Request::Pipe, _)));
        let Some((WalReply::Ready(resume), _)) = receive(&pipe) else { panic!("it is not ready") };
        WalStoreAgent { child, _first: first, pipe, resume }
    }

    /// Sends all WAL of the server from an LSN on.
    fn stream(&self, server: &Server, run: ServerRun, mut start: u64) -> WalConfirmation {
        let send_frame = |frame, bytes: &[u8]| send(&self.pipe, &(), &encode_frame(&frame, bytes));
        let written = written(server);
        send_frame(WalFrame::Begin { run, start, written }, &[]);
        while start < written {
            let name = format!("pg_wal/00000001{:016X}", start / SEGMENT_BYTES);
            let segment = fs::read(server.data.join(name)).expect("the server keeps its log");
            let offset = start % SEGMENT_BYTES;
            let length = (written - start).min(SEGMENT_BYTES - offset);
            send_frame(WalFrame::Wal { start }, &segment[offset as usize..][..length as usize]);
            start += length;
        }
        send_frame(WalFrame::Beat { number: 1, time: Some(WallMs(9)) }, &[]);
        loop {
            if let (WalReply::Confirmed(confirmation), _) = receive(&self.pipe).expect("it runs")
                && confirmation.beat.is_some()
            {
                assert_eq!(confirmation.end, written);
                return confirmation;
            }
        }
    }
}

impl Drop for WalStoreAgent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn number(server: &Server, query: &str) -> u64 {
    server.sql(&[query]).parse().expect("the query returns a number")
}

fn written(server: &Server) -> u64 {
    number(server, "SELECT pg_current_wal_flush_lsn() - '0/0'")
}

/// Returns the start of the point. The ledger is written out, because later releases must read it.
fn make_point(nodes: &Nodes, server: &Server) -> u64 {
    let mut backup = command("pg_basebackup");
    backup.args(["-U", "test", "-X", "none", "-c", "fast", "--no-sync", "-h"]).arg(&server.data);
    run(backup.arg("-D").arg(nodes.copy(DATA)));
    fs::remove_file(nodes.copy(DATA).join(".s.PGSQL.5432.lock")).expect("the server runs");
    let start = number(server, "SELECT redo_lsn - '0/0' FROM pg_control_checkpoint()");
    let owner = fs::metadata(&server.data).expect("the directory exists");
    let name = json!({
        "run": 1, "start": start, "end": written(server),
        "data": [0, DATA.as_bytes()], "log": [0, format!("{DATA}/pg_wal").as_bytes()],
        "owner": {"uid": owner.uid(), "gid": owner.gid(), "mode": 0o600},
    });
    let point = json!({
        "time": 1, "unlogged_time": 5, "read_at": 1,
        "histories": [], "n_filled": 1, "run": name.to_string(),
    });
    let ledger = json!({"point": point, "is_torn": false, "has_dropped_point": false});
    fs::write(nodes.path("new/work/ledger.json"), ledger.to_string()).expect("it is writable");
    start
}

/// Returns a standby that has confirmed 60,001 rows, the last one by a second agent.
fn lose_source(settings: &str) -> Nodes {
    let root = TempDir::new_in("/var/tmp").expect("a directory");
    let nodes = Nodes { root, id_shifts: IdShifts::default() };
    for directory in [".", "old", "old/data", "new", "new/data", "new/empty", "new/work"] {
        open_to_all(&nodes.path(directory));
    }
    let server = Server::create(nodes.source(DATA), &format!("wal_keep_size=1GB\n{settings}"));
    server.sql(&[
        "CREATE TABLE t (id int PRIMARY KEY)",
        "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (jaco)'",
    ]);
    let run = ServerRun {
        id: 1,
        system: number(&server, "SELECT system_identifier FROM pg_control_system()"),
        timeline: 1,
        page_bytes: 8192,
        segment_bytes: SEGMENT_BYTES,
        version: 15,
    };
    let from = written(&server);
    let point = make_point(&nodes, &server);
    server.insert(1, 60_000);
    WalStoreAgent::start(&nodes).stream(&server, run, from);
    server.insert(60_001, 60_001);
    let agent = WalStoreAgent::start(&nodes);
    let resume = agent.resume.expect("the standby has log");
    assert_eq!(agent.stream(&server, resume.run, resume.from).point, Some(point));
    nodes
}

fn settle(nodes: &Nodes) -> Outcome {
    let copies = StandbyCopies { wants_new_timeline: true, ..nodes.standby_copies() };
    TestDaemon::new().run(Task::Settle(copies)).expect("the disk works")
}

#[test]
fn a_promoted_server_has_each_confirmed_commit_and_waits_for_no_wal_receiver() {
    let nodes = lose_source("archive_mode=on\narchive_command=true");
    let whole =
        StandbyState::Whole { time: WallMs(5), is_covered_by_wal: true, wal_time: Some(WallMs(9)) };
    for _ in 0..2 {
        let outcome = settle(&nodes);
        assert_matches!(&outcome, Outcome::Standby(state) if *state == whole);
    }
    let promoted = Server::start(nodes.copy(DATA));
    promoted.await_recovery();
    assert_eq!(promoted.sql(&["SELECT count(*) FROM t"]), "60001");
    assert_eq!(promoted.sql(&["SHOW synchronous_standby_names"]), "");
    assert!(promoted.data.join("pg_wal/00000002.history").try_exists().unwrap());
    assert_eq!(promoted.sql(&["SHOW recovery_init_sync_method"]), "syncfs");
    promoted.restart();
    assert_eq!(promoted.sql(&["SHOW recovery_init_sync_method"]), "fsync");
}

#[test]
fn wal_without_its_last_piece_is_short_and_still_gives_the_earlier_commits() {
    let nodes = lose_source("");
    fs::remove_file(nodes.path("new/work/stream/1")).expect("each agent has begun a piece");
    assert_matches!(settle(&nodes), Outcome::ShortWal(StandbyState::Whole { .. }));
    assert_eq!(Server::start(nodes.copy(DATA)).sql(&["SELECT count(*) FROM t"]), "60000");

    fs::remove_dir_all(nodes.path("new/work/stream")).expect("it exists");
    assert_matches!(settle(&nodes), Outcome::ShortWal(StandbyState::Damaged(_)));
}

impl Server {
    /// `pg_ctl start` returns as soon as an archive recovery has begun.
    fn await_recovery(&self) {
        while !command("pg_isready").arg("-qh").arg(&self.data).status().expect("it runs").success()
        {
            run(command("pg_ctl").args(["status", "-D"]).arg(&self.data));
        }
    }
}
