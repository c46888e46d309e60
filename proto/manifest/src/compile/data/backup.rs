//! Decodes `backup` and resolves its defaults. `backup_checks.rs` relates it to the data.

use super::exclude;
use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use crate::compile::decode::schema::{Schema, closed, honoured, refused};
use crate::compile::jobs::schedule::{self, UTC};
use jaco_model::spec::{BackupSpec, Dump, Retention};
use jaco_model::timetable::Timetable;
use jaco_model::{DeploymentName, Millis, ServiceName};
use std::ops::RangeInclusive;

const BACKUP: Schema = Schema {
    synonyms: &[
        ("cron", "schedule"),
        ("interval", "every"),
        ("retention", "keep"),
        ("schedule_timezone", "timezone"),
        ("target", "to"),
    ],
    ..closed(&[
        honoured("after"),
        honoured("before"),
        honoured("dump"),
        honoured("every"),
        honoured("exclude"),
        honoured("files"),
        honoured("keep"),
        honoured("schedule"),
        honoured("timeout"),
        honoured("timezone"),
        honoured("to"),
    ])
};
const OF_PROJECT: Schema = Schema {
    synonyms: BACKUP.synonyms,
    ..closed(&[
        refused("after", COMMAND_OF_PROJECT),
        refused("before", COMMAND_OF_PROJECT),
        refused("dump", COMMAND_OF_PROJECT),
        honoured("every"),
        honoured("exclude"),
        honoured("files"),
        honoured("keep"),
        honoured("schedule"),
        honoured("timeout"),
        honoured("timezone"),
        honoured("to"),
    ])
};
const COMMAND_OF_PROJECT: &str =
    "a command runs in one service; write it in the x-jaco.backup of that service";
/// The keys that hold for a whole data group.
const GROUP_KEYS: [&str; 7] = ["every", "files", "keep", "schedule", "timeout", "timezone", "to"];
const KEEP: Schema = closed(&[
    honoured("daily"),
    honoured("hourly"),
    honoured("last"),
    honoured("monthly"),
    honoured("weekly"),
    honoured("yearly"),
]);
const DUMP: Schema = closed(&[honoured("command"), honoured("name"), honoured("user")]);

const TIMEOUT: Millis = Millis::secs(6 * 3_600);
const TIMEOUTS: RangeInclusive<Millis> = Millis::secs(1)..=Millis::secs(7 * 86_400);
const INTERVALS: RangeInclusive<Millis> = Millis::secs(60)..=Millis::secs(86_400);
const DUMP_NAME: &str = "dump";

/// The content of `backup`. `None` means not set.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backup {
    /// Empty if it is invalid.
    to: Option<String>,
    schedule: Option<String>,
    timezone: Option<String>,
    keep: Option<Retention>,
    pub(crate) dump: Option<Spanned<Dump>>,
    pub(crate) files: Option<Spanned<bool>>,
    before: Option<Spanned<Vec<String>>>,
    after: Option<Spanned<Vec<String>>>,
    pub(crate) exclude: Vec<Spanned<String>>,
    timeout: Option<Millis>,
    every: Option<Spanned<Millis>>,
    /// The places of the keys that no member of a project's group may have.
    pub(crate) group_keys: Vec<Location>,
}

impl Backup {
    /// Returns the places of the commands that run in a replica.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &Location> {
        let hooks = self.before.iter().chain(&self.after).map(|hook| &hook.location);
        hooks.chain(self.dump.iter().map(|dump| &dump.location))
    }

    pub(crate) fn location_of_every(&self) -> Option<&Location> {
        self.every.as_ref().map(|every| &every.location)
    }

    pub(crate) fn has_target(&self) -> bool {
        self.to.is_some()
    }

    /// Takes the target, the times and the retention from `project`, unless they are set.
    pub(crate) fn or(&self, project: &Backup) -> Backup {
        let own = self.clone();
        Backup {
            to: own.to.or_else(|| project.to.clone()),
            schedule: own.schedule.or_else(|| project.schedule.clone()),
            timezone: own.timezone.or_else(|| project.timezone.clone()),
            keep: own.keep.or(project.keep),
            timeout: own.timeout.or(project.timeout),
            every: own.every.or_else(|| project.every.clone()),
            ..own
        }
    }

    pub(crate) fn resolve(&self, deployment: &DeploymentName, service: &ServiceName) -> BackupSpec {
        let schedule =
            self.schedule.clone().unwrap_or_else(|| nightly(&format!("{deployment}/{service}")));
        let (prefix, _) = Timetable::split_zone(&schedule);
        BackupSpec {
            to: self.to.clone().unwrap_or_default(),
            timezone: prefix.or(self.timezone.as_deref()).unwrap_or(UTC).to_owned(),
            schedule,
            keep: self.keep.unwrap_or_default(),
            dump: self.dump.clone().map(|dump| dump.value),
            files: self.files.as_ref().is_none_or(|files| files.value),
            before: self.before.clone().map(|hook| hook.value),
            after: self.after.clone().map(|hook| hook.value),
            exclude: self.exclude.iter().map(|pattern| pattern.value.clone()).collect(),
            timeout: self.timeout.unwrap_or(TIMEOUT),
            every: self.every.as_ref().map(|every| every.value),
        }
    }
}

