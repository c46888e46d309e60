//! A program that hangs behind a route is a problem on every node, although nobody visits.

use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{Node, Run, Stack, probe, with_cluster};
use jaco_lab::until;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(130);

fn failing_routes(node: &Node) -> Result<Vec<Value>> {
    let overview = node.api().get("/v1/overview")?;
    let problems = overview["problems"].as_array().into_iter().flatten();
    Ok(problems.filter(|problem| problem["kind"] == "route_failing").cloned().collect())
}

fn signal_web(node: &Node, signal: &str) -> Result<()> {
    for container in node.containers("shop")?.iter().filter(|container| container.service == "web")
    {
        let mut kill = node.host().docker(["kill", "--signal", signal, container.id.as_str()]);
        Run::of(&mut kill)?.exits(0)?;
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
        let stack = Stack::new("shop", json!({ "services": services }))?;
        c.node(0).ok(&["apply", &stack.path()])?;
        for node in c.nodes() {
            signal_web(node, "STOP")?;
        }
        let summary = "shop.test gets 504: shop/web port 8080 does not respond in time";
        for node in c.nodes() {
            let problems = until(summary, TIMEOUT, || {
                let problems = failing_routes(node)?;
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
        until("the end of the problem", TIMEOUT, || {
            Ok(failing_routes(c.node(1))?.is_empty().then_some(()))
        })
    })
}
