//! The processes, files and socket of the server, which the WAL receiver reaches through `/proc`.

use super::failed;
use jaco_kit::with_short_path;
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::files::{PID, RECOVERY_SIGNAL, STANDBY_SIGNAL, TABLESPACES, VERSION, WAL};
use jaco_postgres::pid_file::{self, Line};
use jaco_postgres::version;
use jaco_wire::agent::{WalReceiverObstacle, WalReceiverTask};
use rustix::fs::OFlags;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Component, Path, PathBuf};

const FILE_BYTES_MAX: u64 = 1 << 20;
/// The most links in one path, as in Linux.
const LINKS_MAX: usize = 40;

// The fields of proc_pid_stat(5) after the name, from 0.
const STATE_FIELD: usize = 0;
const PARENT_FIELD: usize = 1;
const START_FIELD: usize = 19;

/// One start of a server.
#[derive(Clone)]
pub(super) struct Server {
    task: WalReceiverTask,
    /// The clock ticks from the boot to the start, which tell it from a later process with its id.
    start_ticks: Option<String>,
    /// The data directory in the replica.
    pub(super) directory: PathBuf,
}

impl Server {
    pub(super) fn reach(task: &WalReceiverTask) -> Result<Server, Fault> {
        // A server works in its data directory.
        let directory = fs::read_link(format!("/proc/{}/cwd", task.pid)).map_err(|error| {
            let message = format!("cannot reach the files of PostgreSQL through /proc: {error}");
            Fault::new(ErrorCode::DockerError, message)
        })?;
        Ok(Server { task: task.clone(), start_ticks: stat_field(task.pid, START_FIELD), directory })
    }

    pub(super) fn is_alive(&self) -> bool {
        stat_field(self.task.pid, STATE_FIELD).is_some_and(|state| state != "Z")
            && stat_field(self.task.pid, START_FIELD) == self.start_ticks
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.read_text(PID).is_ok_and(|text| pid_file::is_stopping(&text))
    }

    pub(super) fn version(&self) -> Result<u32, WalReceiverObstacle> {
        version::of_file(&self.read_text(VERSION)?).ok_or(WalReceiverObstacle::UnknownVersion)
    }

    pub(super) fn user(&self) -> Result<String, WalReceiverObstacle> {
        let Some(file) = &self.task.user_file else { return Ok(self.task.user.clone()) };
        let bytes = self.in_replica(Path::new(file)).and_then(|path| read(&path));
        let bytes = bytes.map_err(|error| {
            failed("read `POSTGRES_USER_FILE`", format!("{error}; set `standby.user`"))
        })?;
        Ok(String::from_utf8_lossy(&bytes).trim_end_matches('\n').to_owned())
    }

    /// Returns [`jaco_wire::agent::ServerRun::id`].
    pub(super) fn run_id(&self) -> Result<u64, WalReceiverObstacle> {
        let facts =
            (self.pid_file_line(Line::StartTime)?, &self.start_ticks, self.tablespaces_stamp()?);
        let facts = serde_json::json!(facts).to_string();
        let mut id = [0; 8];
        blake3::Hasher::new().update(facts.as_bytes()).finalize_xof().fill(&mut id);
        Ok(u64::from_be_bytes(id))
    }

    /// Returns a value that changes before the server logs a new or dropped tablespace.
    pub(super) fn tablespaces_stamp(&self) -> Result<(i64, i64), WalReceiverObstacle> {
        let links = fs::metadata(self.in_data(TABLESPACES));
        let links = links.map_err(|error| unreadable(TABLESPACES, &error))?;
        Ok((links.mtime(), links.mtime_nsec()))
    }

