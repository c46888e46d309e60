//! The backups that a node takes by itself, on `backup.schedule`.

use crate::encryption::Identities;
use crate::remote::Label;
use crate::take::{Backups, PART, Parts, Prepared};
use crate::{failed_at, internal};
use age::x25519::Identity;
use croner::Cron;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_endpoints::view::BackupImages;
use jaco_kit::task;
use jaco_model::command::Command;
use jaco_model::entity::BackupSchedule;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_state::State;
use jaco_targets::Patience;
use jiff::civil::DateTime;
use jiff::{SignedDuration, civil};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The file in the data directory that has the outcome of the last backup.
const STATUS: &str = "backups.json";

const EXTENSION: &str = ".tar.gz.age";

/// Takes the place of the time in the name of a backup that lacks a part, so that it displaces no
/// complete one.
const INCOMPLETE: &str = "incomplete";

pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(1);
pub(crate) const REPORT_EVERY: Duration = Duration::from_secs(2);

/// A failed backup is repeated after this time, unless the schedule is earlier.
const RETRY_MS: u64 = 10 * 60 * 1_000;

const COMMAND_TIMEOUT: Duration = Duration::from_hours(6);

impl Backups {
    /// Returns the state of this node's schedule, which is newer than the replicated one.
    pub fn schedule(&self) -> Option<BackupSchedule> {
        self.schedule.borrow().clone()
    }

