//! Detects writes to unpacked project files, and reports them as written files.
//!
//! Each writable file has an [`Origin`] beside it. A file is written once its content differs from
//! the upload; a `touch` is no write. A file that the daemon may not read is judged by its time.
//! A file whose origin cannot be read is kept as if it were written.

use crate::archive;
use crate::calls::ReportWrites;
use crate::disk::{Disk, entries, write_durably};
use crate::error::{Error, Result, blocking};
use crate::mounts;
use crate::store::Store;
use jaco_model::command::{Command, VolumeReport};
use jaco_model::entity::Volume;
use jaco_model::spec::{FileMount, ServiceSpec};
use jaco_model::{DeploymentName, NodeId};
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The pause between checks while a container of this node can write to a file.
const INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a command waits for the checks of all nodes.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// The extension of an [`Origin`].
const ORIGIN: &str = "origin";

/// The upload from which a file was unpacked. It outlives the revision, so that a write during a
/// `delete` is still reported.
#[derive(Debug, Serialize, Deserialize)]
struct Origin {
    /// See [`FileMount::copy_name`].
    name: String,
    deployment: DeploymentName,
    /// The path in the project, such as `./users.txt`.
    path: String,
    /// BLAKE3 of the uploaded bytes.
    digest: String,
    /// The [`version`] at which the file last had those bytes.
    unchanged_at: Option<[i64; 3]>,
}

impl Store {
    /// Makes the nodes that are up report their written files, of one deployment or of all. A node
    /// that does not answer in time reports later. Returns false if no node had to be asked.
    pub async fn collect_writes(&self, deployment: Option<&DeploymentName>) -> bool {
        let state = self.state();
        let instances = state.instances.values().filter(|instance| {
            deployment.is_none_or(|name| instance.deployment == *name)
                && state.spec_of(instance).is_some_and(|service| writable(service).next().is_some())
        });
        let nodes: BTreeSet<&NodeId> =
            instances.map(|instance| &instance.node).filter(|node| state.is_alive(node)).collect();
        let check = |node: &&NodeId| self.cluster.rpc().call(node, ReportWrites);
        let checks = futures_util::future::join_all(nodes.iter().map(check));
        let _ = tokio::time::timeout(CHECK_TIMEOUT, checks).await;
        !nodes.is_empty()
    }

    /// Reports this node's newly written files, and removes those that the user has given up.
    /// An unreadable origin is an error, which is returned after the other files are reported.
    pub async fn report_writes(&self) -> Result<()> {
        let state = self.state();
        let Some(node) = self.cluster.me() else { return Ok(()) };
        if state.keyring().is_none() {
            return Ok(());
        }
        let Survey { reports, failure } = {
            let _alone = self.unpacking.lock().await;
            let state = self.state();
            let node = node.clone();
            let data_dir = self.data_dir.clone();
            self.add_origins(&state, &node).await?;
            blocking(move || Ok(survey(&state, &node, &data_dir)?)).await?
        };
        if !reports.is_empty() {
            let report = Command::Report { node, instances: Vec::new(), volumes: reports };
            self.cluster.propose(report).await.map_err(Error::Cluster)?;
        }
        failure.map_or(Ok(()), |error| Err(Error::Io(error)))
    }

