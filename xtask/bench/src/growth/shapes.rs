//! The compose files of `bench growth`. Each grows in another of the things that services refer to.

use jaco_it::IMAGE;
use serde_json::{Map, Value, json};

use super::DEPLOYMENT;
use crate::Goal;

/// The backup target that the files name.
pub(super) const TARGET: &str = "offsite";

/// A kind of file.
#[derive(Debug)]
pub(super) struct Shape {
    pub(super) name: &'static str,
    /// The services of the large file, which must stay below the limit on a file's values.
    pub(super) size: usize,
    /// Returns the service of that number, without its image.
    service: fn(usize) -> Value,
    /// Returns the other top-level keys for that many services.
    top_level: fn(usize) -> Value,
    /// Its rollout takes a pass of the scheduler for each service.
    is_sequential: bool,
    /// It is applied before it is measured.
    pub(super) is_deployed: bool,
}

const PLAIN: Shape = Shape {
    name: "plain",
    size: 3_000,
    service: |_| json!({}),
    top_level: |_| json!({}),
    is_sequential: false,
    is_deployed: false,
};

pub(super) static SHAPES: [Shape; 12] = [
    PLAIN,
    Shape {
        name: "volume-chain",
        size: 300,
        service: |n| json!({ "volumes": [format!("k{n}:/a"), format!("k{}:/b", n + 1)] }),
        top_level: |size| json!({ "volumes": keys(size + 1, |_| json!({})) }),
        ..PLAIN
    },
    Shape {
        name: "one-volume",
        service: |_| json!({ "volumes": ["data:/data"] }),
        top_level: |_| json!({ "volumes": { "data": {} } }),
        ..PLAIN
    },
    Shape {
        name: "project",
        size: 1_000,
        service: |n| json!({ "volumes": [format!("k{n}:/data")] }),
        top_level: |size| {
            let protection = json!({ "backup": { "to": TARGET }, "standby": "auto" });
            json!({ "volumes": keys(size, |_| json!({})), "x-jaco": protection })
        },
        ..PLAIN
    },
    Shape { name: "routes", service: |n| json!({ "x-jaco": route(n) }), ..PLAIN },
    Shape {
        name: "ports",
        service: |n| json!({ "ports": [format!("{}:80", 10_000 + n)] }),
        ..PLAIN
    },
    Shape {
        name: "networks",
        size: 1_000,
        service: |n| json!({ "networks": [format!("k{n}")] }),
        top_level: |size| json!({ "networks": keys(size, |_| json!({})) }),
        ..PLAIN
    },
    Shape {
        name: "configs",
        size: 1_000,
        service: |n| json!({ "configs": [format!("k{n}")] }),
        top_level: |size| json!({ "configs": keys(size, |n| json!({ "content": n.to_string() })) }),
        ..PLAIN
    },
    Shape { name: "extends", service: |n| after_first(n, || json!({ "extends": "k0" })), ..PLAIN },
    Shape {
        name: "dependents",
        service: |n| after_first(n, || json!({ "depends_on": ["k0"] })),
        ..PLAIN
    },
    Shape {
        name: "dependency-chain",
        size: 300,
        service: |n| after_first(n, || json!({ "depends_on": [format!("k{}", n - 1)] })),
        is_sequential: true,
        ..PLAIN
    },
    Shape {
        name: "deployed",
        // A revision must fit into one entry of the Raft log.
        size: 200,
        service: |n| {
            // No node has the label, so no container takes CPU time from the daemon.
            let deploy = json!({ "placement": { "constraints": ["node.labels.absent == yes"] } });
            json!({ "volumes": [format!("k{n}:/data")], "x-jaco": route(n), "deploy": deploy })
        },
        top_level: |size| json!({ "volumes": keys(size, |_| json!({})) }),
        is_deployed: true,
        ..PLAIN
    },
];

impl Shape {
    pub(super) fn file(&self, size: usize) -> Value {
        let mut file = (self.top_level)(size);
        file["name"] = DEPLOYMENT.into();
        file["services"] = keys(size, |n| {
            let mut service = (self.service)(n);
            service["image"] = IMAGE.into();
            service
        });
        file
    }

    /// Each pass visits all services, so a sequential rollout is known to be quadratic.
    pub(super) fn goal(&self) -> Goal {
        if self.is_sequential { Goal::None } else { Goal::RatioAtMost(12.0) }
    }
}

/// Returns a map with the keys `k0`, `k1` and so on.
fn keys(count: usize, value: impl Fn(usize) -> Value) -> Value {
    Map::from_iter((0..count).map(|n| (format!("k{n}"), value(n)))).into()
}

fn route(n: usize) -> Value {
    json!({ "routes": [{ "domain": format!("k{n}.example.test"), "port": 80, "tls": "off" }] })
}

fn after_first(n: usize, service: impl Fn() -> Value) -> Value {
    if n == 0 { json!({}) } else { service() }
}
