//! Lists, checks, exports and extracts the backups in a target. Any node can, because no data in use
//! is involved.

use crate::agent::{Agent, Mounts, Session, unexpected};
use crate::volumes::Volumes;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_model::catalog::{Catalog, Catalogs, ExportForm, Extraction};
use jaco_model::entity::GroupKey;
use jaco_model::spec::IdShift;
use jaco_model::{ErrorCode, Fault};
use jaco_peers::rpc::Items;
use jaco_runtime::AgentSource;
use jaco_targets::Patience;
use jaco_wire::agent::{Answer, ExtractTask, IdShifts, Request, Task};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::{SemaphorePermit, mpsc};

/// The lists and exports that a node serves at a time.
pub(crate) const READERS_MAX: usize = 6;
/// The time for which a further one waits.
const ADMIT_TIMEOUT: Duration = Duration::from_mins(1);

impl Volumes {
    /// Returns the backups of each group, or the reason why they were not read within `limit`.
    pub async fn list_backups(
        self,
        target: String,
        groups: BTreeSet<GroupKey>,
        limit: Option<Duration>,
    ) -> Result<Catalogs, Fault> {
        let worker = self.worker.clone();
        let listed =
            async move { Ok(self.read_catalogs(&target, groups, Task::List, limit).await) };
        worker.run(listed).await
    }

    /// Returns the backups of a group, after reading all their data. Damage raises the alert.
    pub async fn check_backups(self, target: String, group: GroupKey) -> Result<Catalog, Fault> {
        let worker = self.worker.clone();
        let checked = worker.run(async move {
            let groups = BTreeSet::from([group.clone()]);
            let mut catalogs = self.read_catalogs(&target, groups, Task::Check, None).await;
            let checked = catalogs.remove(&group).expect("each group has a result");
            let finding = match &checked {
                Ok(catalog) => {
                    catalog.damage().map(|cause| Fault::new(ErrorCode::BackupInvalid, cause))
                }
                Err(fault) => Some(fault.clone()),
            };
            if let Some(fault) = finding {
                self.report_if_damage(&target, &group.to_string(), &fault).await;
            }
            checked
        });
        checked.await
    }

    /// Returns a backup as a tar, or only its dump. A failure after the first bytes ends the stream.
    pub async fn export_backup(
        self,
        target: String,
        group: GroupKey,
        backup: String,
        form: ExportForm,
    ) -> Result<Items<Vec<u8>>, Fault> {
        let mut output = self.worker.clone().stream(|output| async move {
            let _reader = self.admit_reader().await?;
            let (store, repository) =
                self.open_backup(&target, &group.to_string(), &backup, &Patience::brief()).await?;
            let task = Task::Export { repository, backup, form };
            let agent = Agent::start(&self, Mounts::default(), task).await?;
            let exported = agent.run(Some(&*store), &Export(output)).await;
            if let Err(fault) = &exported {
                self.report_if_damage(&target, &group.to_string(), fault).await;
            }
            exported.map(drop)
        });
        let first = output.try_next().await?;
        Ok(stream::iter(first.map(Ok)).chain(output).boxed())
    }

    /// Restores files of a backup into a volume, for containers whose root has the ids `to`.
    pub async fn extract_backup(
        self,
        extraction: Extraction,
        volume: String,
        to: IdShift,
    ) -> Result<(), Fault> {
        let Extraction { target, group, backup, replay, id_shift, mounts: saved } = extraction;
        let worker = self.worker.clone();
        let extracted = worker.run(async move {
            let _reader = self.admit_reader().await?;
            let path = group.to_string();
            let (store, repository) =
                self.open_backup(&target, &path, &backup, &Patience::brief()).await?;
            let mut mounts = Mounts::default();
            let directory = mounts.writable(AgentSource::Volume(volume));
            let id_shifts = IdShifts { from: id_shift, to };
            let task =
                ExtractTask { repository, backup, replay, directory, mounts: saved, id_shifts };
            let agent = Agent::start(&self, mounts, Task::Extract(task)).await?;
            let outcome = agent.run(Some(&*store), &()).await;
            if let Err(fault) = &outcome {
                self.report_if_damage(&target, &path, fault).await;
            }
            outcome.map(drop)
        });
        extracted.await
    }

    /// Waits until this node runs few enough agents for requests, each of which takes memory.
    pub(crate) async fn admit_reader(&self) -> Result<SemaphorePermit<'_>, Fault> {
        match tokio::time::timeout(ADMIT_TIMEOUT, self.readers.acquire()).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => Err(too_many_readers(&self.host())),
        }
    }
}

fn too_many_readers(host: &str) -> Fault {
    let message = format!("{host} reads {READERS_MAX} backups already");
    Fault::new(ErrorCode::TooManyRequests, message).with_retry_after_seconds(5)
}

struct Export(mpsc::Sender<Vec<u8>>);

impl Session for Export {
    async fn answer(&self, request: Request, payload: Bytes) -> Result<(Answer, Bytes), Fault> {
        let Request::Output = request else { return Err(unexpected(&request)) };
        let sent = self.0.send(payload.into()).await;
        sent.map_err(|_| Fault::new(ErrorCode::Canceled, "the client has left"))?;
        Ok((Answer::Done, Bytes::new()))
    }
}
