//! The processes that serve the routes and published ports of a node.

use jaco_model::Millis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The proxy processes of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProxyView {
    /// The proxy that accepts new clients, once it has its routes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serving: Option<ServingProxyView>,
    /// Earlier proxies, which run until their last connection ends.
    #[serde(default)]
    pub retired: Vec<RetiredProxyView>,
}

/// The proxy that accepts new clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServingProxyView {
    pub pid: u32,
    pub version: String,
}

/// A proxy that has been replaced, and still has connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetiredProxyView {
    pub pid: u32,
    pub version: String,
    pub connections: u64,
    /// Seconds since it was replaced.
    pub retired_seconds: u64,
}

/// `proxy v0.7.0; retired: v0.6.1, 14 connections, since 3h`.
impl fmt::Display for ProxyView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.serving {
            Some(serving) => write!(f, "proxy {}", serving.version)?,
            None => f.write_str("no proxy has this daemon's routes yet")?,
        }
        for RetiredProxyView { version, connections, retired_seconds, .. } in &self.retired {
            let noun = if *connections == 1 { "connection" } else { "connections" };
            let since = in_largest_unit(*retired_seconds);
            write!(f, "; retired: {version}, {connections} {noun}, since {since}")?;
        }
        Ok(())
    }
}

/// Rounds down to whole days, hours, minutes or seconds.
fn in_largest_unit(seconds: u64) -> Millis {
    let unit = [86_400, 3_600, 60].into_iter().find(|unit| seconds >= *unit).unwrap_or(1);
    Millis((seconds - seconds % unit).saturating_mul(1_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_names_every_proxy() {
        let retired = |connections, retired_seconds| RetiredProxyView {
            pid: 7,
            version: "v0.6.1".to_owned(),
            connections,
            retired_seconds,
        };
        let serving = Some(ServingProxyView { pid: 8, version: "v0.7.0".to_owned() });
        let mut view = ProxyView { serving, retired: Vec::new() };
        assert_eq!(view.to_string(), "proxy v0.7.0");
        view.retired = vec![retired(14, 3 * 3_600 + 61), retired(1, 59)];
        assert_eq!(
            view.to_string(),
            "proxy v0.7.0; retired: v0.6.1, 14 connections, since 3h; \
             retired: v0.6.1, 1 connection, since 59s"
        );
        assert_eq!(ProxyView::default().to_string(), "no proxy has this daemon's routes yet");
    }
}
