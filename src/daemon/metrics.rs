//! `GET /metrics`: this node's metrics in the Prometheus text format (ADR 0032).
//!
//! To add a metric, list it in `metrics/catalogue.txt`, and call `metrics::counter!`, `gauge!` or
//! `histogram!` where the event happens. Such a series lasts until the daemon exits, so its label
//! values must come from a fixed set. Series of objects that can be deleted are recorded anew by
//! each scrape, in [`text`].

mod catalogue;
mod children;
mod cluster;
mod events;
mod histograms;
mod node;
mod process;
mod renewals;
mod replicas;
mod snapshot;
mod standbys;

pub(crate) use events::{RaftMeter, record_changes, record_pass};
pub(crate) use node::Readings;

use crate::config;
use crate::hub::StatusChannels;
use jaco_kit::{Branch, Clock, task};
use metrics::{counter, gauge};
use metrics_exporter_prometheus::{BuildError, PrometheusBuilder, PrometheusHandle};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

const UPKEEP_EVERY: Duration = Duration::from_secs(5);

/// Upper bounds of the buckets, in seconds: from a write to the disk to the pull of an image.
const BOUNDS: [f64; 13] =
    [0.001, 0.0025, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0, 300.0];

/// The process-wide recorder and the data directory; unset if metrics are disabled.
static STARTED: OnceLock<(PrometheusHandle, PathBuf)> = OnceLock::new();

/// Installs the process-wide recorder. Without it, the macros of `metrics` do nothing.
pub(crate) fn start(config: &config::Metrics, data_dir: &Path) -> Result<(), BuildError> {
    if !config.enabled || STARTED.get().is_some() {
        return Ok(());
    }
    let handle = PrometheusBuilder::new().set_buckets(&BOUNDS)?.install_recorder()?;
    let (handle, _) = STARTED.get_or_init(|| (handle, data_dir.to_owned()));
    // The recorder keeps every sample of a histogram until the next scrape or upkeep.
    task::spawn_local(task::restarting(Branch::Root, "metrics-upkeep", move || async move {
        loop {
            tokio::time::sleep(UPKEEP_EVERY).await;
            handle.run_upkeep();
        }
    }));
    count_panics();
    gauge!("jaco_build_info", "version" => jaco_release::VERSION).set(1);
    gauge!("process_start_time_seconds").set(seconds(Clock::new().wall().0));
    events::register();
    renewals::register();
    Ok(())
}

/// Counts all panics, including those that end only a connection.
fn count_panics() {
    let panics = counter!("jaco_panics_total");
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        panics.increment(1);
        print(panic);
    }));
}

/// Renders all metrics, or returns `None` if they are disabled. It reads the kernel's files and
/// calls the proxy, but waits neither for the engine nor for the main thread.
pub(crate) fn text(channels: &StatusChannels) -> Option<String> {
    let (handle, data_dir) = STARTED.get()?;
    // Holding a borrow while rendering would block the main thread's next update.
    let state = channels.state.borrow().clone();
    let proxy = channels.proxy.borrow().clone();
    let volumes = channels.volumes.borrow().clone();
    let mut text = handle.render();
    text += &render_once(|| {
        process::record();
        node::record(channels, &state, data_dir);
        snapshot::record_certificates(&state);
        if let Some(supervisor) = &channels.supervisor {
            children::record(&supervisor.children());
        }
        if let Some(me) = channels.me() {
            cluster::record(&state, node::cluster_time(channels).unwrap_or(state.cluster_time()));
            // As in `status`, an outdated state gives no verdict.
            if node::has_leader(channels) {
                cluster::record_survival(&channels.surveys.compute(&state));
            }
            standbys::record_sync(&state);
            replicas::record(&state, &me);
        }
        if let Some(volumes) = &volumes {
            standbys::record(&volumes.own_standbys());
            standbys::record_figures(&state, &volumes.own_sync_figures());
        }
    });
    if let Some(proxy) = proxy {
        text += &render_once(|| snapshot::record_retired(&proxy.overview().retired));
        if let Some(stats) = proxy.stats() {
            text += &render_once(|| {
                snapshot::record_proxy(&stats.http);
                snapshot::record_ports(&stats.ports, &state);
            });
            text += &histograms::render(&stats.http);
        }
    }
    Some(catalogue::describe(&text))
}

fn seconds(millis: u64) -> f64 {
    millis as f64 / 1e3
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
        actix::System::new().block_on(async { start(&config, Path::new("/")) }).unwrap();
        let channels = StatusChannels::default();
        counter!("jaco_state_hash_mismatch_total").increment(1);
        let snapshot = render_once(|| snapshot::record_proxy(&Default::default()));
        assert_eq!(samples(&snapshot, "jaco_ingress_active_requests "), ["0"]);
        text(&channels).unwrap();
        let text = text(&channels).unwrap();
        assert_eq!(samples(&text, "jaco_state_hash_mismatch_total "), ["1"]);
        assert_eq!(samples(&text, "jaco_cert_renewals_total").len(), 4);
        assert_eq!(samples(&text, "jaco_audit_events_total{type=\"node_down\"} "), ["0"]);
        assert_eq!(samples(&text, "jaco_auth_failures_total").len(), 5);
        assert!(!text.contains("jaco_ingress"), "{text}");
        assert_eq!(samples(&text, "# HELP ").len(), samples(&text, "# TYPE ").len(), "{text}");
    }
}
