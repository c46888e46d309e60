//! The setting `logs.driver`, with the files of `docs/examples/log-collector` and Debian's rsyslog.

use std::env::consts::ARCH;
use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::{Node, probe, with_cluster};
use jaco_lab::{Host, Program, Server, until};
use serde_json::{Value, json};

use super::shop::{
    TIMEOUT, check_free_disk, compose, has_series, is_whole, numbered, print_series, read, series,
    warns_of,
};

const DAEMON_JSON: &str = include_str!("../../../../../docs/examples/log-collector/daemon.json");
const FORWARD_CONF: &str = include_str!("../../../../../docs/examples/log-collector/forward.conf");
const COLLECT_CONF: &str = include_str!("../../../../../docs/examples/log-collector/collect.conf");

#[test]
fn the_log_driver_of_a_host_feeds_a_collector() -> Result<()> {
    with_cluster("collector", 2, 1, |c| {
        let node = c.node(0);
        check_free_disk(node)?;
        let collector = c.node(1).host();
        let forward = FORWARD_CONF.replace("logs.example.com", &collector.address().to_string());
        let _forwarder = start_rsyslog(node.host(), &forward, 5140)?;
        configure_engine(node, &serde_json::from_str(DAEMON_JSON)?)?;

        choose_the_host_driver(node).context("the setting")?;
        with_a_late_collector(node, collector).context("the collector")?;
        without_a_cache(node).context("no cache")?;
        on_an_unconfigured_host(node).context("an unconfigured host")
    })
}

fn start_rsyslog(host: &Host, conf: &str, port: u16) -> Result<Server> {
    let program = Program::fetch("rsyslog", "rsyslogd")?;
    // The package has a second directory `rsyslog`, for a script.
    let modules = program.plug_ins(&format!("{ARCH}-linux-gnu/rsyslog")).display().to_string();
    let directory = host.data_dir().display().to_string();
    let conf = conf.replace("/var/spool/rsyslog", &directory).replace("/var/log", &directory);
    Server::start(host, &program, &["-n", "-iNONE", "-M", &modules, "-f"], &conf, port)
}

fn configure_engine(node: &Node, settings: &Value) -> Result<()> {
    node.host().configure_engine(settings)?;
    node.wait_until_ready()
}

fn log_config(node: &Node, service: &str) -> Result<Value> {
    let only = until("one container", TIMEOUT, || Ok(node.container("shop", service).ok()))?;
    let container = node.engine().inspect(&only.id)?;
    Ok(container["HostConfig"]["LogConfig"].clone())
}

/// Returns the findings of `jaco doctor` about logs.
fn advice(node: &Node) -> Result<String> {
    let report = node.json(&["doctor"])?.json()?;
    let all = report["production"]["advice"].as_array().context("no advice")?;
    Ok(all.iter().filter(|advice| advice["topic"] == "logs").map(Value::to_string).collect())
}

fn advises(node: &Node, text: &str) -> Result<()> {
    let advice = advice(node)?;
    ensure!(advice.contains(text), "no {text:?} in {advice:?}");
    Ok(())
}

fn choose_the_host_driver(node: &Node) -> Result<()> {
    let mut compose = compose(0);
    compose["services"]["own"] = probe(json!({ "logging": { "driver": "local" } }));
    let stack = node.deploy("shop", compose)?;
    print_series(node, 101)?;
    ensure!(log_config(node, "web")?["Type"] == "json-file");
    advises(node, "syslog on node-1")?;

    let before = node.containers("shop")?;
    node.ok(&["cluster", "set", "logs.driver=host"])?;
    node.apply(&stack)?;
    ensure!(node.containers("shop")? == before, "the setting has replaced a container");
    advises(node, r#"["jaco restart shop/web"]"#)?;

    // With `max-size` among its options, the driver would refuse the container.
    node.ok(&["restart", "shop"])?;
    ensure!(log_config(node, "web")?["Type"] == "syslog");
    ensure!(log_config(node, "own")?["Type"] == "local");
    ensure!(advice(node)?.is_empty());
    Ok(())
}

/// Containers stop and start without the collector, and Docker's cache serves `jaco logs`.
fn with_a_late_collector(node: &Node, collector: &Host) -> Result<()> {
    print_series(node, 102)?;
    node.ok(&["restart", "shop/web"])?;
    print_series(node, 103)?;
    is_whole(&read(node)?, &[101, 102, 103])?;
    is_whole(&node.jaco(&["--quiet", "run", "shop/web", "log", "104"])?, &[104])?;

    let file = collector.data_dir().join("containers.log");
    fs::write(&file, "")?;
    let _collector = start_rsyslog(collector, COLLECT_CONF, 5141)?;
    let wanted = series(&[102, 103, 104]);
    let text = until("the collected lines", TIMEOUT, || {
        let text = fs::read_to_string(&file)?;
        Ok((text.matches("on stdout\n").count() >= wanted.len()).then_some(text))
    })?;
    ensure!(numbered(&text) == wanted && text.contains("shop-web-0.g2"), "{text}");
    Ok(())
}

/// A log that Docker cannot read back hides no other, and stops no rollout.
fn without_a_cache(node: &Node) -> Result<()> {
    let mut settings: Value = serde_json::from_str(DAEMON_JSON)?;
    settings["log-opts"]["cache-disabled"] = json!("true");
    configure_engine(node, &settings)?;
    node.ok(&["restart", "shop/web"])?;
    node.ok(&["restart", "shop/web"])?;
    let run = read(node)?;
    has_series(&run, &[101, 102, 103])?;
    warns_of(&run, "cannot be read back")
}

fn on_an_unconfigured_host(node: &Node) -> Result<()> {
    configure_engine(node, &json!({}))?;
    node.ok(&["restart", "shop/web"])?;
    ensure!(log_config(node, "web")?["Config"]["max-size"] == "10m", "the log is not rotated");
    advises(node, "no effect on node-1")
}
