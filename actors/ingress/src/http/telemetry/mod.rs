//! The access log and the metrics of the proxy.

pub(super) mod access_log;
pub(super) mod counters;
pub(super) mod request_metrics;
pub(super) mod stats;
