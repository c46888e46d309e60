//! The access log, the metrics and the spans of the proxy.

pub(super) mod access_log;
pub(super) mod counters;
pub(super) mod request_metrics;
pub(super) mod spans;
pub(super) mod stats;
pub(super) mod visits;
