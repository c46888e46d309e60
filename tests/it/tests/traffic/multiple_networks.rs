//! Multiple networks per deployment, internal networks, and names that differ only by a separator.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::network_matrix::{Matrix, echo};
use jaco_it::traffic::reachability::UDP_PORT;
use jaco_it::traffic::topology::Endpoint;
use jaco_it::{Cluster, Container, Run, Stack, pause, with_cluster};
use jaco_lab::output;
use serde_json::{Value, json};

const DEPLOYMENTS: [&str; 4] = ["a", "a-b", "closed", "multi"];

/// A replica on each host.
fn service(networks: &[&str]) -> Value {
    echo(&json!({ "networks": networks, "deploy": { "replicas": 2 } }))
}

/// A single replica on the first host.
fn on_first_host(networks: &[&str]) -> Value {
    let here = json!({ "constraints": ["node.hostname == node-1"] });
    echo(&json!({ "networks": networks, "deploy": { "placement": here } }))
}

#[test]
fn networks_are_isolated_from_each_other() -> Result<()> {
    with_cluster("networks", 2, 0, |c| {
        form_by_names(c)?;
        for node in c.nodes() {
            // Strict reverse-path filtering, the default on Red Hat systems.
            output(node.host().command("sh").args(["-c", "echo 1 | tee /proc/sys/net/ipv4/conf/all/rp_filter /proc/sys/net/ipv4/conf/default/rp_filter"]))?;
        }
        // Whichever network has the default route of `edge`, one of its neighbours is on the other.
        let (web, edge, db) =
            (service(&["front"]), on_first_host(&["front", "back"]), service(&["back"]));
        let other = json!({ "services": { "web": service(&["c"]) }, "networks": { "c": {} } });
        let stacks = [
            ("a", json!({ "services": { "web": service(&["b_c"]) }, "networks": { "b_c": {} } })),
            ("a-b", other.clone()),
            (
                "closed",
                json!({
                    "services": { "db": service(&["back"]) },
                    "networks": { "back": { "internal": true } },
                }),
            ),
            (
                "multi",
                json!({
                    "services": { "web": web, "edge": edge, "db": db },
                    "networks": { "front": {}, "back": { "internal": true } },
                }),
            ),
        ];
        for (name, stack) in stacks {
            c.node(0).ok(&["apply", &Stack::new(name, stack)?.path()])?;
        }
        // `a_b` with network `c` would get the same engine network name as `a` with `b_c`.
        let twin = Stack::new("a_b", other)?;
        let refused = c.node(0).fails(1, &["apply", &twin.path()])?;
        ensure!(refused["code"] == "name_collision", "{refused:#}");
        let mut m = Matrix::discover(c, &[0, 1], &DEPLOYMENTS)?;
        ensure!(m.topology.endpoints.len() == 11, "{:#?}", m.topology.endpoints);
        m.topology.internal = ["jaco_closed_back", "jaco_multi_back"].map(str::to_owned).into();
        let outcome = all(&mut m);
        eprintln!("{}", m.summary());
        outcome
    })
}

/// Both nodes advertise a name. An address written as one number is a name to JACO, and the C
/// library resolves it without a server.
fn form_by_names(c: &mut Cluster) -> Result<()> {
    for node in 0..2 {
        let name = c.node(node).host().address().to_bits().to_string();
        c.node_mut(node).daemon().restart_with(&[("JACO_ADVERTISE_ADDR", &name)])?;
    }
    c.form("networks", 2)
}

fn all(m: &mut Matrix<'_>) -> Result<()> {
    m.settle()?;
    m.watch_idle()?;
    m.under_watch("engine restarted", |m| m.cluster.node(1).host().restart_engine())?;
    callers_are_seen_under_their_names(m.cluster)?;
    nothing_goes_by_ipv6(m.cluster, &m.topology.endpoints)
}

/// Checks that a caller's source address matches its DNS name: on one bridge, between bridges and
/// across the mesh, whichever network has the default route.
fn callers_are_seen_under_their_names(c: &Cluster) -> Result<()> {
    let containers = c.containers("multi")?;
    let run_client = |(node, container): &(usize, Container), verb: &str, what: &str| {
        let words = ["exec", &container.id, "/probe", "client", verb, what];
        output(&mut c.node(*node).host().docker(words))
    };
    let of = |service| containers.iter().filter(move |(_, container)| container.service == service);
    for (from, to) in [("edge", "web"), ("edge", "db"), ("web", "edge"), ("db", "edge")] {
        let named = run_client(of(to).next().context("no container")?, "resolve", from)?;
        let named = named.lines().map(str::parse).collect::<Result<Vec<Ipv4Addr>, _>>()?;
        for caller in of(from) {
            for slot in run_client(caller, "resolve", to)?.lines() {
                let peer = run_client(caller, "get", &format!("http://{slot}:8080/peer"))?;
                ensure!(
                    named.contains(&peer.trim().parse()?),
                    "{to} sees {from} at {peer}, not {named:?}"
                );
            }
        }
    }
    Ok(())
}

/// Containers that enable link-local IPv6 addresses can reach only their own bridge.
fn nothing_goes_by_ipv6(c: &Cluster, endpoints: &[Endpoint]) -> Result<()> {
    let mut known = Vec::new();
    for endpoint in endpoints {
        let enable = "echo 0 > /proc/sys/net/ipv6/conf/all/disable_ipv6; \
                      echo 0 > /proc/sys/net/ipv6/conf/eth0/disable_ipv6; \
                      ip -6 -o addr show dev eth0 scope link";
        let namespace = format!("--net=/proc/{}/ns/net", endpoint.pid);
        let shown = Run::of(
            std::process::Command::new("nsenter").args([&namespace, "--", "sh", "-c", enable]),
        )?;
        let shown = shown.exits(0)?.stdout;
        let address = shown.split_whitespace().nth(3).and_then(|net| net.split('/').next());
        known.push((endpoint, address.with_context(|| format!("no IPv6: {shown}"))?.to_owned()));
    }
    // Duplicate address detection takes a second.
    pause(Duration::from_secs(3));
    for (from, _) in &known {
        let others = known.iter().filter(|(to, _)| to.node != from.node || !to.may_reach(from));
        let targets: Vec<String> =
            others.map(|(_, address)| format!("udp:{address}%eth0:{UDP_PORT}")).collect();
        let args: Vec<&str> =
            ["client", "try"].into_iter().chain(targets.iter().map(String::as_str)).collect();
        let tried =
            Run::of(from.probe_in_netns(c, &args).env("PROBE_TIMEOUT_MS", "1000"))?.exits(0)?;
        ensure!(!tried.stdout.contains("ok "), "{} by IPv6: {}", from.replica, tried.stdout);
    }
    Ok(())
}
