//! `GET /metrics`: this node's metrics in the Prometheus text format (ADR 0032).
//!
//! To add a metric, call `metrics::counter!`, `gauge!` or `histogram!` where the event happens.
//! Such a series lasts until the daemon exits, so its label values must come from a fixed set.
//! Series of objects that can be deleted belong in `snapshot`.

mod children;
mod histograms;
pub(super) mod renewals;
mod snapshot;

use crate::config;
use crate::hub::StatusChannels;
use jaco_kit::{Branch, task};
use metrics::{counter, describe_counter, describe_gauge, gauge};
use metrics_exporter_prometheus::{BuildError, PrometheusBuilder, PrometheusHandle};
use std::sync::OnceLock;
use std::time::Duration;

const UPKEEP_EVERY: Duration = Duration::from_secs(5);

/// The process-wide recorder; unset if metrics are disabled.
static RECORDER: OnceLock<PrometheusHandle> = OnceLock::new();

/// Installs the process-wide recorder. Without it, the macros of `metrics` do nothing.
pub(crate) fn start(config: &config::Metrics) -> Result<(), BuildError> {
    if !config.enabled || RECORDER.get().is_some() {
        return Ok(());
    }
    let handle =
        PrometheusBuilder::new().set_buckets(&histograms::bounds_seconds())?.install_recorder()?;
    let handle = RECORDER.get_or_init(|| handle);
    // The recorder keeps every sample of a histogram until the next scrape or upkeep.
    actix::spawn(task::restarting(Branch::Root, "metrics-upkeep", move || async move {
        loop {
            tokio::time::sleep(UPKEEP_EVERY).await;
            handle.run_upkeep();
        }
    }));
    count_panics();
    describe_gauge!("jaco_build_info", "Version of the daemon.");
    gauge!("jaco_build_info", "version" => jaco_version::VERSION).set(1);
    renewals::register();
    Ok(())
}

/// Counts all panics, including those that end only a connection.
fn count_panics() {
    describe_counter!("jaco_panics_total", "Panics, each of which is a bug.");
    let (panics, print) = (counter!("jaco_panics_total"), std::panic::take_hook());
    std::panic::set_hook(Box::new(move |panic| {
        panics.increment(1);
        print(panic);
    }));
}

/// Renders all metrics, or returns `None` if they are disabled.
pub(crate) fn text(channels: &StatusChannels) -> Option<String> {
    let mut text = RECORDER.get()?.render();
    // Holding a borrow while rendering would block the main thread's next update.
    let state = channels.state.borrow().clone();
    let meters = channels.meters.borrow().clone();
    text += &render_once(|| snapshot::record_certificates(&state));
    if let Some(supervisor) = &channels.supervisor {
        text += &render_once(|| children::record(&supervisor.children()));
    }
    if let Some((proxy, ports)) = meters {
        let stats = proxy.map(|proxy| proxy.read()).unwrap_or_default();
        let ports = ports.map(|ports| ports.read()).unwrap_or_default();
        text += &render_once(|| {
            snapshot::record_proxy(&stats);
            snapshot::record_ports(&ports, &state);
        });
        text += &histograms::render(&stats);
    }
    Some(text)
}

/// Renders the series that `record` records, and discards them.
fn render_once(record: impl FnOnce()) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, record);
    recorder.handle().render()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the samples whose line starts with `prefix`, sorted and without the prefix.
    pub(super) fn samples<'a>(text: &'a str, prefix: &str) -> Vec<&'a str> {
        let mut found: Vec<_> = text.lines().filter_map(|line| line.strip_prefix(prefix)).collect();
        found.sort_unstable();
        found
    }

    #[test]
    fn events_outlast_a_scrape_and_snapshots_do_not() {
        let config = config::Metrics { enabled: true, listen: String::new() };
        actix::System::new().block_on(async { start(&config) }).unwrap();
        let channels = StatusChannels::default();
        channels.meters.send_replace(Some((None, None)));
        metrics::counter!("jaco_test_total").increment(1);
        assert_eq!(samples(&text(&channels).unwrap(), "jaco_ingress_active_requests "), ["0"]);
        channels.meters.send_replace(None);
        let text = text(&channels).unwrap();
        assert_eq!(samples(&text, "jaco_test_total "), ["1"]);
        assert_eq!(samples(&text, "jaco_cert_renewals_total").len(), 4);
        assert!(!text.contains("jaco_ingress"), "{text}");
    }
}