    pub(super) fn free_bytes(&self) -> Result<u64, WalReceiverObstacle> {
        let wal = self.in_replica(&self.directory.join(WAL));
        let disk = wal.and_then(|wal| Ok(rustix::fs::statvfs(wal)?));
        let disk = disk.map_err(|error| unreadable(WAL, &error))?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    pub(super) fn connect(&self) -> Result<UnixStream, WalReceiverObstacle> {
        self.require_production()?;
        let directory = self.pid_file_line(Line::SocketDirectory)?;
        // An abstract socket is in the replica's network namespace.
        if directory.is_empty() || directory.starts_with('@') {
            return Err(WalReceiverObstacle::Refused {
                message: "it has no socket file".to_owned(),
                remedy: "begin `unix_socket_directories` with a directory".to_owned(),
            });
        }
        let port: u16 =
            self.pid_file_line(Line::Port)?.parse().map_err(|_| WalReceiverObstacle::NotReady)?;
        let name = pid_file::socket_name(port);
        self.in_replica(&self.directory.join(directory))
            .and_then(|found| with_short_path(&found, &name, |path| UnixStream::connect(path)))
            .map_err(|error| failed("connect to the socket", error))
    }

    fn require_production(&self) -> Result<(), WalReceiverObstacle> {
        let has = |name| self.in_data(name).try_exists().map_err(|error| unreadable(name, &error));
        if has(STANDBY_SIGNAL)? {
            return Err(WalReceiverObstacle::Failed(
                "PostgreSQL is a standby of another server".to_owned(),
            ));
        }
        if has(RECOVERY_SIGNAL)? || !pid_file::is_ready(&self.read_text(PID)?) {
            return Err(WalReceiverObstacle::NotReady);
        }
        Ok(())
    }

    /// Has all processes of the server read their settings again.
    pub(super) fn reload(&self) -> Result<(), WalReceiverObstacle> {
        if !self.is_alive() {
            return Err(WalReceiverObstacle::NotReady);
        }
        hang_up(self.task.pid).map_err(|error| failed("signal the server", error))
    }

    /// Like [`Server::reload`] for the checkpointer alone. Returns its process, if it was signalled.
    pub(super) fn reload_checkpointer(&self) -> Option<u32> {
        let parent = Some(self.task.pid.to_string());
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(|pid| stat_field(*pid, PARENT_FIELD) == parent)
            .find(|pid| is_checkpointer(*pid))
            .filter(|pid| hang_up(*pid).is_ok())
    }

    /// Returns the WAL receiver's path of a file in the data directory.
    pub(super) fn in_data(&self, name: &str) -> PathBuf {
        format!("/proc/{}/cwd/{name}", self.task.pid).into()
    }

    /// Returns the WAL receiver's path of a file in the replica. The kernel would follow an absolute
    /// link, such as `/var/run`, from the WAL receiver's own root.
    pub(super) fn in_replica(&self, path: &Path) -> io::Result<PathBuf> {
        resolve(Path::new(&format!("/proc/{}/root", self.task.pid)), path)
    }

    fn pid_file_line(&self, line: Line) -> Result<String, WalReceiverObstacle> {
        let text = self.read_text(PID)?;
        Ok(pid_file::line(&text, line).ok_or(WalReceiverObstacle::NotReady)?.to_owned())
    }

    fn read_text(&self, name: &str) -> Result<String, WalReceiverObstacle> {
        let bytes = read(&self.in_data(name)).map_err(|error| unreadable(name, &error))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// Returns true if a process runs, waits for its disk or is stopped.
pub(super) fn is_busy(pid: u32) -> bool {
    matches!(stat_field(pid, STATE_FIELD).as_deref(), Some("R" | "D" | "T"))
}

/// Reads a small file. A pipe in its place does not block.
pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let flags = OFlags::NONBLOCK.bits().cast_signed();
    let file = File::options().read(true).custom_flags(flags).open(path)?;
    let mut bytes = Vec::new();
    if file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}

/// Follows the links in a path as a process with this root would. Linux does that only from 5.6 on.
fn resolve(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let mut resolved = PathBuf::new();
    let mut rest = path.to_owned();
    let mut links = 0;
    while links <= LINKS_MAX {
        let mut components = rest.components();
        let Some(first) = components.next() else { return Ok(root.join(resolved)) };
        let mut following = components.as_path().to_owned();
        match first {
            Component::RootDir => resolved = PathBuf::new(),
            Component::ParentDir => _ = resolved.pop(),
            Component::CurDir | Component::Prefix(_) => {}
            Component::Normal(name) => match fs::read_link(root.join(&resolved).join(name)) {
                Ok(target) => {
                    following = target.join(following);
                    links += 1;
                }
                // It is no link, or the use of the path meets the same error.
                Err(_) => resolved.push(name),
            },
        }
        rest = following;
    }
    Err(Errno::LOOP.into())
}

fn stat_field(pid: u32, index: usize) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    Some(stat.rsplit(')').next()?.split_whitespace().nth(index)?.to_owned())
}

fn is_checkpointer(pid: u32) -> bool {
    let title = fs::read_to_string(format!("/proc/{pid}/cmdline"));
    title.is_ok_and(|title| title.trim_end_matches(['\0', ' ']).ends_with(": checkpointer"))
}

fn hang_up(pid: u32) -> Result<(), Errno> {
    kill_process(Pid::from_raw(pid.cast_signed()).ok_or(Errno::SRCH)?, Signal::HUP)
}

fn unreadable(name: &str, error: &io::Error) -> WalReceiverObstacle {
    if error.kind() == ErrorKind::NotFound {
        return WalReceiverObstacle::NotReady;
    }
    failed(&format!("read {name}"), error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn links_stay_below_the_root() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        fs::create_dir(root.join("var")).unwrap();
        for (name, target) in [("debian", "/run"), ("alpine", "../run"), ("far", "../../../run")] {
            symlink(target, root.join("var").join(name)).unwrap();
            let path = Path::new("/var").join(name).join("postgresql");
            assert_eq!(resolve(root, &path).unwrap(), root.join("run/postgresql"));
        }
        symlink("/loop", root.join("loop")).unwrap();
        assert!(resolve(root, Path::new("/loop")).is_err());
    }
}