    /// Runs for the life of the daemon.
    pub(crate) async fn watch_writes(&self) {
        let has_work = |state: &State| {
            self.cluster.me().is_none_or(|me| {
                let mut services =
                    state.instances_on(&me).filter_map(|instance| state.spec_of(instance));
                services.any(|service| writable(service).next().is_some())
                    || state.removals_on(&me).any(|copy| copy.is_written_file())
            })
        };
        let mut states = self.cluster.states();
        let mut has_failed = false;
        while states.wait_for(|state| state.keyring().is_some() && has_work(state)).await.is_ok() {
            let outcome = self.report_writes().await;
            if !has_failed && let Err(error) = &outcome {
                tracing::warn!(%error, "cannot report written files, and tries again");
            }
            has_failed = outcome.is_err();
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Adds the origins that files of an earlier version lack.
    async fn add_origins(&self, state: &State, node: &NodeId) -> Result<()> {
        for (spec, service) in
            state.instances_on(node).filter_map(|instance| state.specs_of(instance))
        {
            for file in writable(service) {
                let path = self.mount_path(&spec.name, file);
                if path.is_file() && lacks_origin(&path) {
                    self.fetch(&file.content).await?;
                    let deployment = spec.name.clone();
                    let file = file.clone();
                    self.on_disk(move |disk| add_origin(disk, &deployment, &file, &path)).await?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the project files that a service can write to.
fn writable(service: &ServiceSpec) -> impl Iterator<Item = &FileMount> {
    service
        .container
        .files
        .iter()
        .filter(|file| !file.read_only && file.source.project_path().is_some())
}

/// The result of checking all unpacked files.
struct Survey {
    reports: Vec<VolumeReport>,
    /// The error of an origin that cannot be read.
    failure: Option<io::Error>,
}

/// Returns the reports that bring the state up to date, after setting aside the files to remove.
fn survey(state: &State, node: &NodeId, data_dir: &Path) -> io::Result<Survey> {
    let report = |name: &str, deployment: &DeploymentName, key: &str, present| VolumeReport {
        name: name.to_owned(),
        deployment: deployment.clone(),
        key: key.to_owned(),
        driver: Volume::FILE_DRIVER.to_owned(),
        present,
    };
    let is_due = |copy: &Volume| {
        copy.is_written_file()
            && copy.removing
            && state.users_of_file(copy).all(|instance| instance.status.container_id.is_none())
    };
    let mut reports = Vec::new();
    let mut failure = None;
    let mut removed = Vec::from_iter(state.removals_on(node).filter(|copy| is_due(copy)));
    for path in entries(&data_dir.join("mounts"))? {
        let origin = match read_origin(&path) {
            Ok(Some(origin)) => origin,
            Ok(None) => continue,
            Err(error) => {
                // This file stays, and may be any of those that its deployment has given up.
                removed.retain(|copy| !mounts::belongs_to(&path, &copy.deployment));
                failure = Some(error);
                continue;
            }
        };
        match state.volumes.get(&(origin.name.clone(), node.clone())) {
            None if is_written(&path)? => {
                reports.push(report(&origin.name, &origin.deployment, &origin.path, true));
            }
            // A file that is not written was unpacked anew, for the next container.
            Some(copy) if is_due(copy) && is_written(&path)? => mounts::discard(&path, data_dir)?,
            None | Some(_) => {}
        }
    }
    reports
        .extend(removed.iter().map(|copy| report(&copy.name, &copy.deployment, &copy.key, false)));
    Ok(Survey { reports, failure })
}

/// Records the origin of an unpacked file that containers can write to.
pub(crate) fn add_origin(
    disk: &Disk,
    deployment: &DeploymentName,
    file: &FileMount,
    path: &Path,
) -> Result<()> {
    let found = path.symlink_metadata()?;
    if file.read_only || !found.is_file() || !lacks_origin(path) {
        return Ok(());
    }
    let Some(name) = file.copy_name(deployment) else { return Ok(()) };
    let origin = Origin {
        name,
        deployment: deployment.clone(),
        path: file.source.to_string(),
        digest: archive::digest_of_file(disk.reader(&file.content)?)?,
        unchanged_at: (!has_later_time(&found)).then(|| version(&found)),
    };
    Ok(write_origin(path, &origin)?)
}

/// Returns true if a container has changed the content of an unpacked file, or may have.
pub(crate) fn is_written(path: &Path) -> io::Result<bool> {
    let found = path.symlink_metadata()?;
    let mut origin = match read_origin(path) {
        Ok(Some(origin)) => origin,
        Ok(None) => return Ok(found.is_file() && has_later_time(&found)),
        // `survey` reports the error.
        Err(_) => return Ok(true),
    };
    if origin.unchanged_at == Some(version(&found)) {
        return Ok(false);
    }
    let digest = File::open(path).and_then(archive::digest);
    let is_same = digest.is_ok_and(|digest| digest == origin.digest);
    if is_same {
        origin.unchanged_at = Some(version(&found));
        write_origin(path, &origin)?;
    }
    Ok(!is_same)
}

/// Returns the path of the [`Origin`] of an unpacked file.
pub(crate) fn origin_path(path: &Path) -> PathBuf {
    path.with_added_extension(ORIGIN)
}

/// Returns true only if the origin of an unpacked file is not found.
pub(crate) fn lacks_origin(path: &Path) -> bool {
    matches!(origin_path(path).try_exists(), Ok(false))
}

/// Unpacking leaves a whole second as the time; a write does not.
fn has_later_time(found: &Metadata) -> bool {
    found.mtime_nsec() != 0
}

/// Returns the attributes that every write changes.
fn version(found: &Metadata) -> [i64; 3] {
    [found.mtime(), found.mtime_nsec(), found.len().cast_signed()]
}

fn read_origin(path: &Path) -> io::Result<Option<Origin>> {
    let path = origin_path(path);
    let decode =
        |bytes: Vec<u8>| serde_json::from_slice::<Origin>(&bytes).map_err(io::Error::other);
    match fs::read(&path).and_then(decode) {
        Ok(origin) => Ok(Some(origin)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io::Error::other(format!("cannot read {}: {error}", path.display()))),
    }
}

fn write_origin(path: &Path, origin: &Origin) -> io::Result<()> {
    write_durably(&origin_path(path), &serde_json::to_vec(origin)?)
}
