//! The directory of a kept log: `DEPLOYMENT/SERVICE/INSTANCE_REMOVED_EPOCH_INDEX`.
//!
//! The names have enough to read and to remove a log whose record is damaged.

use jaco_model::{InstanceId, RunId, WallMs};
use jaco_runtime_core::kept_logs::{GapCause, KeptLog, KeptRun, Part, Span};
use jaco_state::StatePosition;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The files of one log. All methods block.
#[derive(Clone, Debug)]
pub(super) struct LogDirectory(pub(super) PathBuf);

impl LogDirectory {
    pub(super) fn of(root: &Path, log: &KeptLog) -> LogDirectory {
        let StatePosition { epoch, index } = log.position;
        let name = format!("{}_{}_{epoch}_{index}", log.instance, log.removed_at.0);
        LogDirectory(root.join(log.deployment.as_str()).join(log.service.as_str()).join(name))
    }

    /// Returns the records of all logs, and removes what an interrupted step has left.
    pub(super) fn load_all(root: &Path) -> Vec<KeptLog> {
        let services = children(root).into_iter().flat_map(|deployment| children(&deployment));
        let logs = services.flat_map(|service| children(&service));
        logs.filter_map(|path| LogDirectory(path).load(root)).collect()
    }

    pub(super) fn record(&self) -> PathBuf {
        self.0.join("log.json")
    }

    /// The lines in the format of the driver `json-file`, until they are packed.
    pub(super) fn raw(&self) -> PathBuf {
        self.0.join("raw")
    }

    pub(super) fn part(&self, part: &Part) -> PathBuf {
        let Part { number, span, lines, .. } = part;
        self.0.join(format!("{number:06}_{}_{}_{lines}.zst", span.first_ns, span.last_ns))
    }

    /// Stores a record without a wait for the disk, which a rollout would share.
    pub(super) fn write_record(&self, log: &KeptLog) -> io::Result<()> {
        self.create()?;
        let partial = self.record().with_extension("new");
        fs::write(&partial, serde_json::to_vec(log)?)?;
        fs::rename(partial, self.record())
    }

    /// Stores a record durably, and then removes the files that it does not name.
    pub(super) fn commit(&self, log: &KeptLog) {
        let write = || {
            self.create()?;
            jaco_kit::write_atomic(&self.record(), &serde_json::to_vec(log)?)
        };
        let written = write();
        self.remove_unnamed(log);
        // A full disk may have room now.
        if let Err(error) = written.or_else(|_| write()) {
            tracing::warn!(%error, path = %self.0.display(), "cannot write the record of a log");
        }
    }

    /// Removes the log. Its record goes last, so that the next sweep repeats an interrupted removal.
    pub(super) fn remove(&self) -> io::Result<()> {
        self.remove_all_but(&[self.record()]);
        match fs::remove_dir_all(&self.0) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        for parent in self.0.ancestors().skip(1).take(2) {
            // This fails while the service or the deployment has other logs.
            let _ = fs::remove_dir(parent);
        }
        Ok(())
    }

    fn create(&self) -> io::Result<()> {
        let create = || fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0);
        // The removal of another log may take an empty parent away.
        create().or_else(|_| create())
    }

    fn remove_unnamed(&self, log: &KeptLog) {
        let mut named: Vec<PathBuf> = log.parts.iter().map(|part| self.part(part)).collect();
        named.push(self.record());
        if !log.is_packed {
            named.push(self.raw());
        }
        self.remove_all_but(&named);
    }

    fn remove_all_but(&self, kept: &[PathBuf]) {
        for path in children(&self.0).iter().filter(|path| !kept.contains(path)) {
            if let Err(error) = fs::remove_file(path) {
                tracing::warn!(%error, path = %path.display(), "cannot remove a file of a log");
            }
        }
    }

    fn load(&self, root: &Path) -> Option<KeptLog> {
        let bytes = fs::read(self.record()).unwrap_or_default();
        match serde_json::from_slice::<KeptLog>(&bytes) {
            Ok(log) if LogDirectory::of(root, &log).0 == self.0 => {
                self.remove_unnamed(&log);
                Some(log)
            }
            _ => self.recover(),
        }
    }

    /// Builds a record from the names of the files.
    fn recover(&self) -> Option<KeptLog> {
        let mut names = self.0.iter().rev().map(|name| name.to_str());
        let fields: Vec<&str> = names.next()??.rsplitn(4, '_').collect();
        let [index, epoch, removed_ms, instance] = fields[..] else { return None };
        let instance: InstanceId = instance.parse().ok()?;
        let removed_at = WallMs(removed_ms.parse().ok()?);
        let files = children(&self.0);
        let mut log = KeptLog {
            service: names.next()??.into(),
            deployment: names.next()??.into(),
            run: run_named_by(&instance).map(KeptRun::unknown),
            container: format!("{instance}_{removed_ms}"),
            instance,
            position: StatePosition { epoch: epoch.parse().ok()?, index: index.parse().ok()? },
            placed_at: removed_at,
            removed_at,
            life: Span::between(Some(removed_at), Some(removed_at)),
            is_packed: !files.contains(&self.raw()),
            parts: Vec::new(),
            gaps: Vec::new(),
        };
        if log.is_packed {
            log.parts = files.iter().filter_map(|path| part_at(path)).collect();
            log.parts.sort_by_key(|part| part.number);
            if log.parts.is_empty() && !files.contains(&self.record()) {
                // The daemon has ended before the first write, or in the removal.
                let _ = self.remove();
                return None;
            }
        }
        log.life = log.span();
        log.placed_at = WallMs(log.life.first_ns / 1_000_000);
        log.add_gap(log.life, GapCause::Damaged);
        Some(log)
    }
}

/// Returns the run of an instance that is no replica, such as `shop-web.run7.g1`.
pub(super) fn run_named_by(instance: &InstanceId) -> Option<RunId> {
    let name = instance.replica.as_str();
    name.rsplit_once(".run")?.1.parse::<u64>().ok()?;
    Some(RunId::new(name))
}

fn part_at(path: &Path) -> Option<Part> {
    let mut fields = path.file_name()?.to_str()?.strip_suffix(".zst")?.split('_');
    let mut next = || fields.next()?.parse::<u64>().ok();
    Some(Part {
        number: next()?.try_into().ok()?,
        span: Span { first_ns: next()?, last_ns: next()? },
        lines: next()?,
        bytes: path.metadata().ok()?.len(),
    })
}

fn children(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory);
    let paths = entries.and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    paths.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(%error, path = %directory.display(), "cannot list kept logs");
        }
        Vec::new()
    })
}