/// Returns a daily time from 02:00 to 04:59, so that the backups of a cluster do not all start at
/// once. The hash is FNV-1a. Changing it would turn each unchanged manifest into a new revision.
pub(crate) fn nightly(name: &str) -> String {
    let add = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let minutes = name.bytes().fold(0x811c_9dc5, add) % 180;
    format!("{} {} * * *", minutes % 60, 2 + minutes / 60)
}

/// Returns the place of `backup: false`, which turns off the local backups and no others.
pub(crate) fn decode_off(fields: &Fields<'_>) -> Option<Location> {
    fields.get("backup").filter(is_off).map(|item| item.location)
}

fn is_off(item: &Item<'_>) -> bool {
    item.node.text().and_then(crate::yaml::boolean) == Some(false)
}

/// Decodes the `backup` of a service. It may lack `to`, which the project can give.
pub(crate) fn decode(cx: &mut Context, service: &Fields<'_>) -> Option<Spanned<Backup>> {
    let item = service.get("backup")?;
    let fields = map(cx, &item, &BACKUP)?;
    let backup = Backup {
        dump: fields.get("dump").map(|section| section.spanned(dump(cx, &section))),
        before: fields.get("before").and_then(|hook| hook.non_empty_command(cx)),
        after: fields.get("after").and_then(|hook| hook.non_empty_command(cx)),
        ..without_commands(cx, &fields)
    };
    if let Some(files) = &backup.files
        && !files.value
        && backup.dump.is_none()
    {
        let message = "the backups would be empty; add dump, or remove files: false";
        cx.fail(&files.location, Reason::Required, message);
    }
    Some(item.spanned(backup))
}

/// Decodes the top-level `backup`.
pub(crate) fn decode_of_project(cx: &mut Context, top: &Fields<'_>) -> Option<Spanned<Backup>> {
    let item = top.get("backup")?;
    let fields = map(cx, &item, &OF_PROJECT)?;
    fields.require(cx, "to");
    Some(item.spanned(without_commands(cx, &fields)))
}

fn map<'n>(cx: &mut Context, item: &Item<'n>, schema: &Schema) -> Option<Fields<'n>> {
    if is_off(item) {
        return None;
    }
    if !item.is_map() {
        let kind = item.node.kind();
        let message = format!("expected a map such as {{to: offsite}}, or false, got {kind}");
        return cx.reject(&item.location, Reason::Type, message);
    }
    Some(item.map(cx, schema))
}

fn without_commands(cx: &mut Context, fields: &Fields<'_>) -> Backup {
    Backup {
        to: fields.get("to").map(|target| target_name(cx, &target).unwrap_or_default()),
        schedule: fields.get("schedule").map(|schedule| schedule::expression(cx, &schedule)),
        timezone: fields
            .get("timezone")
            .and_then(|zone| Some(schedule::timezone(cx, &zone)?.value)),
        keep: fields.get("keep").map(|keep| retention(cx, &keep)),
        files: fields.get("files").and_then(|files| Some(files.spanned(files.boolean(cx)?))),
        exclude: exclude::decode(cx, fields, exclude::EMPTY_BACKUP),
        timeout: fields.get("timeout").and_then(|timeout| timeout.duration_in(cx, TIMEOUTS)),
        every: fields
            .get("every")
            .and_then(|every| Some(every.spanned(every.duration_in(cx, INTERVALS)?))),
        group_keys: GROUP_KEYS.iter().filter_map(|key| Some(fields.get(key)?.location)).collect(),
        ..Backup::default()
    }
}

fn target_name(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let name = item.non_blank(cx)?;
    if name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')) {
        return Some(name);
    }
    // The text is not repeated, because a URL may have a password.
    let message = "expected the name of a target, not a URL or path; an admin adds one with: jaco \
                   volume target add NAME URL";
    cx.reject(&item.location, Reason::Format, message)
}

/// Decodes `keep`. A rule that it omits keeps nothing, as in `restic forget`.
fn retention(cx: &mut Context, item: &Item<'_>) -> Retention {
    let errors = cx.errors.len();
    let fields = item.map(cx, &KEEP);
    let counts = ["last", "hourly", "daily", "weekly", "monthly", "yearly"]
        .map(|key| fields.count(cx, key, 0).unwrap_or(0));
    if counts == [0; 6] && cx.errors.len() == errors {
        let message = "keeps no backup; set a number above 0, such as {last: 3}";
        cx.fail(&item.location, Reason::Range, message);
    }
    let [last, hourly, daily, weekly, monthly, yearly] = counts;
    Retention { last, hourly, daily, weekly, monthly, yearly }
}

fn dump(cx: &mut Context, item: &Item<'_>) -> Dump {
    let fields = item.map(cx, &DUMP);
    let command = fields.require(cx, "command").and_then(|command| command.non_empty_command(cx));
    let name = fields.get("name").and_then(|name| file_name(cx, &name));
    Dump {
        command: command.map(|command| command.value).unwrap_or_default(),
        name: name.unwrap_or_else(|| DUMP_NAME.to_owned()),
        user: fields.string_unless_empty(cx, "user"),
    }
}

fn file_name(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let name = item.non_blank(cx)?;
    let is_plain = name.len() <= 255
        && !matches!(name.as_str(), "." | "..")
        && !name.contains(|c: char| c == '/' || c.is_control());
    item.parsed(cx, &name, is_plain.then(|| name.clone()), "a file name such as db.sql")
}
