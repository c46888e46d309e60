//! Compatibility test for the keys that manifests accept; see `tests/interface`.
//!
//! Compiles a manifest that contains every kind of map and lists the keys of each schema, with
//! types and defaults if the schema has them.

use super::decode::context::MAPS;
use super::decode::schema::{Key, Schema, Treatment};
use super::{Input, compile};
use crate::interface::check;
use crate::node::FileId;
use crate::parse_document_of;
use std::collections::BTreeSet;

const FILES: [&str; 2] = ["compose.yaml", "jaco.yaml"];

/// Maps that have the same schema at every path.
const SHARED: [&str; 2] = ["probe", "routes[]"];

/// A manifest with every kind of map. User-defined names start with `any`.
const COMPOSE: &str = "
services:
  any:
    build: {context: .}
    blkio_config:
      device_read_bps: [{path: /dev/sda, rate: 1m}]
      device_read_iops: [{path: /dev/sda, rate: 1}]
      device_write_bps: [{path: /dev/sda, rate: 1m}]
      device_write_iops: [{path: /dev/sda, rate: 1}]
      weight_device: [{path: /dev/sda, weight: 10}]
    configs: [{source: any}]
    depends_on: {any2: {condition: service_started}}
    deploy:
      placement: {preferences: [{spread: node.labels.zone}]}
      resources:
        limits: {cpus: 1}
        reservations:
          devices: [{capabilities: [gpu]}]
          generic_resources: [{discrete_resource_spec: {kind: gpu, value: 1}}]
      restart_policy: {condition: any}
      rollback_config: {order: stop-first}
      update_config: {order: stop-first}
    devices: [{source: /dev/null}]
    gpus: [{count: 1}]
    healthcheck: {test: [CMD, true]}
    logging: {driver: json-file}
    networks: {any: {aliases: [other]}}
    ports: [{target: 80, x-jaco: {lb: source_hash}}]
    post_start: [{command: [true]}]
    pre_stop: [{command: [true]}]
    secrets: [{source: any}]
    ulimits: {nofile: {soft: 1, hard: 2}}
    volumes:
      - {type: volume, source: any, target: /a, volume: {nocopy: true}, x-jaco: {seed: true}}
      - {type: bind, source: /srv/b, target: /b, bind: {selinux: z}}
      - {type: tmpfs, target: /c, tmpfs: {size: 1m}}
      - {type: image, source: any, target: /d, image: {subpath: d}}
    x-jaco: &options
      backup: {keep: {last: 1}, dump: {command: ls}}
      capture: {tar: ls}
      cron: [{name: any}]
      follow_image: {notify: true}
      job: {history: 1}
      on_node_loss: {action: wait}
      partition: {action: run}
      probe: {http: &http {port: 80}, readiness: {http: *http}, liveness: {http: *http}}
      routes: [&route {
        basic_auth: {users: [{name: any, hash: any}]},
        forward_auth: {service: any, port: 80},
        headers: {request: {remove: [a]}, response: {remove: [a]}},
        lb: {retries: 1},
        maintenance: {body: {file: any}},
        rate_limit: {requests: 1},
        redirect: {to: /there},
        sticky: {ttl: 1h},
        timeouts: {read: 1s},
        domain: any.example.com,
      }]
      standby: {log: true}
      update: {max_unavailable: 1}
  any2: {x-jaco: {probe: &tcp {tcp: &port {port: 80}, readiness: {tcp: *port}, liveness: {tcp: *port}}}}
  any3: {x-jaco: {probe: &grpc {grpc: *port, readiness: {grpc: *port}, liveness: {grpc: *port}}}}
  any4: {x-jaco: {probe: &exec {exec: &run {command: ls}, readiness: {exec: *run}, liveness: {exec: *run}}}}
networks:
  any: {x-jaco: {shared: true}}
  any2: {external: {name: any}}
volumes: {any: {x-jaco: {grace: 1m}}}
secrets: {any: {file: any}}
configs: {any: {file: any}}
x-jaco:
  acme_dns: {any: {type: rfc2136}, any2: {type: webhook}, any3: {type: cloudflare}, any4: {type: route53}}
  backup: {keep: {last: 1}}
  standby: {log: true}
  routes: [*route]
  services: [{<<: *options}, {probe: *tcp}, {probe: *grpc}, {probe: *exec}]
";

/// Returns the file, path and schema of every kind of map.
pub(crate) fn maps() -> Vec<(&'static str, String, Schema)> {
    let read = |file| parse_document_of(COMPOSE, &FILES, FileId(file)).unwrap();
    let (document, other) = (read(0), read(1));
    let mut input = Input::new(&document, FILES.map(str::to_owned).to_vec());
    // jaco.yaml has the keys of the top-level x-jaco.
    input.overlay = other.get("x-jaco");
    compile(&input);
    let maps = MAPS.take().into_iter().map(|(location, schema)| {
        let path = location.path.split('.').map(generalise).collect::<Vec<_>>().join(".");
        (FILES[usize::from(location.at.file.0)], path, schema)
    });
    maps.collect()
}

#[test]
fn keys_of_manifests_stay() {
    let mut lines = BTreeSet::new();
    for (file, path, schema) in maps() {
        let shared = SHARED.iter().find_map(|map| Some(path[path.find(map)?..].to_owned()));
        let owner = shared.unwrap_or_else(|| format!("{file} {path}"));
        schema.keys.iter().for_each(|key| list_key(owner.trim_end(), key, &mut lines));
    }
    check("manifests.txt", lines);
}

/// Generalises a path segment: `any2` becomes `*`, and `ports[0]` becomes `ports[]`.
fn generalise(part: &str) -> String {
    if part.starts_with("any") {
        return "*".to_owned();
    }
    part.split_once('[').map_or(part.to_owned(), |(name, _)| format!("{name}[]"))
}

fn list_key(owner: &str, key: &Key, lines: &mut BTreeSet<String>) {
    let Key { name, treatment, kind, default, .. } = key;
    let limit = match treatment {
        Treatment::Refused => return,
        Treatment::Silent | Treatment::Ignored => " ignored",
        Treatment::Gated => " privileged",
        Treatment::Honoured | Treatment::Client if *default == "required" => " required",
        Treatment::Honoured | Treatment::Client => "",
    };
    lines.insert(format!("{owner}: {name}{limit}"));
    let words = kind.split('`').skip(1).step_by(2).map(|word| format!("`{word}`"));
    let words: Vec<String> = if kind.contains('`') {
        words.collect()
    } else {
        kind.split(" or ").filter(|kind| !kind.is_empty()).map(str::to_owned).collect()
    };
    lines.extend(words.iter().map(|word| format!("{owner}: {name} takes {word}")));
    if default.starts_with('`') && default.matches('`').count() == 2 {
        lines.insert(format!("{owner}: {name} is {default} by default"));
    }
}
