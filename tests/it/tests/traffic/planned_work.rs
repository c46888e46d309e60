//! Request holds with the probe: the requests that wait for a stopped service, and those that do not.
//!
//! A *gated* replica is not ready until the test opens its gate, so a stop lasts as long as a check needs.
//! The suite `sites` has the real applications.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{
    Cluster, Container, IMAGE, Load, LoadReport, Node, Requests, Stack, checked, probe,
    with_cluster,
};
use jaco_lab::{Host, until};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(1);

/// The image of `web`. With that of the other services, it could pass for a member of their cluster.
const WEB_IMAGE: &str = "jaco-web:dev";

/// Each request has a connection of its own, and a timeout that outlasts a hold.
const PATIENT: Requests<'static> = Requests {
    method: "fresh",
    connections: 20,
    per_second: 20,
    timeout_ms: Some(45_000),
    ..Requests::STEADY
};

/// These requests fail if they are held.
const IMPATIENT: Requests<'static> = Requests { timeout_ms: Some(10_000), ..PATIENT };

/// One request, which fails if it is held.
const SINGLE: Requests<'static> =
    Requests { connections: 1, per_second: 1, seconds: Some(1), ..IMPATIENT };

#[test]
fn requests_wait_for_a_planned_stop_and_for_nothing_else() -> Result<()> {
    with_cluster("planned-work", 1, 1, |c| {
        let mut shop = Shop::open(c)?;
        let node = c.node(0);
        a_websocket_outlasts_the_stop_of_the_database(node, &mut shop).context("a WebSocket")?;
        for broker in ["broker-a", "queue"] {
            one_of_three_holds_nothing(node, &mut shop, broker).context(broker)?;
        }
        a_failed_update_fails_no_request(node, &shop).context("a failed update")?;
        a_starting_service_calls_its_own_route(node, &mut shop).context("the own route")
    })
}

#[test]
fn a_request_hold_ends_by_itself_without_the_daemon() -> Result<()> {
    with_cluster("planned-no-daemon", 1, 1, |c| {
        let mut shop = Shop::open(c)?;
        shop.stop_behind_gate(c.node(0), "db")?;
        c.node_mut(0).daemon().kill()?;
        shop.check_held().context("without the daemon")?;
        let patient = Requests { timeout_ms: PATIENT.timeout_ms, ..SINGLE };
        shop.visit(patient)?.succeeds().context("at the end of the hold")?;
        shop.visit(SINGLE)?.succeeds().context("after the hold")?;
        c.node_mut(0).daemon().start_again()
    })
}

fn a_websocket_outlasts_the_stop_of_the_database(node: &Node, shop: &mut Shop) -> Result<()> {
    let messages = Requests { method: "ws", path: "/ws", connections: 1, ..IMPATIENT };
    let websocket = shop.visit(messages)?;
    let visitors = shop.visit(PATIENT)?;
    let db = shop.stop_behind_gate(node, "db")?;
    shop.check_held()?;
    let inner = shop.call_from(node, &node.container("shop", "web")?)?;
    ensure!(inner.failed == 0, "a request from a container: {inner:?}");
    // It ends while the database is away, so its last echo has passed the hold.
    let report = websocket.stop()?;
    ensure!(report.good > 0 && report.failed == 0 && report.reopened == 0, "{report:?}");
    open_gate(node, &db)?;
    node.ok(&["wait", "shop"])?;
    visitors.finish()
}

fn one_of_three_holds_nothing(node: &Node, shop: &mut Shop, service: &str) -> Result<()> {
    let visitors = shop.visit(IMPATIENT)?;
    shop.stop_behind_gate(node, service)?;
    shop.visit(SINGLE)?.succeeds()?;
    visitors.finish()?;
    // The other replicas then need no gate.
    shop.compose["services"][service] = Shop::compose()["services"][service].take();
    node.redeploy(&shop.stack, shop.compose.clone()).map(drop)
}

fn a_failed_update_fails_no_request(node: &Node, shop: &Shop) -> Result<()> {
    let mut broken = shop.compose.clone();
    broken["services"]["web"]["command"] = json!(["job", "1", "1"]);
    shop.stack.write(broken)?;
    let visitors = shop.visit(PATIENT)?;
    node.json(&["apply", &shop.stack.path()])?.exits(4)?;
    visitors.finish()
}

