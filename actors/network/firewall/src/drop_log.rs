//! Logs the packets that the firewall drops: at most one line per reason and minute.
//!
//! The lines come from the table's counters, so they name no addresses. A `log` rule would, but a
//! kernel without its module would reject the whole table.

use crate::{DropCounter, drop_counters};
use jaco_kit::task;
use std::collections::BTreeMap;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_mins(1);

type Counters = BTreeMap<String, DropCounter>;

/// Logs dropped packets for as long as it runs. Drops before the start are not logged.
pub async fn log_drops() {
    let mut previous = None;
    loop {
        // The firewall core reports a table that cannot be read.
        if let Ok(current) = task::blocking(drop_counters).await {
            for (reason, packets) in increases(previous.as_ref().unwrap_or(&current), &current) {
                tracing::info!(
                    target: "firewall", reason, packets,
                    "dropped packets in the last minute; `jaco why path` explains a connection"
                );
            }
            previous = Some(current);
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns each reason with new drops, and their number.
fn increases<'a>(previous: &Counters, current: &'a Counters) -> Vec<(&'a str, u64)> {
    let before = |reason: &str| previous.get(reason).map_or(0, |counter| counter.packets);
    // A full write of the table resets all counters.
    let was_reset = current.iter().any(|(reason, counter)| counter.packets < before(reason));
    let all = current.iter().map(|(reason, counter)| {
        (reason.as_str(), counter.packets - if was_reset { 0 } else { before(reason) })
    });
    all.filter(|(_, packets)| *packets > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(host: u64, spoof: u64) -> Counters {
        let counter = |packets| DropCounter { packets, bytes: 0 };
        [("host".to_owned(), counter(host)), ("spoof".to_owned(), counter(spoof))].into()
    }

    #[test]
    fn only_new_drops_are_counted() {
        assert_eq!(increases(&counters(5, 2), &counters(8, 2)), [("host", 3)]);
        assert_eq!(increases(&counters(5, 2), &counters(1, 2)), [("host", 1), ("spoof", 2)]);
        assert_eq!(increases(&Counters::new(), &counters(0, 4)), [("spoof", 4)]);
    }
}
