//! A program that hangs behind a route is a problem on every node, although nobody visits.

use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{Node, probe, with_cluster};
use jaco_lab::{until, until_true};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_secs(130);

fn signal_web(node: &Node, signal: &str) -> Result<()> {
    for container in node.containers("shop")?.iter().filter(|container| container.service == "web")
    {
        node.host().run_docker(&["kill", "--signal", signal, &container.id])?;
    }
    Ok(())
}

#[test]
fn a_program_that_hangs_is_listed_until_it_responds() -> Result<()> {
    with_cluster("failing-routes", 2, 2, |c| {
        let routed = |domain: &str| {
            let route = json!({ "domain": domain, "port": 8080, "tls": "off" });
            probe(json!({ "x-jaco": { "routes": [route] } }))
        };
        let services = json!({ "web": routed("shop.test"), "blog": routed("blog.test") });
        c.node(0).deploy("shop", json!({ "services": services }))?;
        for node in c.nodes() {
            signal_web(node, "STOP")?;
        }
        let summary = "shop.test gets 504: shop/web port 8080 does not respond in time";
        for node in c.nodes() {
            let problems = until(summary, TIMEOUT, || {
                let problems = node.problems("route_failing")?;
                let is_listed =
                    problems.iter().any(|problem| problem["summary"].to_string().contains(summary));
                Ok(is_listed.then_some(problems))
            })?;
            ensure!(problems.len() == 1, "{problems:?}");
            let why = node.jaco(&["why", "shop-web-0"])?;
            ensure!(why.stdout.contains("route_failing"), "{why:?}");
        }
        for node in c.nodes() {
            signal_web(node, "CONT")?;
        }
        until_true("the end of the problem", TIMEOUT, || {
            Ok(c.node(1).problems("route_failing")?.is_empty())
        })
    })
}
