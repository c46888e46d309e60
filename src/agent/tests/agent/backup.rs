//! Backups of a directory, which Debian's restic checks and restores.

mod commands;
mod damage;
mod extract;
mod foreign;
mod frequent;
mod holes;
mod local;
mod maintenance;
mod pauses;
mod point;
mod sync_setting;
mod target;
mod writers;

use crate::daemon::{PASSWORD, Response, TestDaemon, repository};
use crate::writer::settle;
use jaco_lab::Program;
use jaco_model::catalog::Catalog;
use jaco_model::catalog::ExportForm;
use jaco_model::command::Maintenance;
use jaco_model::entity::{Backup, Contents, Part, PartKind};
use jaco_model::spec::Capture;
use jaco_model::{Fault, Millis, WallMs};
use jaco_wire::agent::{BackUpTask, Outcome, Place, Repository, Request, Task};
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const NOW: WallMs = WallMs(1_800_000_000_000);

/// A loaded machine must not fail a test.
const PAUSE: Capture = Capture::Pause { max_pause: Millis::secs(120) };

type Done = Result<(Backup, Maintenance), Fault>;

/// A volume and its repository.
struct Site {
    daemon: TestDaemon,
    /// Not in `/tmp`, which may be a file system without trusted stamps.
    volumes: TempDir,
    data: PathBuf,
}

impl Site {
    fn new() -> Site {
        let volumes = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let data = volumes.path().join("data");
        fs::create_dir(&data).expect("the directory is new");
        Site { daemon: TestDaemon::new(), volumes, data }
    }

    /// Returns a site whose volume has the file `file`.
    fn with_file(contents: impl AsRef<[u8]>) -> Site {
        let site = Site::new();
        site.write("file", contents);
        site
    }

    fn write(&self, name: impl AsRef<Path>, contents: impl AsRef<[u8]>) {
        let path = self.data.join(name);
        fs::create_dir_all(path.parent().expect("it is absolute")).expect("a directory");
        fs::write(path, contents).expect("the volume is writable");
    }

    fn place(&self, key: &str) -> Place {
        let kind = PartKind::Volume(key.to_owned());
        let part = Part { kind, service: "db".into(), target: format!("/srv/{key}"), replica: 0 };
        let directory = self.volumes.path().join(key);
        Place { part, directory, subpath: PathBuf::new(), work: self.work() }
    }

    fn work(&self) -> PathBuf {
        self.volumes.path().join("work")
    }

    fn task(&self) -> BackUpTask {
        BackUpTask {
            repository: repository(false),
            group: "shop/db".to_owned(),
            places: vec![self.place("data")],
            capture: PAUSE,
            exclude: Vec::new(),
            member_excludes: [].into(),
            contents: Contents::default(),
            now: NOW,
            timezone: "UTC".to_owned(),
            keep: None,
            is_requested: false,
            accepted: None,
            search_limit: Millis::secs(600),
            is_check_due: false,
            has_frequent: false,
            local_limits: None,
        }
    }

    /// Makes a backup that must succeed.
    fn back_up(&self) -> Backup {
        self.run(self.task()).expect("the backup succeeds").0
    }

    fn run(&self, task: BackUpTask) -> Done {
        self.run_with(task, |_, _| None)
    }

    /// Also checks the rules of every run: no spool stays, and only a success adds a snapshot.
    fn run_with(
        &self,
        task: BackUpTask,
        hook: impl FnMut(&Request, &[u8]) -> Option<Response> + Send,
    ) -> Done {
        let before = self.stored("snapshots");
        let outcome = self.daemon.run_with(Task::BackUp(task), hook);
        assert_eq!(fs::read_dir(self.work()).into_iter().flatten().count(), 0);
        match outcome {
            Ok(Outcome::BackedUp(backup, maintenance)) => Ok((backup, maintenance)),
            Ok(other) => panic!("{other:?}"),
            Err(fault) => {
                assert_eq!(self.stored("snapshots"), before, "{fault}");
                Err(fault)
            }
        }
    }

    /// Performs a task that lists the backups.
    fn catalog(&self, task: fn(Repository) -> Task) -> Catalog {
        match self.daemon.run(task(repository(true))) {
            Ok(Outcome::Listed(catalog)) => catalog,
            other => panic!("{other:?}"),
        }
    }

    fn export(&self, backup: &Backup) -> Result<(), Fault> {
        let backup = backup.id.clone();
        self.daemon
            .run(Task::Export { repository: repository(true), backup, form: ExportForm::Tar })
            .map(drop)
    }

    /// Returns the files below a directory of the repository.
    fn stored(&self, directory: &str) -> Vec<PathBuf> {
        let paths = below(&self.daemon.repository().join(directory));
        paths.into_iter().filter(|path| path.is_file()).collect()
    }

    /// Runs restic, which must succeed, and returns its output.
    fn restic(&self, arguments: &[&str]) -> String {
        let mut restic = Program::fetch("restic", "restic").expect("Debian's restic").command();
        restic.env("RESTIC_PASSWORD", PASSWORD).env("RESTIC_REPOSITORY", self.daemon.repository());
        let output = restic.args(["--no-cache", "--no-lock"]).args(arguments).output();
        let output = output.expect("restic starts");
        assert!(output.status.success(), "restic {arguments:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Returns the directory into which restic has restored the volume.
    fn restore(&self, backup: &Backup) -> PathBuf {
        let root = self.volumes.path().join(&backup.id);
        self.restic(&["restore", &backup.id, "--target", &root.to_string_lossy()]);
        root.join("volumes/data")
    }

    fn restored(&self, backup: &Backup, name: &str) -> String {
        self.restic(&["dump", &backup.id, &format!("/volumes/data/{name}")])
    }
}

/// Returns all paths below a directory, sorted.
pub(crate) fn below(directory: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        paths.push(entry.path());
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            paths.extend(below(&entry.path()));
        }
    }
    paths.sort();
    paths
}

/// Returns bytes that do not compress.
fn noise(seed: u8, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().update(&[seed]).finalize_xof().fill(&mut bytes);
    bytes
}
