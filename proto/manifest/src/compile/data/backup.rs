//! Decodes `backup` and resolves its defaults. `backup_checks.rs` relates it to the data.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use crate::compile::decode::schema::{Schema, closed, honoured};
use crate::compile::jobs::schedule::{self, UTC};
use jaco_model::spec::{BackupSpec, Dump, Retention};
use jaco_model::timetable::Timetable;
use jaco_model::{DeploymentName, Millis, ServiceName};
use std::ops::RangeInclusive;

const BACKUP: Schema = Schema {
    synonyms: &[
        ("cron", "schedule"),
        ("retention", "keep"),
        ("schedule_timezone", "timezone"),
        ("target", "to"),
    ],
    ..closed(&[
        honoured("after"),
        honoured("before"),
        honoured("dump"),
        honoured("exclude"),
        honoured("files"),
        honoured("keep"),
        honoured("schedule"),
        honoured("timeout"),
        honoured("timezone"),
        honoured("to"),
    ])
};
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
const DUMP_NAME: &str = "dump";

/// The content of `backup`. `None` means not set.
#[derive(Clone, Debug)]
pub(crate) struct Backup {
    to: String,
    schedule: Option<String>,
    timezone: Option<String>,
    keep: Option<Retention>,
    pub(crate) dump: Option<Spanned<Dump>>,
    pub(crate) files: Option<Spanned<bool>>,
    before: Option<Spanned<Vec<String>>>,
    after: Option<Spanned<Vec<String>>>,
    pub(crate) exclude: Vec<Spanned<String>>,
    timeout: Option<Millis>,
}

impl Backup {
    /// Returns the places of the commands that run in a replica.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &Location> {
        let hooks = self.before.iter().chain(&self.after).map(|hook| &hook.location);
        hooks.chain(self.dump.iter().map(|dump| &dump.location))
    }

    pub(crate) fn resolve(&self, deployment: &DeploymentName, service: &ServiceName) -> BackupSpec {
        let schedule =
            self.schedule.clone().unwrap_or_else(|| nightly(&format!("{deployment}/{service}")));
        let (prefix, _) = Timetable::split_zone(&schedule);
        BackupSpec {
            to: self.to.clone(),
            timezone: prefix.or(self.timezone.as_deref()).unwrap_or(UTC).to_owned(),
            schedule,
            keep: self.keep.unwrap_or_default(),
            dump: self.dump.clone().map(|dump| dump.value),
            files: self.files.as_ref().is_none_or(|files| files.value),
            before: self.before.clone().map(|hook| hook.value),
            after: self.after.clone().map(|hook| hook.value),
            exclude: self.exclude.iter().map(|pattern| pattern.value.clone()).collect(),
            timeout: self.timeout.unwrap_or(TIMEOUT),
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

pub(crate) fn decode(cx: &mut Context, service: &Fields<'_>) -> Option<Spanned<Backup>> {
    let item = service.get("backup")?;
    if !item.is_map() {
        let message = format!("expected a map such as {{to: offsite}}, got {}", item.node.kind());
        return cx.reject(&item.location, Reason::Type, message);
    }
    let fields = item.map(cx, &BACKUP);
    let files = fields.get("files").and_then(|files| Some(files.spanned(files.boolean(cx)?)));
    if let Some(files) = files.as_ref().filter(|files| !files.value && !fields.has("dump")) {
        let message = "the backups would be empty; add dump, or remove files: false";
        cx.fail(&files.location, Reason::Required, message);
    }
    let exclude = fields.one_or_many("exclude");
    Some(
        item.spanned(Backup {
            to: fields
                .require(cx, "to")
                .and_then(|target| target_name(cx, &target))
                .unwrap_or_default(),
            schedule: fields.get("schedule").map(|schedule| schedule::expression(cx, &schedule)),
            timezone: fields
                .get("timezone")
                .and_then(|zone| Some(schedule::timezone(cx, &zone)?.value)),
            keep: fields.get("keep").map(|keep| retention(cx, &keep)),
            dump: fields.get("dump").map(|section| section.spanned(dump(cx, &section))),
            files,
            before: fields.get("before").and_then(|hook| hook.non_empty_command(cx)),
            after: fields.get("after").and_then(|hook| hook.non_empty_command(cx)),
            exclude: exclude.iter().filter_map(|entry| pattern(cx, entry)).collect(),
            timeout: fields.get("timeout").and_then(|timeout| timeout.duration_in(cx, TIMEOUTS)),
        }),
    )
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

fn pattern(cx: &mut Context, item: &Item<'_>) -> Option<Spanned<String>> {
    let text = item.non_blank(cx)?;
    let names = || text.split('/').filter(|name| !name.is_empty());
    let message = if text.starts_with('!') {
        "a pattern cannot be negated; list only what to omit"
    } else if text.contains(['{', '\\']) {
        "a pattern has only the wildcards *, **, ? and […]; write ? for a brace or backslash"
    } else if has_open_bracket(&text) {
        "a [ is never closed; write [[] for the character"
    } else if names().any(|name| name.contains("**") && name != "**") {
        "** must be a whole name, as in a/**/b"
    } else if names().any(|name| matches!(name, "." | "..")) {
        "a pattern cannot have . or .. as a name; write a name, or a path in the container"
    } else if names().all(|name| name.chars().all(|c| c == '*')) {
        "omits every file; for a backup of only a dump, set files: false"
    } else {
        return Some(item.spanned(text));
    };
    cx.reject(&item.location, Reason::Format, message)
}

/// Returns true if a set of characters has no end. Its first character may be `]`.
fn has_open_bracket(mut pattern: &str) -> bool {
    while let Some((_, set)) = pattern.split_once('[') {
        let mut characters = set.strip_prefix('!').unwrap_or(set).chars();
        characters.next();
        let Some((_, rest)) = characters.as_str().split_once(']') else { return true };
        pattern = rest;
    }
    false
}
