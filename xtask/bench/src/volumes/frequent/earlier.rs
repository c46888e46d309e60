//! Makes the repository of a week of frequent backups within minutes.
//!
//! The measured binary runs as the agent, and this module takes the place of its daemon, with times in
//! the past. Small files stand for the chunks of the WAL, so the index has a real number of entries.

use std::fs;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::{Context, Result, ensure};
use jaco_it::data::agent::Connection;
use jaco_it::unix_ms;
use jaco_lab::Host;
use jaco_model::entity::{Contents, Part, PartKind};
use jaco_model::spec::{Capture, SecretText};
use jaco_model::{Millis, ServiceName, WallMs};
use jaco_targets::Directory;
use jaco_wire::agent::{
    Answer, BackUpTask, FrequentOptions, MaintenanceLevel, Place, Reply, Repository, Request, Task,
};

use super::site::REPOSITORY;
use crate::volumes::agents::VERB;

/// The chunks that a minute of the measured load adds.
const CHUNKS_PER_MINUTE: u64 = 10;

/// The minutes between two prunes, which merge the index files.
const DAY: u64 = 24 * 60;

struct Past<'a> {
    binary: &'a Path,
    password: &'a str,
    directory: PathBuf,
    store: Directory,
    end: WallMs,
}

/// Returns the directory of a repository with the backups of the last `hours`.
pub(super) fn make(binary: &Path, host: &Host, password: &str, hours: u64) -> Result<PathBuf> {
    let directory = host.data_dir().join("earlier");
    for name in ["repository", "cache", "uploads"] {
        fs::create_dir_all(directory.join(name))?;
    }
    let repository = directory.join("repository");
    let store = Directory::open(&repository)?;
    let past = Past { binary, password, directory, store, end: WallMs(unix_ms()) };
    for age in (1..=hours * 60).rev() {
        let is_full_hour = age % 60 == 0;
        // Of the time before the last prune, only the backup of each hour has left a trace.
        if age <= DAY {
            let maintenance =
                if is_full_hour { MaintenanceLevel::Thin } else { MaintenanceLevel::None };
            past.back_up(age, CHUNKS_PER_MINUTE, maintenance)?;
        } else if is_full_hour {
            let maintenance =
                if age == DAY + 60 { MaintenanceLevel::Prune } else { MaintenanceLevel::None };
            past.back_up(age, 60 * CHUNKS_PER_MINUTE, maintenance)?;
        }
    }
    let count = |kind| fs::read_dir(repository.join(kind)).map(Iterator::count);
    eprintln!("there are {} snapshots and {} index files", count("snapshots")?, count("index")?);
    Ok(repository)
}

impl Past<'_> {
    /// Makes a backup of new files that is `age` minutes old.
    fn back_up(&self, age: u64, n_chunks: u64, maintenance: MaintenanceLevel) -> Result<()> {
        let uploads = self.directory.join("uploads");
        fs::remove_dir_all(&uploads).and_then(|()| fs::create_dir(&uploads))?;
        for number in 0..n_chunks {
            fs::write(uploads.join(number.to_string()), format!("{age} {number}"))?;
        }
        let time = WallMs(self.end.0 - age * 60_000);
        let cache = self.directory.join("cache");
        let options = FrequentOptions { cache, maintenance, wal_bytes_allowed: 0 };
        self.run_agent(Task::BackUpFrequently(self.task(uploads, time), options), time)
    }

    fn task(&self, directory: PathBuf, now: WallMs) -> BackUpTask {
        let part = Part {
            kind: PartKind::Volume("uploads".to_owned()),
            service: ServiceName::new("web"),
            target: "/uploads".to_owned(),
            replica: 0,
        };
        let password = SecretText::new(self.password);
        let work = self.directory.join("work");
        BackUpTask {
            repository: Repository { password, must_exist: false, is_owned: true },
            group: REPOSITORY.to_owned(),
            places: vec![Place { part: part.clone(), directory, subpath: PathBuf::new(), work }],
            capture: Capture::Live,
            exclude: Vec::new(),
            member_excludes: [].into(),
            contents: Contents { parts: vec![part], ..Contents::default() },
            now,
            timezone: "UTC".to_owned(),
            keep: None,
            is_requested: false,
            accepted: None,
            search_limit: Millis::secs(60),
            is_check_due: false,
            has_frequent: true,
            local_limits: None,
        }
    }

    fn run_agent(&self, task: Task, time: WallMs) -> Result<()> {
        let socket = self.directory.join("socket");
        let listener = UnixListener::bind(&socket)?;
        let mut agent = Command::new(self.binary).arg0("jacod").arg(VERB).arg(&socket).spawn()?;
        let task = &Mutex::new(Some(task));
        let mut status = None;
        thread::scope(|scope| -> Result<()> {
            // An agent opens connections as it needs them. One without a request says that it has ended.
            scope.spawn(|| {
                status = Some(agent.wait());
                UnixStream::connect(&socket)
            });
            let mut servers = Vec::new();
            for stream in listener.incoming() {
                let connection = Connection(stream?);
                let Ok(first) = connection.receive_with_payload() else { break };
                servers.push(scope.spawn(move || self.serve(&connection, first, task, time)));
            }
            servers.into_iter().try_for_each(|server| server.join().ok().context("a panic")?)
        })?;
        let status = status.context("no agent")??;
        ensure!(status.success(), "the agent has ended with {status}");
        Ok(fs::remove_file(socket)?)
    }

    fn serve(
        &self,
        connection: &Connection,
        first: (serde_json::Value, Vec<u8>),
        task: &Mutex<Option<Task>>,
        time: WallMs,
    ) -> Result<()> {
        let later = std::iter::from_fn(|| connection.receive_with_payload().ok());
        for (request, payload) in std::iter::once(first).chain(later) {
            let (answer, payload) = match serde_json::from_value(request)? {
                Request::Task => {
                    let task = task.lock().unwrap_or_else(PoisonError::into_inner).take();
                    (Answer::Task(Box::new(task.context("a second request")?)), Vec::new())
                }
                Request::Store(request) => self.store.call(&request, &payload)?,
                Request::Captured => (Answer::Time(time), Vec::new()),
                Request::Finish(result) => {
                    (*result).context("an earlier backup")?;
                    (Answer::Done, Vec::new())
                }
                _ => (Answer::Done, Vec::new()),
            };
            connection.send(&serde_json::to_value(Reply::Ok(answer))?, &payload)?;
        }
        Ok(())
    }
}
