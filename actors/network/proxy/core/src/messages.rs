//! The messages between a daemon and a proxy of any version, with their replies.
//!
//! A retired proxy may outlive many upgrades, so their form never changes. A field may be added if
//! it has a default.

use crate::remaining::Remaining;
use jaco_ingress_core::TableOrigin;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};

/// The id of a proxy's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pid(pub u32);

/// A request to a proxy. `O` has the requests that pass only between equal builds.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request<O> {
    /// The reply is a [`Hello`].
    Hello,
    /// The reply carries the listening sockets.
    Sockets,
    /// The reply lists each UDP flow as a [`FlowRecord`], and carries their sockets in that order.
    Retire,
    Remaining(Remaining),
    /// The reply is a [`Status`].
    Status,
    /// After the reply, the connection stays open until the proxy exits.
    Stop(Stop),
    /// The reply carries the sockets of DNS. Only for a proxy with [`Hello::answers_dns`].
    DnsSockets,
    Own(O),
}

/// The facts about a proxy that never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub version: String,
    /// A digest of the build and the settings. A daemon adopts only a proxy with its own.
    pub identity: String,
    /// False up to version 0.7.0, whose proxy may still run when all nodes upgrade at once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub answers_dns: bool,
}

/// The present state of a proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// `None` before the first table.
    pub table: Option<TableOrigin>,
    /// `None` unless it is retired.
    pub retired_for_ms: Option<u64>,
    /// Open connections of routes and of published TCP ports.
    pub connections: u64,
}

/// The times of a graceful stop. The default ends all connections at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    /// The time for which routes are still served while the health path fails.
    pub lame_duck_ms: u64,
    /// The time for requests and connections that are in use.
    pub timeout_ms: u64,
}

/// A UDP flow that passes to a successor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlowRecord {
    /// The published address, which may be a wildcard.
    pub port: SocketAddr,
    pub client: SocketAddr,
    /// The address that the client sends to.
    pub local: IpAddr,
    /// The id of the instance.
    pub replica: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::DeserializeOwned;

    fn keeps_its_form<T: Serialize + DeserializeOwned>(text: &str) {
        let message: T = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&message).unwrap(), text);
    }

    /// Released proxies read and write these texts, so do not edit them.
    #[test]
    fn the_messages_of_every_version_keep_their_form() {
        for request in [
            r#""hello""#,
            r#""sockets""#,
            r#""dns_sockets""#,
            r#""retire""#,
            r#"{"remaining":{"replicas":["a-b-0.g1"],"given_up":[],"ports":["tcp 0.0.0.0:1 a/b"]}}"#,
            r#""status""#,
            r#"{"stop":{"lame_duck_ms":2000,"timeout_ms":10000}}"#,
        ] {
            keeps_its_form::<Request<()>>(request);
        }
        keeps_its_form::<Hello>(r#"{"version":"v0.7.0","identity":"00ff"}"#);
        keeps_its_form::<Hello>(r#"{"version":"v0.8.0","identity":"00ff","answers_dns":true}"#);
        keeps_its_form::<Status>(
            r#"{"table":{"epoch":1,"index":7},"retired_for_ms":null,"connections":14}"#,
        );
        keeps_its_form::<FlowRecord>(
            r#"{"port":"0.0.0.0:53","client":"[::1]:9","local":"::1","replica":"a-b-0.g1"}"#,
        );
    }
}
