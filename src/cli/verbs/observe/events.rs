//! `jaco events`: lists and follows the changes in the cluster.

use crate::connect::client::Client;
use crate::connect::reconnect::{Reconnector, warn};
use crate::output::{Table, print, show, show_item};
use crate::time::{Zone, check_range, format_relative, now, parse_time_flag};
use crate::{Failure, Format, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{EventView, EventsQuery, ListEvents};
use jaco_model::{ErrorCode, Fault};

/// The time that is shown without `--since`.
const DEFAULT_SPAN_MS: u64 = 3_600_000;

/// show what happened in the cluster, and why
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "events")]
pub(crate) struct Events {
    /// a deployment, service or replica (default: everything)
    #[argh(positional, arg_name = "TARGET")]
    target: Option<String>,
    /// keep printing new events, and reconnect if the connection is lost
    #[argh(switch, short = 'f')]
    follow: bool,
    /// show only events since this time: an age such as 5m, a date or time (UTC by default), or
    /// Unix seconds; with --until, the default counts from there (default: 1h)
    #[argh(option, arg_name = "TIME")]
    since: Option<String>,
    /// show only events up to this time, written as for --since
    #[argh(option, arg_name = "TIME")]
    until: Option<String>,
    /// start after the event with this id, which -o json shows
    #[argh(option, arg_name = "ID")]
    after: Option<String>,
    /// show only these types, separated by commas: replica, rollout, deployment, node, certificate,
    /// run, alert
    #[argh(option, arg_name = "TYPES", long = "type")]
    kinds: Option<String>,
}

impl Events {
    fn query(&self, now: u64) -> Result<EventsQuery, Failure> {
        if self.follow && self.until.is_some() {
            return Err(Failure::usage(
                "--until cannot be combined with -f; leave one of them out",
            ));
        }
        let mut since = parse_time_flag("--since", self.since.as_deref(), now)?;
        let until = parse_time_flag("--until", self.until.as_deref(), now)?;
        check_range(since, until)?;
        if since.is_none() && self.after.is_none() {
            since = Some(until.unwrap_or(now).min(now).saturating_sub(DEFAULT_SPAN_MS));
        }
        let (kinds, after) = (self.kinds.clone(), self.after.clone());
        Ok(EventsQuery { target: None, kinds, since, until, after, follow: self.follow })
    }

    /// Returns the zone in which the user has asked, so that the answer needs no conversion.
    fn zone(&self) -> Zone {
        let mut times = self.since.iter().chain(&self.until);
        times.find_map(|time| Zone::named_in(time)).unwrap_or_default()
    }
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Events) -> Outcome {
    let mut query = verb.query(now())?;
    query.target = project::filter(globals, client, verb.target.as_deref())?;
    let zone = verb.zone();
    if verb.follow {
        let canceled = Err(Failure::Silent(ErrorCode::Canceled.exit_code()));
        client.until_interrupted(follow(globals, client, query, zone)).unwrap_or(canceled)
    } else {
        list(globals, client, query, zone)
    }
}

fn list(globals: &Globals, client: &Client, query: EventsQuery, zone: Zone) -> Outcome {
    let mut page = client.call(ListEvents { query })?;
    sort_for(globals.output, &mut page.events);
    show(globals, &page.events, || table(&page.events, zone, now(), globals.width()));
    page.gap.iter().for_each(|gap| warn(&gap.message));
    page.stale.iter().for_each(warn_of_staleness);
    Ok(())
}

/// Prints events until an error is final.
async fn follow(globals: &Globals, client: &Client, mut query: EventsQuery, zone: Zone) -> Outcome {
    let mut pages = client.lines(ListEvents { query: query.clone() }).await?;
    if globals.output == Format::Table {
        let time = format!("{:<1$}", "TIME", zone.width());
        print(&line(&time, "TYPE", "SUBJECT", "MESSAGE"));
    }
    let mut connection = Reconnector::new(globals, client, "events");
    let mut is_stale = false;
    loop {
        let cause = match connection.next(&mut pages).await {
            Ok(mut page) => {
                sort_for(globals.output, &mut page.events);
                page.gap.iter().for_each(|gap| warn(&gap.message));
                for event in &page.events {
                    let time = zone.format(&event.ts);
                    let text = || line(&time, event.kind.as_str(), &subject(event), &event.message);
                    show_item(globals, event, text);
                }
                (query.after, query.since) = (Some(page.position), None);
                is_stale &= page.stale.is_some();
                if is_stale {
                    continue;
                }
                let Some(cause) = page.stale else { continue };
                if !connection.try_another_server() {
                    is_stale = true;
                    warn_of_staleness(&cause);
                    continue;
                }
                cause.into()
            }
            Err(failure) => failure,
        };
        drop(pages);
        pages = connection.reopen(cause, ListEvents { query: query.clone() }).await?;
    }
}

