//! Decodes `standby` and resolves its defaults. `standby_checks.rs` relates it to the data.

use super::exclude;
use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Spanned};
use crate::compile::decode::schema::{Schema, closed, honoured};
use jaco_model::spec::{Failover, StandbySpec};
use jaco_model::{Millis, NodeName};
use std::ops::RangeInclusive;

const STANDBY: Schema = Schema {
    synonyms: &[("host", "node"), ("interval", "every"), ("mode", "failover"), ("wal", "log")],
    ..closed(&[
        honoured("after"),
        honoured("every"),
        honoured("exclude"),
        honoured("failover"),
        honoured("log"),
        honoured("max_age"),
        honoured("node"),
        honoured("user"),
    ])
};

const FAILOVERS: [(&str, Failover); 3] =
    [("auto", Failover::Auto), ("manual", Failover::Manual), ("sync", Failover::Sync)];
const DAY_SECONDS: u64 = 86_400;
const INTERVALS: RangeInclusive<Millis> = StandbySpec::MIN_EVERY..=Millis::secs(7 * DAY_SECONDS);
const AGES: RangeInclusive<Millis> = Millis::secs(20)..=Millis::secs(30 * DAY_SECONDS);
const WAITS: RangeInclusive<Millis> = StandbySpec::MIN_AFTER..=Millis::secs(DAY_SECONDS);
const SYNC_WAITS: RangeInclusive<Millis> = Millis(0)..=Millis::secs(DAY_SECONDS);

/// PostgreSQL cuts a longer name short.
const USER_BYTES_MAX: usize = 63;

/// Decodes the short form, which is the value of `failover`, or the map.
pub(crate) fn decode(cx: &mut Context, service: &Fields<'_>) -> Option<Spanned<StandbySpec>> {
    let item = service.get("standby")?;
    if item.is_map() {
        return Some(item.spanned(long_form(cx, &item)));
    }
    Some(item.spanned(StandbySpec::new(item.choice(cx, &FAILOVERS)?)))
}

fn long_form(cx: &mut Context, item: &Item<'_>) -> StandbySpec {
    let fields = item.map(cx, &STANDBY);
    let failover = fields.choice(cx, "failover", &FAILOVERS).unwrap_or_default();
    let every = fields.get("every").and_then(|every| every.duration_in(cx, INTERVALS));
    let waits = if failover == Failover::Sync { SYNC_WAITS } else { WAITS };
    let after = fields.get("after").and_then(|after| after.duration_in(cx, waits));
    if let Some(after) = fields.get("after")
        && fields.get("failover").is_none()
    {
        cx.warn(&after.location, "ignored: failover is manual by default; add failover: auto");
    }
    let max_age = fields.get("max_age").and_then(|max_age| given_max_age(cx, &max_age, every));
    let patterns = exclude::decode(cx, &fields, exclude::EMPTY_STANDBY);
    StandbySpec {
        failover,
        node: fields.string_unless_empty(cx, "node").map(NodeName::new),
        every,
        max_age: max_age.unwrap_or_else(|| default_max_age(every)),
        after: after.unwrap_or(StandbySpec::new(failover).after),
        log: fields.boolean(cx, "log").unwrap_or(true),
        exclude: patterns.into_iter().map(|pattern| pattern.value).collect(),
        user: user(cx, &fields, failover),
    }
}

fn user(cx: &mut Context, fields: &Fields<'_>, failover: Failover) -> Option<String> {
    let item = fields.unless_empty(cx, "user")?;
    if failover != Failover::Sync {
        let message = "only failover: sync logs in to the database; set that, or remove user";
        return cx.reject(&item.location, Reason::Conflict, message);
    }
    let name = item.non_blank(cx)?;
    if name.len() > USER_BYTES_MAX || name.contains(char::is_control) {
        let message = format!(
            "must name a role, in at most {USER_BYTES_MAX} bytes without control characters"
        );
        return cx.reject(&item.location, Reason::Format, message);
    }
    Some(name)
}

fn default_max_age(every: Option<Millis>) -> Millis {
    every.map_or(StandbySpec::MAX_AGE, |every| StandbySpec::MAX_AGE.max(Millis(every.0 * 3)))
}

/// Rejects an age that the standby of a busy service would exceed before each refresh.
fn given_max_age(cx: &mut Context, item: &Item<'_>, every: Option<Millis>) -> Option<Millis> {
    let max_age = item.duration_in(cx, AGES)?;
    let every = every.unwrap_or(StandbySpec::EVERY);
    if max_age > every {
        return Some(max_age);
    }
    let message = format!(
        "must be longer than every ({every}), or the standby is stale before each refresh; raise \
         max_age, or set a shorter every"
    );
    cx.reject(&item.location, Reason::Conflict, message)
}
