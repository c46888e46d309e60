//! `jaco events`: lists and follows the changes in the cluster.

use crate::connect::client::Client;
use crate::connect::reconnect::{Reconnector, or_too_old, warn};
use crate::output::{Table, print, show, show_item};
use crate::time::{format_relative, now, parse_time_flag};
use crate::{Failure, Format, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{EventView, EventsQuery, ListEvents};
use jaco_model::{ErrorCode, Fault};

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
    /// Unix seconds (default: 1h)
    #[argh(option, arg_name = "TIME")]
    since: Option<String>,
    /// start after the event with this id, which -o json shows
    #[argh(option, arg_name = "ID")]
    after: Option<String>,
    /// show only these types, separated by commas: replica, rollout, deployment, node, certificate,
    /// run
    #[argh(option, arg_name = "TYPES", long = "type")]
    kinds: Option<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Events) -> Outcome {
    let Events { target, follow: follows, since, after, kinds } = verb;
    let default_since = if after.is_none() { Some("1h") } else { None };
    let since = since.as_deref().or(default_since);
    let since = parse_time_flag("--since", since, now())?;
    let target = project::filter(globals, client, target.as_deref())?;
    let query = EventsQuery { target, kinds, since, after, follow: follows };
    let outcome = if follows {
        let canceled = Err(Failure::Silent(ErrorCode::Canceled.exit_code()));
        client.until_interrupted(follow(globals, client, query)).unwrap_or(canceled)
    } else {
        list(globals, client, query)
    };
    outcome.map_err(|failure| or_too_old(client, "show events", failure))
}

fn list(globals: &Globals, client: &Client, query: EventsQuery) -> Outcome {
    let page = client.call(ListEvents { query })?;
    show(globals, &page.events, || table(&page.events, now(), globals.width()));
    page.gap.iter().for_each(|gap| warn(&gap.message));
    page.stale.iter().for_each(warn_of_staleness);
    Ok(())
}

/// Prints events until an error is final.
async fn follow(globals: &Globals, client: &Client, mut query: EventsQuery) -> Outcome {
    let mut pages = client.lines(ListEvents { query: query.clone() }).await?;
    if globals.output == Format::Table {
        print(&line("TIME", "TYPE", "SUBJECT", "MESSAGE"));
    }
    let mut connection = Reconnector::new(globals, client, "events");
    let mut is_stale = false;
    loop {
        let cause = match connection.next(&mut pages).await {
            Ok(page) => {
                page.gap.iter().for_each(|gap| warn(&gap.message));
                for event in &page.events {
                    let text =
                        || line(&event.ts, event.kind.as_str(), &subject(event), &event.message);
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

/// Renders the events. No line is cut, because the cause is at its end.
fn table(events: &[EventView], now: u64, width: Option<usize>) -> String {
    Table::of(events)
        .column("TIME", |event| format_relative(&event.ts, now))
        .column("TYPE", |event| &event.kind)
        .column("SUBJECT", subject)
        .column("MESSAGE", |event| &event.message)
        .fit(width)
}

/// Formats a row with fixed column widths, because a stream's rows are not known in advance.
fn line(time: &str, kind: &str, subject: &str, message: &str) -> String {
    format!("{time:<20}  {kind:<11}  {subject:<16}  {message}\n")
}

/// Returns the most specific name in an event.
fn subject(event: &EventView) -> String {
    let service = event.deployment.as_ref().zip(event.service.as_ref());
    let service = service.map(|(deployment, service)| format!("{deployment}/{service}"));
    let EventView { instance, replica, domain, deployment, host, .. } = event;
    let names = [instance, replica, domain, &service, deployment, host];
    names.into_iter().flatten().next().cloned().unwrap_or_default()
}
