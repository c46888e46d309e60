//! Reads the catalogs of any number of repositories in one target, with one connection and one agent.
//!
//! A request looks into each repository that its groups may have had, and few of those exist. The
//! agent starts only for the first that does.

use crate::agent::{IdleAgent, Mounts, unexpected};
use crate::target::OpenTarget;
use crate::volumes::Volumes;
use futures_util::{StreamExt, stream};
use jaco_model::catalog::{Catalog, Catalogs};
use jaco_model::entity::GroupKey;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_targets::{Location, Patience};
use jaco_wire::agent::{Outcome, Repository, Task};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// The repositories whose existence is tested at a time.
const PROBES_AT_ONCE: usize = 16;

/// The part of the work that is in progress, which has the blame if the time runs out.
#[derive(Clone, Copy, Debug)]
enum Stage {
    Queued,
    Connecting,
    StartingAgent,
    Reading,
}

/// One request, with its results so far.
struct Reader<'a> {
    volumes: &'a Volumes,
    target: &'a str,
    task: fn(Repository) -> Task,
    stage: Stage,
    catalogs: Catalogs,
}

impl Volumes {
    /// Performs `task` on the repository of each group. Those that are not read within `limit` get an
    /// error with the reason.
    pub(crate) async fn read_catalogs(
        &self,
        target: &str,
        groups: BTreeSet<GroupKey>,
        task: fn(Repository) -> Task,
        limit: Option<Duration>,
    ) -> Catalogs {
        let mut reader =
            Reader { volumes: self, target, task, stage: Stage::Queued, catalogs: Catalogs::new() };
        let limit = limit.unwrap_or(Duration::MAX);
        let fault = match timeout(limit, reader.read_all(&groups)).await {
            Ok(Ok(())) => return reader.catalogs,
            Ok(Err(fault)) => fault,
            Err(_) => reader.out_of_time(limit.into(), groups.len()),
        };
        for group in groups {
            reader.catalogs.entry(group).or_insert_with(|| Err(fault.clone()));
        }
        reader.catalogs
    }
}

impl Reader<'_> {
    /// Fails with an error that all further repositories would have.
    async fn read_all(&mut self, groups: &BTreeSet<GroupKey>) -> Result<(), Fault> {
        let _turn = self.volumes.admit_reader().await?;
        self.stage = Stage::Connecting;
        let target = self.volumes.reach_target(self.target, false, &Patience::brief()).await?;
        self.stage = Stage::Reading;
        let mut idle = None;
        for group in self.find_repositories(&target, groups).await {
            let (store, repository) = target.repository(&group.to_string());
            let task = (self.task)(repository);
            let agent = match idle.take() {
                Some(agent) => agent,
                None => self.start_agent(&task).await?,
            };
            let catalog = match agent.read(task, &*store).await {
                Ok((Outcome::Listed(catalog), agent)) => {
                    idle = Some(agent);
                    Ok(catalog)
                }
                Ok((other, _)) => Err(unexpected(&other)),
                Err(fault) => Err(fault),
            };
            self.catalogs.insert(group, catalog);
        }
        Ok(())
    }

    /// Returns the groups that have a repository, and records the results of the others.
    async fn find_repositories(
        &mut self,
        target: &OpenTarget,
        groups: &BTreeSet<GroupKey>,
    ) -> Vec<GroupKey> {
        let probes = Vec::from_iter(groups.iter().map(|group| has_repository(target, group)));
        let mut answers = stream::iter(probes).buffered(PROBES_AT_ONCE);
        let mut found = Vec::new();
        for group in groups.iter().cloned() {
            match answers.next().await.expect("there is a probe for each group") {
                Ok(true) => found.push(group),
                absent => _ = self.catalogs.insert(group, absent.map(|_| Catalog::default())),
            }
        }
        found
    }

    async fn start_agent(&mut self, task: &Task) -> Result<IdleAgent, Fault> {
        self.stage = Stage::StartingAgent;
        let agent = IdleAgent::start(self.volumes, Mounts::default(), task).await?;
        self.stage = Stage::Reading;
        Ok(agent)
    }

    fn out_of_time(&self, limit: Millis, n_groups: usize) -> Fault {
        let state = self.volumes.state();
        let location =
            state.find_target(self.target).ok().and_then(|target| target.url.parse().ok());
        let directory_node = match location {
            Some(Location::Directory { node, .. }) => Some(node),
            _ => None,
        };
        let progress = Progress {
            stage: self.stage,
            host: &self.volumes.host(),
            directory_node: directory_node.as_deref(),
            n_read: self.catalogs.len(),
            n_groups,
        };
        progress.fault(limit)
    }
}

/// The agent reports a repository that is gone, so one that was seen before counts as present.
async fn has_repository(target: &OpenTarget, group: &GroupKey) -> Result<bool, Fault> {
    let (store, repository) = target.repository(&group.to_string());
    Ok(repository.must_exist || store.read("config").await?.is_some())
}

/// The point at which a request has run out of time.
#[derive(Clone, Copy)]
struct Progress<'a> {
    stage: Stage,
    host: &'a str,
    /// The node of a `dir://` target.
    directory_node: Option<&'a str>,
    n_read: usize,
    n_groups: usize,
}

impl Progress<'_> {
    /// Blames the target only if nothing else was awaited.
    fn fault(self, limit: Millis) -> Fault {
        let Progress { host, n_read, n_groups, .. } = self;
        let message = match (self.stage, self.directory_node) {
            (Stage::Connecting, None) => {
                let message = format!("it has not answered within {limit}");
                return Fault::new(ErrorCode::TargetUnavailable, message);
            }
            (Stage::Connecting, Some(node)) => {
                format!("{node} has not started a container with its directory within {limit}")
            }
            (Stage::Queued, _) => format!("{host} has been reading other backups for {limit}"),
            (Stage::StartingAgent, _) => {
                format!("{host} has not started a container to read them within {limit}")
            }
            (Stage::Reading, _) => {
                format!("only {n_read} of {n_groups} repositories were read within {limit}")
            }
        };
        let hint = "`jaco volume backups SERVICE` has no such limit";
        Fault::new(ErrorCode::DeadlineExceeded, message).with("hint", hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_runs_out_of_time_blames_only_a_target_that_has_not_answered() {
        let reason = |stage, directory_node| {
            let progress = Progress { stage, host: "a", directory_node, n_read: 7, n_groups: 30 };
            progress.fault(Millis::secs(8)).to_string()
        };
        assert_eq!(
            [
                reason(Stage::Queued, None),
                reason(Stage::Connecting, None),
                reason(Stage::Connecting, Some("b")),
                reason(Stage::StartingAgent, Some("b")),
                reason(Stage::Reading, None),
            ],
            [
                "deadline_exceeded: a has been reading other backups for 8s",
                "target_unavailable: it has not answered within 8s",
                "deadline_exceeded: b has not started a container with its directory within 8s",
                "deadline_exceeded: a has not started a container to read them within 8s",
                "deadline_exceeded: only 7 of 30 repositories were read within 8s",
            ]
        );
    }
}
