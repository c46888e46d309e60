//! The line about the entry in `cluster status`, and the wait for it after `cluster set`.

use crate::connect::client::Client;
use crate::output::{notice, one_line, print};
use crate::time::{format_elapsed, now};
use crate::verbs::deploy::apply::print_warning;
use crate::wait::{Pace, Waiter};
use crate::{Format, Globals, Outcome};
use jaco_endpoints::GetCluster;
use jaco_endpoints::view::{EntryState, EntryView};
use jaco_model::prose::list;
use jaco_model::{ErrorCode, Fault, Millis};

const WAIT_MAX: Millis = Millis::secs(15);
const PACE: Pace = Pace::every_ms(200);

/// Says where the address is, and which addresses the names have.
pub(crate) fn summary(entry: &EntryView, now: u64) -> String {
    let mut parts = Vec::new();
    if !entry.addresses.is_empty() {
        let addresses = list(&entry.addresses);
        parts.push(match (&entry.host, &entry.interface) {
            (Some(host), Some(interface)) => {
                let elapsed = format_elapsed(&entry.since, now);
                format!("{addresses} on {host} ({interface}) since {elapsed}")
            }
            (Some(host), None) => format!("{addresses}, not on {host} yet"),
            (None, _) => format!("{addresses} on no node"),
        });
    }
    if !entry.names.is_empty() {
        let names = list(&entry.names);
        // With an error, some of the names may lack these records.
        if entry.records.is_empty() || entry.error.is_some() {
            parts.push(names);
        } else {
            parts.push(format!("{names} at {}", list(&entry.records)));
        }
    }
    parts.join("; ")
}

/// Formats the error and the warning of the entry, each as a line.
pub(crate) fn remarks(entry: &EntryView) -> String {
    let error = entry.error.iter().map(|fault| {
        let hint = fault.detail("hint").map(|hint| format!(" ({hint})")).unwrap_or_default();
        format!("Error: {}{hint}\n", one_line(&fault.message))
    });
    error.chain(entry.warning.iter().map(|warning| format!("Warning: {warning}\n"))).collect()
}

/// Waits until the entry follows its new settings, and prints its line. Only a conflict is a
/// failure: the settings are stored, and the cluster retries everything else by itself.
pub(crate) fn await_settled(globals: &Globals, client: &Client) -> Outcome {
    let has_outcome =
        |entry: &EntryView| entry.state == EntryState::Ready || conflict(entry).is_some();
    let settled = Waiter::new(PACE, WAIT_MAX).until(client, || {
        let cluster = client.call(GetCluster {})?;
        Ok(cluster.entry.as_ref().is_none_or(has_outcome).then_some(cluster))
    })?;
    let cluster = settled.map_or_else(|| client.call(GetCluster {}), Ok)?;
    let Some(entry) = cluster.entry else { return Ok(()) };
    if globals.output == Format::Table {
        print(&format!("Entry: {}\n", summary(&entry, now())));
    }
    if let Some(fault) = conflict(&entry) {
        let stored = "the setting is stored, and takes effect once the conflict has ended";
        return Err(fault.clone().with("now", stored).into());
    }
    if let Some(fault) = &entry.error {
        print_warning(globals, fault);
    }
    if entry.state != EntryState::Ready {
        notice(
            globals,
            "warning: the entry is not ready yet; follow it with `jaco cluster status`",
        );
    }
    if let Some(warning) = &entry.warning {
        notice(globals, &format!("warning: {warning}"));
    }
    Ok(())
}

fn conflict(entry: &EntryView) -> Option<&Fault> {
    entry.error.as_ref().filter(|fault| fault.code == ErrorCode::EntryConflict)
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE_DAYS_MS: u64 = 3 * 86_400_000;

    fn held() -> EntryView {
        EntryView {
            addresses: vec!["192.168.1.50".to_owned()],
            host: Some("node-2".to_owned()),
            interface: Some("eth0".to_owned()),
            since: "1970-01-01T00:00:00Z".to_owned(),
            ..EntryView::default()
        }
    }

    #[test]
    fn the_line_claims_only_what_is_in_place() {
        let text = |entry: EntryView| summary(&entry, THREE_DAYS_MS);
        assert_eq!(text(held()), "192.168.1.50 on node-2 (eth0) since 3d");
        assert_eq!(
            text(EntryView { interface: None, ..held() }),
            "192.168.1.50, not on node-2 yet"
        );
        assert_eq!(text(EntryView { host: None, ..held() }), "192.168.1.50 on no node");

        let names = vec!["a.test".to_owned(), "b.test".to_owned()];
        let named = EntryView { names, records: held().addresses, ..held() };
        assert!(text(named.clone()).ends_with("since 3d; a.test and b.test at 192.168.1.50"));
        let error = Some(Fault::new(ErrorCode::EntryConflict, "b.test has a CNAME"));
        assert_eq!(text(EntryView { addresses: Vec::new(), error, ..named }), "a.test and b.test");
    }

    #[test]
    fn the_output_of_a_command_stays_on_the_line_of_its_error() {
        assert_eq!(remarks(&held()), "");
        let error = Fault::new(ErrorCode::HookFailed, "exit 1:\nunauthorized").with("hint", "look");
        let entry =
            EntryView { error: Some(error), warning: Some("two nodes".to_owned()), ..held() };
        assert_eq!(remarks(&entry), "Error: exit 1: unauthorized (look)\nWarning: two nodes\n");
    }
}
