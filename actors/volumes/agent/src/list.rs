//! Lists the backups of a repository.

use crate::daemon::Daemon;
use crate::repository;
use jaco_agent_protocol::Repository;
use jaco_model::Fault;
use jaco_model::entity::Backup;

/// Returns the backups, oldest first.
pub(crate) fn run(daemon: &Daemon, repository: &Repository) -> Result<Vec<Backup>, Fault> {
    let Some(opened) = repository::open(daemon, repository)? else { return Ok(Vec::new()) };
    let mut snapshots = opened.get_all_snapshots().map_err(repository::fault)?;
    snapshots.sort_by_key(|snapshot| (snapshot.time.timestamp(), snapshot.id));
    Ok(snapshots.iter().map(repository::describe).collect())
}