    /// Runs this node's schedule and the cluster's, and reports their states. It never returns.
    pub fn run(&self) -> LocalBoxFuture<'_, ()> {
        // Without the box, the schedules would be compiled in the caller's crate.
        Box::pin(async move {
            tokio::join!(self.run_node_schedule(), self.report(), self.run_cluster_schedule());
        })
    }

    async fn run_node_schedule(&self) {
        let text = self.host.config.backup.schedule.trim();
        if text.is_empty() {
            return;
        }
        let stored = fs::read(self.host.config.data_dir.join(STATUS)).unwrap_or_default();
        let mut last: BackupSchedule = serde_json::from_slice(&stored).unwrap_or_default();
        last.cron = text.to_owned();
        let cron = match parse(text, self.now()) {
            Ok(cron) => cron,
            Err(fault) => return self.publish(&last, Some(fault)),
        };
        let mut due = first_due(&cron, &last, self.now());
        let daemon = Arc::new(());
        let mut checks = tokio::time::interval(CHECK_EVERY);
        checks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            checks.tick().await;
            let state = self.member.states().borrow().clone();
            let obstacle = self.required_recipients(&state, Vec::new()).err();
            let may_run = obstacle.is_none() && self.member.me().is_some() && !state.is_paused();
            // The file is still written, so a target that is only read stops no backup.
            let obstacle = obstacle.or_else(|| self.unwritable_target(&state));
            self.publish(&last, if state.cluster.is_some() { obstacle } else { None });
            // A clock that was set back must not suspend the backups.
            due = due.min(next_after(&cron, self.now()));
            if !may_run || self.now() < due {
                continue;
            }
            let now = self.now();
            // The wait for the target must not displace the next backup.
            let until_next = Duration::from_millis(next_after(&cron, now).0.saturating_sub(now.0));
            let patience = Patience::up_to(until_next);
            let outcome =
                self.take_scheduled(last_due(&cron, now), patience, Arc::downgrade(&daemon)).await;
            due = next_after(&cron, self.now());
            last.failure = outcome.err().map(|fault| fault.message);
            match last.failure {
                Some(_) => due = due.min(WallMs(self.now().0 + RETRY_MS)),
                None => last.succeeded_at = Some(self.now()),
            }
            self.store_status(&last);
            self.publish(&last, None);
        }
    }

    /// Returns the error that the next upload to `backup.to` is certain to have.
    fn unwritable_target(&self, state: &State) -> Option<Fault> {
        let fault = state.check_target_writable(&self.host.config.backup.to).err()?;
        let message = format!("backup.to: {}; {}", fault.message, fault.detail("hint")?);
        if fault.code != ErrorCode::TargetNotOwned {
            return None;
        }
        Some(Fault::new(fault.code, message))
    }

    pub(crate) fn now(&self) -> WallMs {
        WallMs(self.host.clock.wall().0)
    }

    /// Publishes the last outcome, or the reason why no backup can be taken.
    fn publish(&self, last: &BackupSchedule, obstacle: Option<Fault>) {
        let failure = obstacle.map(|fault| fault.message).or_else(|| last.failure.clone());
        let schedule = BackupSchedule { failure: failure.clone(), ..last.clone() };
        let before = self.schedule.send_replace(Some(schedule));
        let earlier_failure = before.and_then(|schedule| schedule.failure);
        if failure != earlier_failure
            && let Some(error) = failure
        {
            tracing::error!(target: crate::LOG_TARGET, error, "scheduled backups fail");
        }
    }

    fn store_status(&self, last: &BackupSchedule) {
        let path = self.host.config.data_dir.join(STATUS);
        let bytes = serde_json::to_vec(last);
        if let Err(error) = jaco_kit::write_atomic(&path, &bytes.unwrap_or_default()) {
            tracing::warn!(target: crate::LOG_TARGET, %error, "cannot store the outcome of the last backup");
        }
    }

    /// Keeps this node's record in the state equal to its schedule.
    async fn report(&self) {
        loop {
            tokio::time::sleep(REPORT_EVERY).await;
            let state = self.member.states().borrow().clone();
            let schedule = self.schedule();
            let Some(node) = self.member.me().and_then(|me| state.nodes.get(&me)) else { continue };
            if node.backups != schedule {
                let report = Command::ReportBackups { node: node.id.clone(), schedule };
                // The next round repeats it.
                let _ = self.member.propose(report).await;
            }
        }
    }

    /// Writes a backup, reads it back, removes the oldest ones, and passes it to `backup.to` and
    /// `backup.command`. The file is named after the time at which it was due, so that a repeated
    /// attempt displaces no earlier one.
    async fn take_scheduled(
        &self,
        due: WallMs,
        patience: Patience,
        daemon: Weak<()>,
    ) -> Result<(), Fault> {
        let config = &self.host.config;
        let source = self.member.source().await?;
        let recipients = self.required_recipients(&source.state, Vec::new())?;
        let prepared = self.prepare(source, recipients, BackupImages::Needed).await?;
        let meta = prepared.meta.clone();
        let directory = self.directory()?;
        let label = self.label(&prepared, Some(due));
        jaco_content::check_space(&directory, meta.content_bytes)?;
        let cluster = meta.cluster_id.split('-').next().unwrap_or_default();
        let prefix = format!("jaco-{cluster}-{}_", label.host);
        let time = if meta.missing.is_empty() { &file_time(due) } else { INCOMPLETE };
        let path = directory.join(format!("{prefix}{time}{EXTENSION}"));
        let partial = directory.join(format!(".{prefix}partial"));
        let written = write_checked(prepared, &partial, daemon).await;
        let stored = written.and_then(|()| rename_durably(&partial, &path, &directory));
        stored.inspect_err(|_| _ = fs::remove_file(&partial))?;
        tracing::info!(target: crate::LOG_TARGET, path = %path.display(), "a backup was written");
        prune(&directory, &prefix, (&path, config.backup.keep)).map_err(failed_at(&directory))?;
        // Each makes its own copy, so the failure of one does not stop the other.
        let uploaded = self
            .upload_file(&path, &label, patience)
            .await
            .map_err(|fault| Fault { message: format!("backup.to: {}", fault.message), ..fault });
        let outcome = uploaded.and(run_command(&config.backup.command, &path).await);
        let complete = outcome.is_ok() && meta.missing.is_empty();
        self.record(meta.snapshot_index, complete).await;
        if let [first, rest @ ..] = meta.missing.as_slice() {
            return Err(incomplete(first, rest.len()));
        }
        outcome
    }

    /// Copies a file to the target of `backup.to`, and removes the oldest backups there.
    async fn upload_file(
        &self,
        path: &Path,
        label: &Label,
        patience: Patience,
    ) -> Result<(), Fault> {
        let settings = &self.host.config.backup;
        if settings.to.is_empty() {
            return Ok(());
        }
        let destination = self.destination(&settings.to, patience).await?;
        let (name, _) = destination.upload(read(path).await?, label, self.now()).await?;
        tracing::info!(target: crate::LOG_TARGET, to = settings.to, name, "a backup was uploaded");
        destination.forget((&name, label), settings.keep, self.now()).await
    }

    fn directory(&self) -> Result<PathBuf, Fault> {
        let directory = backup_directory(&self.host.config);
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.map_err(failed_at(&directory))?;
        Ok(directory)
    }

    /// Audits a backup, if the cluster can write.
    pub(crate) async fn record(&self, index: u64, complete: bool) {
        let Some(node) = self.member.me() else { return };
        let command = Command::RecordBackup { node, index, encrypted: true, complete };
        if let Err(fault) = self.member.propose(command).await {
            tracing::warn!(target: crate::LOG_TARGET, %fault, "the backup is not in the audit log");
        }
    }
}