fn a_starting_service_calls_its_own_route(node: &Node, shop: &mut Shop) -> Result<()> {
    let visitors = shop.visit(PATIENT)?;
    let web = shop.stop_behind_gate(node, "web")?;
    shop.check_held()?;
    let own = shop.call_from(node, &web)?;
    let is_answered = own.failures.iter().any(|(_, reason)| reason.contains(" 503"));
    ensure!(is_answered, "a route without a replica should answer 503 at once: {own:?}");
    open_gate(node, &web)?;
    node.ok(&["wait", "shop"])?;
    visitors.finish()
}

/// The deployment `shop` on one node, and a host outside the cluster.
struct Shop {
    stack: Stack,
    compose: Value,
    outsider: Host,
    /// The address of the node.
    server: String,
}

impl Shop {
    fn open(c: &Cluster) -> Result<Shop> {
        let node = c.node(0);
        node.host().run_docker(&["tag", IMAGE, WEB_IMAGE])?;
        let compose = Shop::compose();
        let shop = Shop {
            stack: node.deploy("shop", compose.clone())?,
            compose,
            outsider: c.lab().add_outsider()?,
            server: node.host().address().to_string(),
        };
        Load::until_served(node.host(), TIMEOUT)?;
        Ok(shop)
    }

    /// `web` names a database, three brokers and a service with three replicas. All of them stop first.
    fn compose() -> Value {
        let stop_first = json!({ "order": "stop-first" });
        let single = probe(json!({ "deploy": { "update_config": stop_first } }));
        let web = probe(json!({
            "image": WEB_IMAGE,
            "environment": {
                "DATABASE_URL": "postgres://db:8080/shop",
                "BROKER_HOSTS": "broker-a:8080,broker-b:8080,broker-c:8080",
                "QUEUE_HOST": "queue",
            },
            "deploy": { "update_config": stop_first },
            "x-jaco": { "routes": [{ "domain": PATIENT.domain, "port": 8080, "tls": "off" }] },
        }));
        let queue = probe(json!({ "deploy": { "replicas": 3, "update_config": stop_first } }));
        json!({ "services": {
            "web": web,
            "db": single,
            "broker-a": single,
            "broker-b": single,
            "broker-c": single,
            "queue": queue,
        } })
    }

    /// Begins an update of a service, and returns its first new container, which is gated.
    fn stop_behind_gate(&mut self, node: &Node, service: &str) -> Result<Container> {
        let test = ["CMD", "/probe", "check", "http://127.0.0.1:8080/file?path=/gate"];
        let mut gated = checked(json!({ "healthcheck": { "test": test, "start_period": "5m" } }));
        self.compose["services"][service]["healthcheck"] = gated["healthcheck"].take();
        self.stack.write(self.compose.clone())?;
        node.ok(&["apply", "--detach", &self.stack.path()])?;
        until("the gated container", TIMEOUT, || {
            Ok(node.containers("shop")?.into_iter().find(|container| {
                container.service == service && container.state == "running" && !container.healthy
            }))
        })
    }

    fn visit(&self, requests: Requests<'_>) -> Result<Load> {
        Requests { server: &self.server, ..requests }.start_on(&self.outsider)
    }

    /// Sends one request to the route from a container.
    fn call_from(&self, node: &Node, container: &Container) -> Result<LoadReport> {
        Requests { server: &self.server, ..SINGLE }.start_in(node.host(), &container.id)?.report()
    }

    /// Fails unless a visitor gets no answer for a second.
    fn check_held(&self) -> Result<()> {
        let report = self.visit(Requests { timeout_ms: Some(1_000), ..SINGLE })?.report()?;
        let is_held = report.failures.iter().any(|(_, reason)| reason.starts_with("no answer"));
        ensure!(is_held, "the request was not held: {report:?}");
        Ok(())
    }
}

fn open_gate(node: &Node, container: &Container) -> Result<()> {
    Ok(fs::write(node.process_directory(&container.id)?.join("root/gate"), "")?)
}
