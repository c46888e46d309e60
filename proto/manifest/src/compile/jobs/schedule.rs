//! Decodes `schedule`, `cron` and the keys that modify both.

use super::job::DEADLINES;
use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Spanned};
use crate::compile::decode::schema::{Schema, closed, honoured};
use crate::compile::deploy::service::Draft;
use jaco_model::Millis;
use jaco_model::spec::{Concurrency, Schedule};
use jaco_model::timetable::Timetable;

const ENTRY: Schema = closed(&[
    honoured("active_deadline"),
    honoured("command"),
    honoured("in"),
    honoured("name"),
    honoured("schedule"),
    honoured("user"),
]);
const CONCURRENCIES: [(&str, Concurrency); 3] = [
    ("forbid", Concurrency::Forbid),
    ("allow", Concurrency::Allow),
    ("replace", Concurrency::Replace),
];
pub(crate) const UTC: &str = "UTC";

/// The keys about schedules from one source. `None` means not set.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schedules {
    pub(crate) own: Option<Spanned<Schedule>>,
    cron: Option<Spanned<Vec<Schedule>>>,
    timezone: Option<Spanned<String>>,
    concurrency: Option<Spanned<Concurrency>>,
    starting_deadline: Option<Spanned<Millis>>,
}

impl Schedules {
    /// Fills each unset field from `lower`.
    pub(crate) fn or(self, lower: Schedules) -> Schedules {
        Schedules {
            own: self.own.or(lower.own),
            cron: self.cron.or(lower.cron),
            timezone: self.timezone.or(lower.timezone),
            concurrency: self.concurrency.or(lower.concurrency),
            starting_deadline: self.starting_deadline.or(lower.starting_deadline),
        }
    }

    /// Returns the schedules with the settings that they share.
    pub(crate) fn resolve(&self) -> Vec<Schedule> {
        let complete = |schedule: &Schedule| {
            let (prefix, _) = Timetable::split_zone(&schedule.expression);
            let written = self.timezone.as_ref().map(|zone| zone.value.as_str());
            Schedule {
                timezone: prefix.or(written).unwrap_or(UTC).to_owned(),
                concurrency: self
                    .concurrency
                    .as_ref()
                    .map(|concurrency| concurrency.value)
                    .unwrap_or_default(),
                starting_deadline: self.starting_deadline.as_ref().map(|deadline| deadline.value),
                ..schedule.clone()
            }
        };
        self.all().map(complete).collect()
    }

    fn all(&self) -> impl Iterator<Item = &Schedule> {
        self.own.iter().map(|own| &own.value).chain(self.cron.iter().flat_map(|cron| &cron.value))
    }
}

/// Decodes the keys. [`check`] relates them to each other once all sources are merged.
pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>) -> Schedules {
    let concurrency = fields.get("concurrency");
    let deadline = fields.get("starting_deadline");
    Schedules {
        own: fields.get("schedule").map(|item| item.spanned(schedule(cx, &item))),
        cron: fields.get("cron").map(|item| item.spanned(entries(cx, &item))),
        timezone: fields.get("schedule_timezone").and_then(|item| timezone(cx, &item)),
        concurrency: concurrency.and_then(|concurrency| {
            Some(concurrency.spanned(concurrency.choice(cx, &CONCURRENCIES)?))
        }),
        starting_deadline: deadline
            .and_then(|deadline| Some(deadline.spanned(deadline.duration_in(cx, DEADLINES)?))),
    }
}

fn schedule(cx: &mut Context, item: &Item<'_>) -> Schedule {
    Schedule {
        name: String::new(),
        expression: expression(cx, item),
        timezone: String::new(),
        concurrency: Concurrency::default(),
        starting_deadline: None,
        active_deadline: None,
        command: None,
        user: None,
        in_replica: false,
    }
}

pub(crate) fn expression(cx: &mut Context, item: &Item<'_>) -> String {
    let text = item.text(cx);
    if let Some(Err(message)) = text.map(|text| Timetable::parse(text, UTC)) {
        cx.fail(&item.location, Reason::Format, message);
    } else if let Some(notice) = text.and_then(six_fields_notice) {
        cx.notice(&item.location, &notice);
    }
    text.unwrap_or_default().trim().to_owned()
}

