//! The power cut of a standby in sync, which must keep each commit that it has confirmed.
//!
//! The guest has both agents of the standby. The lab has a WAL receiver beside the source's agent.

use std::net::Shutdown;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, Scope};

use anyhow::{Context, Result, bail, ensure};
use jaco_it::data::agent::{self, AgentSocket, Connection};
use jaco_it::{pause, unix_ms};
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

use super::{SCAN_INTERVAL, Testbed, start_feed};
use crate::kernel::packages::System;

/// The filter that selects this run.
pub(crate) const RUN: &str = "power-cut-sync";

/// The daemons of all agents.
struct Daemons {
    wal_receiver: AgentSocket,
    /// The server's run.
    run: Value,
    /// The WAL receiver's session for the only base backup, and the start of that point.
    backup: OnceLock<(Connection, Value)>,
    /// The end of the WAL that the standby has confirmed.
    confirmed: AtomicU64,
    has_point: AtomicBool,
    failure: OnceLock<String>,
}

pub(crate) fn test(cache: &Path, system: &System) -> Result<()> {
    let testbed = Testbed::start(RUN)?;
    let wal_receiver = AgentSocket::start_wal_receiver(testbed.host())?;
    let task = json!({
        "pid": 1,
        "user": "postgres",
        "setting_file": "/dev/shm/jaco-sync-db.conf",
        "may_commits_wait": false,
    });
    let _receiving = wal_receiver.assign(&json!({ "Tap": task }))?;
    let (_, check) = order(&wal_receiver, &json!("Watch"))?;
    let daemons = Daemons {
        wal_receiver,
        run: check["Checked"]["run"].clone(),
        backup: OnceLock::new(),
        confirmed: AtomicU64::new(0),
        has_point: AtomicBool::new(false),
        failure: OnceLock::new(),
    };
    testbed.cut_after(cache, system, 2, |socket| {
        thread::scope(|scope| daemons.run(scope, &testbed, &socket))
    })?;

    let (_, entries) = testbed.promote()?;
    let commits = testbed.writer.commits();
    let n_lost = entries.missing(&commits).len();
    ensure!(n_lost == 0, "{n_lost} of {} acknowledged commits are lost", commits.len());
    println!("ok: after its power cut the standby is sound, and has all {} commits", commits.len());
    testbed.down()
}

/// Sends an order to the WAL receiver, and returns its connection and the first news.
fn order(wal_receiver: &AgentSocket, order: &Value) -> Result<(Connection, Value)> {
    let connection =
        until("a connection of the WAL receiver", agent::TIMEOUT, || wal_receiver.try_accept())?;
    connection.send(order, &[])?;
    let reply = connection.receive()?;
    let news = reply.get("Ok").with_context(|| format!("{order}: {reply}"))?;
    Ok((connection, news.clone()))
}