fn warn_of_staleness(cause: &Fault) {
    warn(&format!("new events may be missing for now: {}", cause.message));
}

/// Sorts a table by time. Scripts get the order of the ids, because they resume after the last one.
fn sort_for(format: Format, events: &mut [EventView]) {
    if format == Format::Table {
        events.sort_by(|a, b| a.ts.cmp(&b.ts));
    }
}

/// Renders the events. No line is cut, because the cause is at its end.
fn table(events: &[EventView], zone: Zone, now: u64, width: Option<usize>) -> String {
    let mut table = Table::of(events).column("TIME", |event| zone.format(&event.ts));
    // A pipe keeps the columns that scripts know.
    if width.is_some() {
        table = table.column("AGE", |event| format_relative(&event.ts, now));
    }
    table
        .column("TYPE", |event| &event.kind)
        .column("SUBJECT", subject)
        .column("MESSAGE", |event| &event.message)
        .spare(&["AGE", "TYPE"])
        .fit(width)
}

/// Formats a row with fixed column widths, because a stream's rows are not known in advance.
fn line(time: &str, kind: &str, subject: &str, message: &str) -> String {
    format!("{time}  {kind:<11}  {subject:<16}  {message}\n")
}

/// Returns the most specific name in an event.
fn subject(event: &EventView) -> String {
    let service = event.deployment.as_ref().zip(event.service.as_ref());
    let service = service.map(|(deployment, service)| format!("{deployment}/{service}"));
    let EventView { instance, replica, domain, deployment, host, .. } = event;
    let names = [instance, replica, domain, &service, deployment, host];
    names.into_iter().flatten().next().cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::EventKind;

    const HOUR: u64 = 3_600_000;

    fn parse(args: &[&str]) -> Events {
        Events::from_args(&["events"], args).unwrap()
    }

    #[test]
    fn events_begin_an_hour_before_their_end() {
        let range = |args| parse(args).query(10 * HOUR).map(|query| (query.since, query.until));
        for (args, since, until) in [
            (&[][..], Some(9 * HOUR), None),
            (&["--until", "5h"], Some(4 * HOUR), Some(5 * HOUR)),
            (&["--until", "1970-01-02"], Some(9 * HOUR), Some(24 * HOUR)),
            (&["--since", "1970-01-01", "--until", "1970-01-01T03:00+01"], Some(0), Some(2 * HOUR)),
            (&["--after", "1-2-0", "--until", "5h"], None, Some(5 * HOUR)),
        ] {
            assert_eq!(range(args).unwrap(), (since, until), "{args:?}");
        }
        for args in [
            &["--since", "1h", "--until", "2h"][..],
            &["--until", "3am"],
            &["--until", "1h", "--follow"],
        ] {
            assert!(range(args).is_err(), "{args:?}");
        }
    }

    #[test]
    fn a_table_of_events_has_their_times_in_order_and_in_the_zone_of_the_question() {
        let event = |ts: &str, kind, message: &str| EventView {
            ts: ts.into(),
            kind,
            host: Some("node-1".into()),
            message: message.into(),
            ..EventView::default()
        };
        let recorded = [
            event("1970-01-01T02:00:30Z", EventKind::Node, "daemon started"),
            event("1970-01-01T02:00:00Z", EventKind::Alert, "disk_full began"),
        ];
        let mut events = recorded.clone();
        sort_for(Format::Json, &mut events);
        assert_eq!(events, recorded);
        sort_for(Format::Table, &mut events);
        let zone = parse(&["--since", "9h", "--until", "1970-01-01T04:00+01:00"]).zone();
        let tables = [(Zone::default(), None), (zone, Some(80))]
            .map(|(zone, width)| table(&events, zone, 10 * HOUR, width));
        let wanted = "\
TIME                  TYPE   SUBJECT  MESSAGE
1970-01-01T02:00:00Z  alert  node-1   disk_full began
1970-01-01T02:00:30Z  node   node-1   daemon started
TIME                       AGE     TYPE   SUBJECT  MESSAGE
1970-01-01T03:00:00+01:00  8h ago  alert  node-1   disk_full began
1970-01-01T03:00:30+01:00  7h ago  node   node-1   daemon started
";
        assert_eq!(tables.concat(), wanted);
    }
}