/// Says how a cron expression of six fields is read. Its author may have typed one `*` too many, or
/// have meant the last field as the year.
pub fn six_fields_notice(expression: &str) -> Option<String> {
    let (_, times) = Timetable::split_zone(expression);
    let fields = Vec::from_iter(times.split_whitespace());
    let [second, minute, hour, day, month, weekday] = fields[..] else { return None };
    if second.starts_with('@') {
        return None;
    }
    let rate = match (minute, hour) {
        ("*", "*") => ", so it runs every minute",
        (_, "*") if minute.parse::<u8>().is_ok() => ", so it runs every hour",
        _ => "",
    };
    Some(format!(
        "\"{times}\" has six fields, which are read as second {second}, minute {minute}, hour \
         {hour}, day {day}, month {month}, weekday {weekday}{rate}; five begin with the minute"
    ))
}

pub(crate) fn timezone(cx: &mut Context, item: &Item<'_>) -> Option<Spanned<String>> {
    let name = item.non_blank(cx)?;
    if let Err(message) = Timetable::check_zone(&name) {
        cx.fail(&item.location, Reason::Format, message);
    }
    Some(item.spanned(name))
}

fn entries(cx: &mut Context, list: &Item<'_>) -> Vec<Schedule> {
    let mut entries: Vec<Schedule> = Vec::new();
    for item in list.list(cx) {
        let fields = item.map(cx, &ENTRY);
        let name = fields.require(cx, "name").and_then(|item| entry_name(cx, &item, &entries));
        let times = fields.require(cx, "schedule").map(|item| schedule(cx, &item));
        // Without a command of its own, a run would be a second server.
        let command = fields.require(cx, "command").and_then(|item| item.command(cx));
        if command.as_ref().is_some_and(Vec::is_empty) {
            cx.fail(&item.location, Reason::Required, "the command is empty");
        }
        let user = fields.string_unless_empty(cx, "user");
        let in_replica = fields.choice(cx, "in", &[("new", false), ("replica", true)]);
        let active_deadline =
            fields.get("active_deadline").and_then(|deadline| deadline.duration_in(cx, DEADLINES));
        let Some((name, times)) = name.zip(times) else { continue };
        let in_replica = in_replica == Some(true);
        entries.push(Schedule { name, active_deadline, command, user, in_replica, ..times });
    }
    entries
}

fn entry_name(cx: &mut Context, item: &Item<'_>, earlier: &[Schedule]) -> Option<String> {
    let name = item.non_blank(cx)?;
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    if name.len() > 63 || !name.chars().all(legal) {
        let message = "a name has at most 63 letters, digits, dashes and underscores";
        cx.fail(&item.location, Reason::Format, message);
    } else if earlier.iter().any(|schedule| schedule.name == name) {
        cx.fail(&item.location, Reason::Conflict, format!("{name} is listed twice"));
    }
    Some(name)
}

/// Checks the merged keys against each other and against the service.
pub(crate) fn check(cx: &mut Context, draft: &Draft) {
    let schedules = &draft.options.schedules;
    if schedules.own.is_none() && schedules.cron.is_none() {
        let modifiers = [
            schedules.timezone.as_ref().map(|zone| &zone.location),
            schedules.concurrency.as_ref().map(|concurrency| &concurrency.location),
            schedules.starting_deadline.as_ref().map(|deadline| &deadline.location),
        ];
        for location in modifiers.into_iter().flatten() {
            cx.fail(location, Reason::Required, "needs schedule or cron");
        }
        return super::schedule_labels::warn(cx, draft);
    }
    if let Some(cron) = schedules.cron.as_ref().filter(|cron| !cron.value.is_empty())
        && draft.job_at().is_some()
    {
        let message = format!("{} is a job, and cron needs a service that lasts", draft.name);
        cx.fail(&cron.location, Reason::Conflict, message);
    }
    let is_in_utc = |schedule: &Schedule| {
        let (prefix, times) = Timetable::split_zone(&schedule.expression);
        schedules.timezone.is_none() && prefix.is_none() && !times.starts_with("@every")
    };
    let zone = draft.container.environment.get("TZ").map(String::as_str);
    if let Some(zone) = zone.filter(|zone| !matches!(*zone, "" | UTC | "Etc/UTC"))
        && schedules.all().any(is_in_utc)
    {
        let zone = if Timetable::check_zone(zone).is_ok() { zone } else { "<zone>" };
        let message =
            format!("TZ does not apply to schedules, which use UTC; add schedule_timezone: {zone}");
        cx.warn(&draft.location, message);
    }
}