pub(crate) fn incomplete(first_missing: &str, others: usize) -> Fault {
    let more = if others == 0 { String::new() } else { format!(" and {others} more") };
    Fault::new(ErrorCode::BackupIncomplete, format!("the backup lacks {first_missing}{more}"))
}

/// Checks a value of `backup.schedule` that is not empty.
pub fn check_schedule(text: &str) -> Result<(), Fault> {
    parse(text, WallMs(0)).map(drop)
}

/// Parses a cron expression that has a next time.
fn parse(text: &str, now: WallMs) -> Result<Cron, Fault> {
    let cron = text.parse().ok().filter(|cron| next_after(cron, now) != WallMs(u64::MAX));
    cron.ok_or_else(|| {
        let message =
            format!("backup.schedule: \"{text}\" is no cron expression such as \"30 2 * * *\"");
        Fault::new(ErrorCode::ValidationFailed, message)
    })
}

/// Returns the time of the first backup after a start. One that was missed or has failed is due.
fn first_due(cron: &Cron, last: &BackupSchedule, now: WallMs) -> WallMs {
    match last.failure {
        Some(_) => now,
        None => next_after(cron, last.succeeded_at.unwrap_or(now)),
    }
}

const UNIX_EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

fn next_after(cron: &Cron, time: WallMs) -> WallMs {
    search(time, |time| cron.find_next_occurrence(time, false).ok()).unwrap_or(WallMs(u64::MAX))
}

fn last_due(cron: &Cron, now: WallMs) -> WallMs {
    search(now, |time| cron.find_previous_occurrence(time, true).ok()).unwrap_or(now)
}

/// Runs a search in the calendar of UTC.
fn search(from: WallMs, find: impl Fn(&DateTime) -> Option<DateTime>) -> Option<WallMs> {
    let from = UNIX_EPOCH.checked_add(SignedDuration::from_secs((from.0 / 1_000).cast_signed()));
    find(&from.ok()?)?.duration_since(UNIX_EPOCH).as_millis().try_into().ok().map(WallMs)
}

/// Formats a time for a file name, such as `20260131T023000Z`.
pub(crate) fn file_time(time: WallMs) -> String {
    time.to_string()
        .chars()
        .take(19)
        .filter(|letter| !"-:".contains(*letter))
        .chain(['Z'])
        .collect()
}

/// Writes a backup and reads it back.
async fn write_checked(prepared: Prepared, path: &Path, daemon: Weak<()>) -> Result<(), Fault> {
    // This node has no private key, so the file gets one that is dropped after the check.
    #[expect(deprecated, reason = "age does not mix its post-quantum keys with those of X25519")]
    let key = Identity::generate();
    write(prepared.stream(Some(key.to_public())), path).await?;
    let file = File::open(path).map_err(failed_at(path))?;
    task::blocking(move || crate::check(While(daemon, file), &Identities(vec![key]))).await?;
    Ok(())
}

fn rename_durably(from: &Path, to: &Path, directory: &Path) -> Result<(), Fault> {
    fs::rename(from, to).and_then(|()| File::open(directory)?.sync_all()).map_err(failed_at(to))
}

async fn write(mut parts: Parts, path: &Path) -> Result<(), Fault> {
    // The rest of an interrupted backup.
    let _ = fs::remove_file(path);
    let file = tokio::fs::File::options().write(true).create_new(true).mode(0o600).open(path).await;
    let mut file = file.map_err(failed_at(path))?;
    while let Some(part) = parts.try_next().await? {
        file.write_all(&part).await.map_err(failed_at(path))?;
    }
    file.flush().await.map_err(failed_at(path))?;
    file.sync_all().await.map_err(failed_at(path))
}

async fn read(path: &Path) -> Result<Parts, Fault> {
    let file = tokio::fs::File::open(path).await.map_err(failed_at(path))?;
    let parts = stream::try_unfold(file, |mut file| async move {
        let mut part = Vec::with_capacity(PART);
        Ok((file.read_buf(&mut part).await? > 0).then_some((part, file)))
    });
    let path = path.to_owned();
    Ok(parts.map_err(move |error| failed_at(&path)(error)).boxed())
}

/// Returns the directory of the scheduled backups.
pub fn backup_directory(config: &jaco_config::Config) -> PathBuf {
    let configured = config.backup.dir.as_path();
    let is_configured = !configured.as_os_str().is_empty();
    config.data_dir.join(if is_configured { configured } else { Path::new("backups") })
}

