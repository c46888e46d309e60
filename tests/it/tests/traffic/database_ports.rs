//! The published port of a database admits a client from the internet only on request.

use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{IMAGE, Stack, probe, with_cluster};
use jaco_lab::until_true;
use serde_json::json;

const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn the_port_of_a_database_admits_only_private_addresses() -> Result<()> {
    with_cluster("dbports", 2, 1, |c| {
        let node = c.node(0);
        let client = c.node(1).host();
        // A client takes its source address from the network of the address that it connects to.
        for (host, number) in [(node.host(), 1), (client, 2)] {
            host.run_script(&format!(
                "link=$(ip -o address show to {} | cut -d' ' -f2)
                 ip address add 203.0.113.{number}/24 dev $link
                 ip address add 10.7.0.{number}/24 dev $link
                 ip address add 2001:db8::{number}/64 dev $link nodad
                 ip address add fd00::{number}/64 dev $link nodad",
                host.address()
            ))?;
        }
        let answers = |address: &str, port: u16| {
            client
                .run_script(&format!("curl -gfsm 2 --noproxy '*' http://{address}:{port}/"))
                .is_ok()
        };
        node.host().run_docker(&["tag", IMAGE, "redis:8"])?;
        let by_docker = json!({ "target": 6379, "published": 6380, "mode": "host" });
        let cache = probe(json!({
            "image": "redis:8",
            "environment": { "PROBE_HTTP_PORT": "6379" },
            "ports": ["6379:6379", by_docker, "0.0.0.0:6381:6379"],
        }));
        let stack = Stack::new("shop", json!({ "services": { "cache": cache } }))?;
        let said = node.jaco(&["plan", &stack.path()])?.exits(0)?.stderr;
        node.ok(&["apply", &stack.path()])?;

        for (private, public) in [("10.7.0.1", "203.0.113.1"), ("[fd00::1]", "[2001:db8::1]")] {
            until_true("the open port to answer", TIMEOUT, || Ok(answers(public, 6381)))?;
            for port in [6379, 6380] {
                until_true("the private port to answer", TIMEOUT, || Ok(answers(private, port)))?;
                ensure!(!answers(public, port), "{public}:{port} is open");
            }
        }
        ensure!(said.contains("port 6379 leads to a database, so it admits only"), "{said}");
        Ok(())
    })
}
