//! A real server and its WAL receiver, with the test in the place of the daemon and the standby.

use crate::daemon::{receive, send};
use crate::refresh::postgres::{NOBODY, Server, command, open_to_all};
use jaco_wire::agent::{
    Answer, Reply, Request, ServerCheck, Task, WalReceiverNews, WalReceiverObstacle,
    WalReceiverOrder, WalReceiverReply, WalReceiverTask,
};
use rustix::process::{Gid, Pid, Signal, Uid, geteuid, kill_process};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::{Child, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_mins(1);

pub(super) struct Trial {
    pub(super) server: Server,
    root: TempDir,
}

/// An agent in this process.
pub(super) struct WalReceiver {
    listener: UnixListener,
    _first: UnixStream,
}

/// The connection of one order.
pub(super) struct Order(UnixStream);

/// A process that is stopped until this is dropped.
pub(super) struct Suspended(Pid);

impl Trial {
    pub(super) fn start(settings: &str) -> Trial {
        let root = TempDir::new().expect("a temporary directory");
        open_to_all(root.path());
        Trial { server: Server::create(root.path().join("data"), settings), root }
    }

    pub(super) fn task(&self) -> WalReceiverTask {
        let pid = self.read("postmaster.pid").lines().next().and_then(|line| line.parse().ok());
        WalReceiverTask {
            pid: pid.expect("the server runs"),
            user: "test".to_owned(),
            user_file: None,
            setting_file: Some(self.root.path().join("jaco-sync-1.conf").display().to_string()),
            may_commits_wait: false,
        }
    }

    pub(super) fn wal_receiver(&self) -> WalReceiver {
        self.wal_receiver_with(self.task())
    }

    pub(super) fn wal_receiver_with(&self, task: WalReceiverTask) -> WalReceiver {
        let directory = TempDir::new_in(&self.root).expect("a temporary directory").keep();
        open_to_all(&directory);
        let socket = directory.join("socket");
        let listener = UnixListener::bind(&socket).expect("the path is free");
        fs::set_permissions(&socket, Permissions::from_mode(0o666)).expect("it is the test's");
        std::thread::spawn(move || {
            if geteuid().is_root() {
                rustix::thread::set_thread_gid(Gid::from_raw(NOBODY)).expect("root may");
                rustix::thread::set_thread_uid(Uid::from_raw(NOBODY)).expect("root may");
            }
            jaco_agent::perform(&socket)
        });
        let (first, _) = listener.accept().expect("the agent connects");
        receive::<Request>(&first).expect("the agent asks for its task");
        send(&first, &Reply::Ok(Answer::Task(Box::new(Task::WalReceiver(task)))), &[]);
        WalReceiver { listener, _first: first }
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.server.data.join(name)).expect("the server has the file")
    }

    pub(super) fn until_prints(&self, query: &str, expected: &str) {
        until(query, || self.server.sql(&[query]) == expected);
    }

    /// Starts a client that commits once.
    pub(super) fn commit(&self) -> Child {
        let mut psql = command("psql");
        psql.args(["-X", "-U", "test", "-d", "postgres", "-c", "SELECT lo_create(0)", "-h"]);
        psql.arg(&self.server.data).stdout(Stdio::null()).spawn().expect("the program starts")
    }

    /// Like [`Trial::commit`], once the commit waits.
    pub(super) fn waiting_commit(&self) -> Child {
        let client = self.commit();
        self.until_prints(WAITING, "1");
        client
    }

    pub(super) fn suspend_checkpointer(&self) -> Suspended {
        let query = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'";
        let pid = self.server.sql(&[query]).parse().ok().and_then(Pid::from_raw);
        let pid = pid.expect("the server has one");
        kill_process(pid, Signal::STOP).expect("it runs");
        Suspended(pid)
    }
}

/// Counts the clients of the test whose commits wait.
pub(super) const WAITING: &str = "SELECT count(*) FROM pg_stat_activity \
    WHERE wait_event = 'SyncRep' AND application_name = 'psql'";

impl Drop for Suspended {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::CONT);
    }
}

impl WalReceiver {
    pub(super) fn order(&self, order: WalReceiverOrder) -> Order {
        let (connection, _) = self.listener.accept().expect("the tap has a spare connection");
        connection.set_read_timeout(Some(TIMEOUT)).expect("the time is valid");
        send(&connection, &order, &[]);
        Order(connection)
    }

    pub(super) fn check(&self) -> ServerCheck {
        match self.order(WalReceiverOrder::Watch).next() {
            Ok(WalReceiverNews::Checked(check)) => check,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn stream(&self, from: Option<u64>) -> Order {
        let stream = self.order(WalReceiverOrder::Stream { run: self.check().run, from });
        stream.next().expect("the stream begins");
        stream
    }

    pub(super) fn prove(&self) -> u64 {
        match self.order(WalReceiverOrder::Prove(self.check().run)).next() {
            Ok(WalReceiverNews::Proved(position)) => position,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn release(&self) {
        assert_eq!(self.order(WalReceiverOrder::Release).next(), Ok(WalReceiverNews::Released));
    }
}

impl Order {
    pub(super) fn send(&self, order: WalReceiverOrder) {
        send(&self.0, &order, &[]);
    }

    pub(super) fn next(&self) -> WalReceiverReply {
        self.next_with_payload().0
    }

    /// Reads the WAL at least up to an LSN.
    pub(super) fn wal_until(&self, end: u64) -> Result<Vec<u8>, WalReceiverObstacle> {
        let mut wal = Vec::new();
        loop {
            let (reply, bytes) = self.next_with_payload();
            let WalReceiverNews::Wal(chunk) = reply? else { panic!("a stream has only log") };
            wal.extend_from_slice(&bytes);
            if chunk.start + bytes.len() as u64 >= end {
                return Ok(wal);
            }
        }
    }

    fn next_with_payload(&self) -> (WalReceiverReply, Vec<u8>) {
        receive(&self.0).expect("the tap replies")
    }
}

pub(super) fn until(what: &str, mut condition: impl FnMut() -> bool) {
    jaco_lab::until(what, TIMEOUT, || Ok(condition().then_some(()))).expect("it happens");
}

/// Waits for the success of a client.
pub(super) fn succeeds(mut client: Child) {
    until("the client to end", || matches!(client.try_wait(), Ok(Some(_))));
    assert!(client.wait().expect("it has ended").success());
}
