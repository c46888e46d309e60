//! `jaco audit`: lists and follows audit events.

mod printed;

use crate::connect::client::Client;
use crate::connect::stream::read_items;
use crate::output::{Table, pairs, print, show, show_item};
use crate::time::{now, parse_time_flag};
use crate::{Failure, Format, Globals, Outcome, wait};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{AuditQuery, ListAudit};
use jaco_model::entity::{AuditEvent, AuditType};
use jaco_model::{ErrorCode, Fault};
use printed::Printed;
use serde::Serialize;
use std::collections::BTreeMap;

/// show who changed what, and when
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "audit")]
pub(crate) struct Audit {
    /// show only entries since this time: an age such as 1h, a date or time (UTC by default), or
    /// Unix seconds
    #[argh(option, arg_name = "TIME")]
    since: Option<String>,
    /// show only entries before this time, written as for --since
    #[argh(option, arg_name = "TIME")]
    until: Option<String>,
    /// show only these types of entries, separated by commas
    #[argh(option, arg_name = "TYPES", long = "type")]
    kinds: Option<String>,
    /// show only the changes made by this token or user
    #[argh(option, arg_name = "NAME")]
    identity: Option<String>,
    /// keep printing new entries
    #[argh(switch, short = 'f')]
    follow: bool,
}

/// The printed form of an audit event.
#[derive(Debug, Hash, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Row {
    #[serde(rename = "type")]
    kind: String,
    identity: String,
    ts: String,
    raft_index: u64,
    payload: BTreeMap<String, String>,
}

impl From<AuditEvent> for Row {
    fn from(event: AuditEvent) -> Row {
        Row {
            kind: event.kind.to_string(),
            identity: event.identity.to_string(),
            ts: event.ts.to_string(),
            raft_index: event.raft_index,
            payload: event.payload,
        }
    }
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Audit) -> Outcome {
    check_types(verb.kinds.as_deref().unwrap_or_default())?;
    let now = now();
    let query = AuditQuery {
        since: parse_time_flag("--since", verb.since.as_deref(), now)?,
        until: parse_time_flag("--until", verb.until.as_deref(), now)?,
        kinds: verb.kinds,
        identity: verb.identity,
        follow: verb.follow,
    };
    if verb.follow {
        if globals.output == Format::Table {
            print(&line("TYPE", "TS", "IDENTITY", "PAYLOAD"));
        }
        let mut printed = Printed::default();
        let take = |event: AuditEvent, connection| {
            let row = Row::from(event);
            if !printed.insert(&row, connection) {
                return;
            }
            show_item(globals, &row, || line(&row.kind, &row.ts, &row.identity, &payload(&row)));
        };
        let read = read_items(globals, client, "audit", ListAudit { query }, take);
        return client.until_interrupted(read).unwrap_or_else(|| Err(wait::canceled()));
    }
    let events = client.call(ListAudit { query })?;
    let rows: Vec<Row> = events.into_iter().map(Row::from).collect();
    show(globals, &rows, || text(globals, &rows));
    Ok(())
}

fn text(globals: &Globals, rows: &[Row]) -> String {
    Table::of(rows)
        .column("TYPE", |row| &row.kind)
        .column("TS", |row| &row.ts)
        .column("IDENTITY", |row| &row.identity)
        .column("PAYLOAD", payload)
        .fit(globals.width())
}

/// Formats the payload as `key=value` pairs, sorted by key.
fn payload(row: &Row) -> String {
    pairs(&row.payload, " ")
}

/// Formats a row with fixed column widths, because a stream's rows are not known in advance.
fn line(kind: &str, ts: &str, identity: &str, payload: &str) -> String {
    let line = format!("{kind:<20}  {ts:<20}  {identity:<10}  {payload}");
    format!("{}\n", line.trim_end())
}

fn check_types(list: &str) -> Result<(), Failure> {
    let unknown = AuditType::parse_list(list).find(|kind| matches!(kind, AuditType::Unknown(_)));
    let Some(kind) = unknown else { return Ok(()) };
    let message = format!("--type: unknown event type \"{kind}\"");
    let fault = Fault::new(ErrorCode::Usage, message).with("flag", "--type");
    Err(fault.suggesting(kind.as_str(), AuditType::NAMES.iter().copied()).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::{Identity, WallMs};

    #[test]
    fn an_event_shows_its_payload_sorted() {
        let payload = [("revision", "4"), ("deployment", "shop")];
        let event = AuditEvent {
            kind: AuditType::Apply,
            identity: Identity::from("local"),
            ts: WallMs(0),
            raft_index: 7,
            payload: payload.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect(),
        };
        let row = Row::from(event);
        assert_eq!(
            text(&Globals::plain(), &[row]),
            "\
TYPE   TS                    IDENTITY  PAYLOAD
apply  1970-01-01T00:00:00Z  local     deployment=shop revision=4
"
        );
    }

    #[test]
    fn an_unknown_type_is_named() {
        assert!(check_types("apply,clock_skew,volume_remove,drill_run,").is_ok());
        let failure = check_types("apply,scael").unwrap_err();
        let fault = failure.fault().unwrap();
        assert_eq!(fault.code.exit_code(), 2);
        assert!(fault.message.contains("scael"));
        assert_eq!(fault.detail("suggestion"), Some("scale"));
    }
}