/// Keeps `newest`, and as many of the latest complete backups as make `keep` such files.
fn prune(directory: &Path, prefix: &str, (newest, keep): (&Path, usize)) -> io::Result<()> {
    let incomplete = directory.join(format!("{prefix}{INCOMPLETE}{EXTENSION}"));
    if newest == incomplete {
        return Ok(());
    }
    let is_own = |path: &PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let time = name.strip_prefix(prefix).and_then(|name| name.strip_suffix(EXTENSION));
        time.is_some_and(|time| time.len() == file_time(WallMs(0)).len()) && path != newest
    };
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths: Vec<PathBuf> = paths.collect::<io::Result<_>>()?;
    let has_incomplete = paths.contains(&incomplete);
    paths.retain(is_own);
    paths.sort();
    paths.truncate((paths.len() + 1).saturating_sub(keep));
    if has_incomplete {
        paths.push(incomplete);
    }
    paths.iter().try_for_each(fs::remove_file)
}

/// Runs `backup.command`. Its output goes to the daemon's log, and not into the replicated state.
async fn run_command(command: &[String], file: &Path) -> Result<(), Fault> {
    let [program, arguments @ ..] = command else { return Ok(()) };
    let mut command = tokio::process::Command::new(program);
    command.args(arguments).arg(file).stdin(Stdio::null()).kill_on_drop(true);
    let cause = match tokio::time::timeout(COMMAND_TIMEOUT, command.status()).await {
        Ok(Ok(status)) if status.success() => return Ok(()),
        Ok(Ok(status)) => status.to_string(),
        Ok(Err(error)) => error.to_string(),
        Err(elapsed) => internal(elapsed).message,
    };
    Err(Fault::new(ErrorCode::BackupIncomplete, format!("backup.command: {program}: {cause}")))
}

/// A file that fails once the daemon stops, which waits for its blocking threads.
struct While(Weak<()>, File);

impl Read for While {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.0.strong_count() == 0 {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        self.1.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;

    #[test]
    fn a_missed_or_failed_backup_is_due_at_the_start() {
        let now = WallMs(10 * DAY);
        let at_two = 2 * 3_600_000;
        let cron = parse("0 2 * * *", now).unwrap();
        let due = |succeeded_at, failure| {
            first_due(&cron, &BackupSchedule { cron: String::new(), succeeded_at, failure }, now).0
        };
        assert_eq!(due(None, None), 10 * DAY + at_two);
        assert_eq!(due(Some(WallMs(9 * DAY + at_two + 5)), None), 10 * DAY + at_two);
        assert_eq!(due(Some(WallMs(7 * DAY + at_two)), None), 8 * DAY + at_two);
        assert_eq!(due(Some(WallMs(9 * DAY + at_two)), Some("no space".into())), now.0);
    }

    #[test]
    fn all_attempts_of_one_day_write_one_file() {
        let cron = parse("@daily", WallMs(0)).unwrap();
        let name = |time| file_time(last_due(&cron, WallMs(time)));
        assert_eq!([DAY, DAY + RETRY_MS, 2 * DAY - 1].map(name), ["19700102T000000Z"; 3]);
    }

    #[test]
    fn a_schedule_needs_a_next_time() {
        let is_valid = |text| parse(text, WallMs(DAY)).is_ok();
        assert_eq!(
            ["@daily", "*/5 * * * * *", "daily", "0 0 30 2 *"].map(is_valid),
            [true, true, false, false]
        );
    }

    #[test]
    fn only_the_oldest_own_backups_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let name = |time: &str| format!("jaco-c-a_{time}{EXTENSION}");
        // The clock was set back, so the newest file has the earliest name.
        let times = [1, 2, 3, 4].map(|day| name(&file_time(WallMs(day * DAY))));
        let others = ["notes.txt".to_owned(), name("kept"), times[1].replace("-a_", "-b_")];
        let remaining = |newest: &String| {
            prune(directory.path(), "jaco-c-a_", (&directory.path().join(newest), 2)).unwrap();
            let names = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().file_name());
            names.map(|name| name.into_string().unwrap()).collect::<std::collections::BTreeSet<_>>()
        };
        for name in times.iter().chain(&others).chain([&name(INCOMPLETE)]) {
            fs::write(directory.path().join(name), "").unwrap();
        }
        assert_eq!(remaining(&name(INCOMPLETE)).len(), 8);
        let expected = others.iter().chain([&times[0], &times[3]]).cloned().collect();
        assert_eq!(remaining(&times[0]), expected);
    }
}
