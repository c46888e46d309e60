//! Finds the programs on this node that keep acknowledged writes off their mounts, and reports them.
//!
//! | program | sign |
//! |---|---|
//! | Redis, Valkey | its process has no append-only file open |
//! | SQLite | a file that is mounted alone begins with its header |
//! | any | its mount table has another inode than the host path of a bind |
//! | PostgreSQL with `sync` | the checks of its WAL receiver |

use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_kit::Stopwatch;
use jaco_model::Fault;
use jaco_model::command::DataReport;
use jaco_model::data::{DataSource, PathType};
use jaco_model::entity::{GroupKey, Instance, Volatility, WritableMount};
use jaco_runtime::{Engine, path_type, replaced_mounts};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A new container is examined after this time, and then ever more rarely, because a program may
/// start late or create its database at the first request.
const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_mins(5);
const TIMEOUT: Duration = Duration::from_secs(20);

const REDIS_NAMES: [&str; 2] = ["redis-server", "valkey-server"];
/// Prints the append-only files that the process `$1` has open. Redis keeps them in its working
/// directory, from version 7 one level down. A small image may have no program but its shell.
const OPEN_APPEND_ONLY_FILES: &str = r#"
    for file in /proc/"$1"/cwd/*.aof /proc/"$1"/cwd/*/*.aof; do
        for open in /proc/"$1"/fd/*; do
            if [ "$file" -ef "$open" ]; then echo "$file"; fi
        done
    done"#;

const SQLITE_HEADER: &[u8] = b"SQLite format 3\0";

/// The times at which one container is examined.
struct Schedule {
    since: Stopwatch,
    interval: Duration,
}

/// The result of one examination.
struct Findings {
    volatility: Vec<Volatility>,
    replaced_mounts: Vec<String>,
}

/// Runs for the life of the daemon. Without a standby or a backup, only a new state wakes it.
pub(crate) async fn report(volumes: &Volumes) -> ! {
    // A restart in place may end a finding, so each start has its own schedule.
    let start_of = |instance: &Instance| (instance.id.clone(), instance.status.started_at);
    let mut schedules = BTreeMap::new();
    loop {
        volumes.until(|state| has_protected_data(volumes, state)).await;
        let instances = protected_instances(volumes, &volumes.state());
        schedules.retain(|start, _| instances.iter().any(|(_, known)| start_of(known) == *start));
        for (group, instance) in instances {
            let first = || Schedule { since: Stopwatch::start(), interval: INTERVAL_MIN };
            let schedule = schedules.entry(start_of(&instance)).or_insert_with(first);
            if schedule.since.elapsed() < schedule.interval {
                continue;
            }
            let interval = (schedule.interval * 2).min(INTERVAL_MAX);
            *schedule = Schedule { since: Stopwatch::start(), interval };
            let Ok(Ok(found)) = timeout(TIMEOUT, examine(volumes, &group, &instance)).await else {
                continue;
            };
            let Findings { volatility, replaced_mounts } = found;
            let Instance { id, status, .. } = instance;
            if volatility == status.volatility && replaced_mounts == status.replaced_mounts {
                continue;
            }
            let report = DataReport::Examined { instance: id, volatility, replaced_mounts };
            if let Err(fault) = volumes.report(report).await {
                tracing::warn!(%group, %fault, "cannot report the writes that no copy has");
            }
        }
        sleep(INTERVAL_MIN).await;
    }
}

fn has_protected_data(volumes: &Volumes, state: &State) -> bool {
    let Some(me) = volumes.cluster.me() else { return false };
    let is_protected = |instance: &Instance| {
        let Instance { deployment, service, status, .. } = instance;
        !status.mounts.is_empty()
            && (state.standby_spec_of(deployment, service).is_some()
                || state.backup_spec_of(deployment, service).is_some())
    };
    state.instances_on(&me).any(|own| is_protected(own))
}

fn protected_instances(volumes: &Volumes, state: &State) -> Vec<(GroupKey, Instance)> {
    let me = volumes.cluster.me();
    let own = me.iter().flat_map(|me| state.instances_on(me));
    let with_mounts = own.filter(|instance| !instance.status.mounts.is_empty());
    let deployments = BTreeSet::from_iter(with_mounts.map(|instance| &instance.deployment));
    let mut all = Vec::new();
    for group in deployments.into_iter().flat_map(|name| state.groups_of(name)) {
        if group.node != me || (group.standby.is_none() && group.backup.is_none()) {
            continue;
        }
        for instance in state.group_instances(&group) {
            let is_running =
                instance.status.state.is_ready() && Some(&instance.node) == me.as_ref();
            if is_running && instance.run.is_none() && !instance.status.mounts.is_empty() {
                all.push((group.key.clone(), instance.clone()));
            }
        }
    }
    all
}

/// Runs each check. One that fails, as in a container that is paused or has no shell, keeps its last
/// finding, and does not hold back the others.
async fn examine(
    volumes: &Volumes,
    group: &GroupKey,
    instance: &Instance,
) -> Result<Findings, Fault> {
    let engine = volumes.engine().await?;
    let was_found = |finding: &Volatility| instance.status.volatility.contains(finding);
    let mut volatility = Vec::new();
    let mut record = |finding: Volatility, check: Result<bool, Fault>| {
        if check.unwrap_or_else(|_| was_found(&finding)) {
            volatility.push(finding);
        }
    };
    record(Volatility::NoAppendOnlyFile, lacks_append_only_file(volumes, &engine, instance).await);
    for mount in &instance.status.mounts {
        let is_lone = is_lone_sqlite_file(&engine, instance, mount).await;
        record(Volatility::SqliteJournal(mount.target.clone()), is_lone);
    }
    if let Some(of_server) = volumes.standbys.volatility_of_server(group) {
        let processes = engine.postgres_processes(&instance.id).await.map_err(engine_fault);
        let is_server = processes.map(|processes| !processes.is_empty());
        for finding in of_server {
            record(finding, is_server.clone());
        }
    }
    let replaced_mounts = match replaced_paths(instance).await {
        Ok(replaced) => replaced.into_iter().map(|mount| mount.target.clone()).collect(),
        Err(_) => instance.status.replaced_mounts.clone(),
    };
    Ok(Findings { volatility, replaced_mounts })
}

/// Returns the binds of an instance whose host path has been replaced since its start.
pub(crate) async fn replaced_paths(instance: &Instance) -> Result<Vec<&WritableMount>, Fault> {
    let Some(container) = &instance.status.container_id else { return Ok(Vec::new()) };
    replaced_mounts(container, &instance.status.mounts).await.map_err(engine_fault)
}

async fn lacks_append_only_file(
    volumes: &Volumes,
    engine: &Engine,
    instance: &Instance,
) -> Result<bool, Fault> {
    let Some(container) = &instance.status.container_id else { return Ok(false) };
    let processes = engine.processes_named(container, &REDIS_NAMES).await.map_err(engine_fault)?;
    let Some(server) = processes.first() else { return Ok(false) };
    let state = volumes.state();
    let command = state.spec_of(instance).and_then(|spec| spec.container.command.as_deref());
    if is_only_cache(command.unwrap_or_default()) {
        return Ok(false);
    }
    // Only its own user may read the descriptors of a process.
    let command =
        ["sh", "-c", OPEN_APPEND_ONLY_FILES, "sh", &server.pid.to_string()].map(str::to_owned);
    let mut output =
        volumes.driver()?.run_for_output(instance, &command, Some(&server.owner)).await?;
    let mut listing = Vec::new();
    while let Some(bytes) = output.next().await? {
        listing.extend_from_slice(&bytes);
    }
    Ok(listing.is_empty())
}

/// Returns true if the command turns the snapshots off too, so that its user expects to keep nothing.
fn is_only_cache(command: &[String]) -> bool {
    let in_words =
        command.array_windows().any(|[flag, value]| flag == "--save" && value.is_empty());
    let in_script =
        |script: &String| script.contains("--save ''") || script.contains(r#"--save """#);
    in_words || command.iter().any(in_script)
}

async fn is_lone_sqlite_file(
    engine: &Engine,
    instance: &Instance,
    mount: &WritableMount,
) -> Result<bool, Fault> {
    let is_above = |other: &WritableMount| {
        other.target != mount.target && Path::new(&mount.target).starts_with(&other.target)
    };
    // In another mount, the journal is copied with that one.
    if !DataSource::parse(&mount.source).is_directory()
        || instance.status.mounts.iter().any(is_above)
        || path_type(Some(engine), &mount.source).await != Some(PathType::File)
    {
        return Ok(false);
    }
    let head = engine.file_head(&mount.source).await.map_err(engine_fault)?;
    Ok(head.starts_with(SQLITE_HEADER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_save_declares_a_cache() {
        let is_cache = |words: &[&str]| {
            is_only_cache(&Vec::from_iter(words.iter().map(|word| (*word).to_owned())))
        };
        assert!(is_cache(&["redis-server", "--save", ""]));
        assert!(is_cache(&["sh", "-c", "redis-server --save '' --port 1"]));
        assert!(!is_cache(&["redis-server", "--save", "60", "1"]));
        assert!(!is_cache(&[]));
    }
}