impl Daemons {
    /// Returns amid commits that wait for the standby. The first connections then close, which ends
    /// the agents.
    fn run<'scope>(
        &'scope self,
        scope: &'scope Scope<'scope, '_>,
        testbed: &Testbed,
        standby_socket: &AgentSocket,
    ) -> Result<()> {
        let (_, maintaining) = standby_socket.accept()?;
        let _keeping = standby_socket.assign(&json!({ "KeepLog": "/disk/work" }))?;
        self.start_stream(scope, standby_socket.accept()?.1)?;
        let (source_socket, _feeding) =
            start_feed(scope, testbed.host(), standby_socket, &maintaining)?;
        until_true("the base backup", agent::TIMEOUT, || {
            for socket in [standby_socket, &source_socket] {
                if let Some(connection) = socket.try_accept()? {
                    scope.spawn(move || self.serve(&connection));
                }
            }
            if let Some(failure) = self.failure.get() {
                bail!("{failure}");
            }
            Ok(self.has_point.load(SeqCst))
        })?;
        order(&self.wal_receiver, &json!({ "Prove": self.run }))?;
        testbed.writer.await_more().map(drop)
    }

    fn start_stream<'scope>(
        &'scope self,
        scope: &'scope Scope<'scope, '_>,
        standby: Connection,
    ) -> Result<()> {
        let (wal_receiver, news) =
            order(&self.wal_receiver, &json!({ "Stream": { "run": self.run } }))?;
        let start = &news["Streaming"];
        let begin = json!({ "Begin": { "run": self.run, "start": start, "written": start } });
        send_frame(&standby, &begin, &[])?;
        let from_wal_receiver = Connection(wal_receiver.0.try_clone()?);
        let to_standby = Connection(standby.0.try_clone()?);
        // Both relays end with an error at the cut.
        scope.spawn(move || relay_wal(&from_wal_receiver, &to_standby));
        scope.spawn(move || {
            let _ = self.relay_confirmations(&standby, &wal_receiver);
            wal_receiver.0.shutdown(Shutdown::Both)
        });
        Ok(())
    }

    fn relay_confirmations(&self, standby: &Connection, wal_receiver: &Connection) -> Result<()> {
        loop {
            let confirmation = &standby.receive()?["Confirmed"];
            let Some(end) = confirmation["end"].as_u64() else { continue };
            self.confirmed.store(end, SeqCst);
            self.has_point.store(confirmation["point"].is_u64(), SeqCst);
            wal_receiver.send(&json!({ "Confirm": end }), &[])?;
        }
    }

    fn serve(&self, connection: &Connection) {
        while let Ok(request) = connection.receive() {
            let answered = self.answer(&request).and_then(|answer| connection.answer(&answer, &[]));
            if let Err(error) = answered {
                self.failure.get_or_init(|| format!("{request}: {error:#}"));
            }
        }
    }

    fn answer(&self, request: &Value) -> Result<Value> {
        if request == "NextLook" {
            pause(SCAN_INTERVAL);
            return Ok(json!({ "Look": self.next_scan() }));
        }
        if request == "EndLivePoint" {
            return Ok(json!({ "LivePoint": self.end_base_backup()? }));
        }
        if request == "BeginLivePoint" {
            let (session, news) = order(&self.wal_receiver, &json!({ "BeginBackup": self.run }))?;
            self.backup.get_or_init(|| (session, news["BackupBegun"].clone()));
        }
        ensure!(request["Looked"]["finding"]["Failed"].is_null(), "the scan has failed");
        Ok(json!("Done"))
    }

    fn next_scan(&self) -> Value {
        let stream = json!({ "Flowing": {
            "run": self.run["id"],
            "has_point": self.has_point.load(SeqCst),
            "is_live_point_due": self.backup.get().is_none(),
        } });
        json!({ "now": unix_ms(), "is_quiet_allowed": true, "is_forced": false, "stream": stream })
    }

    fn end_base_backup(&self) -> Result<Value> {
        let (session, start) = self.backup.get().context("no point has begun")?;
        session.send(&json!("EndBackup"), &[])?;
        let ended = &session.receive()?["Ok"]["BackupEnded"];
        let end = ended["end"].as_u64().context("the backup has failed")?;
        until_true("the WAL of the point", agent::TIMEOUT, || {
            Ok(self.confirmed.load(SeqCst) >= end)
        })?;
        Ok(json!({ "run": self.run, "start": start, "end": end, "label": ended["label"] }))
    }
}

fn relay_wal(wal_receiver: &Connection, standby: &Connection) -> Result<()> {
    loop {
        let (reply, wal) = wal_receiver.receive_with_payload()?;
        send_frame(standby, &json!({ "Log": { "start": reply["Ok"]["Log"]["start"] } }), &wal)?;
    }
}

fn send_frame(standby: &Connection, head: &Value, wal: &[u8]) -> Result<()> {
    let frame = agent::frame(head, &lz4_flex::block::compress_prepend_size(wal))?;
    standby.send(&Value::Null, &[&blake3::hash(&frame).as_bytes()[..], &frame].concat())
}
