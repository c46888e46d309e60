//! `jaco why` on real networks: open paths, isolated paths and injected faults.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::reachability::TCP_PORT;
use jaco_it::traffic::topology::{Endpoint, endpoints};
use jaco_it::{Cluster, Run, Stack, probe, repeat_during, with_cluster};
use jaco_lab::{output, until, until_true};
use serde_json::{Value, json};

/// Timeout for a fault or its repair to be reported.
const SEEN: Duration = Duration::from_mins(1);

fn stack(name: &str, replicas: u32) -> Result<Stack> {
    let environment = json!({ "PROBE_TCP_PORT": TCP_PORT.to_string() });
    let web = json!({ "environment": environment, "deploy": { "replicas": replicas } });
    Stack::new(name, json!({ "services": { "web": probe(web) } }))
}

#[test]
fn paths_and_names_are_explained_correctly() -> Result<()> {
    with_cluster("why", 2, 2, |c| {
        c.node(0).ok(&["apply", &stack("alpha", 2)?.path()])?;
        c.node(0).ok(&["apply", &stack("beta", 1)?.path()])?;
        let all = endpoints(c, &["alpha", "beta"])?;
        let find = |scope: &str, node: Option<usize>| {
            let is = |endpoint: &&Endpoint| {
                endpoint.deployment == scope && node.is_none_or(|n| n == endpoint.node)
            };
            all.iter().find(is).cloned().with_context(|| format!("{scope} {node:?}: {all:#?}"))
        };
        let (near, far, foreign) =
            (find("alpha", Some(0))?, find("alpha", Some(1))?, find("beta", None)?);
        what_is_allowed_is_open(c, &near, &far)?;
        a_name_is_what_the_responder_says(c, &near, &far)?;
        cross_scope_paths_are_denied(c, &near, &foreign)?;
        replicas_and_nodes_are_well(c, &far)?;
        what_does_not_exist_is_refused(c, &near)?;
        a_deleted_firewall_table_is_reported(c, &near, &far)?;
        a_tunnel_that_carries_nothing_is_found(c, &near, &far)?;
        an_unreachable_node_is_reported(c, &near, &far)
    })
}

/// Polls until `jaco why` reports success, which it does once the network has settled.
fn wait_until_ok(c: &Cluster, args: &[&str]) -> Result<Value> {
    let mut last = Value::Null;
    until("a chain that holds", SEEN, || {
        last = c.node(0).ok(args)?;
        Ok((last["ok"] == true).then(|| last.clone()))
    })
    .with_context(|| format!("{last:#}"))
}

/// Returns the link of the chain that has the given step.
fn link<'v>(view: &'v Value, step: &str) -> Result<&'v Value> {
    let chain = view["chain"].as_array().context("no chain")?;
    chain.iter().find(|link| link["step"] == step).with_context(|| format!("no {step}: {view:#}"))
}

/// Returns the first failed link.
fn broken(view: &Value) -> Option<&Value> {
    view["chain"].as_array()?.iter().find(|link| link["ok"] == false)
}

fn dials(c: &Cluster, from: &Endpoint, to: &Endpoint) -> Result<bool> {
    let address = format!("{}:{TCP_PORT}", to.address());
    let run = c.node(from.node).exec(&from.id, &["client", "dial", "tcp", &address, "hello"])?;
    Ok(run.code == Some(0))
}

fn what_is_allowed_is_open(c: &Cluster, from: &Endpoint, to: &Endpoint) -> Result<()> {
    let target = format!("{}:{TCP_PORT}", to.replica);
    let view = wait_until_ok(c, &["why", "path", &from.replica, &target])?;
    ensure!(view["kind"] == "path" && view["summary"] == "allowed and open", "{view:#}");
    for (step, node) in [
        ("source_filter", from.node),
        ("source_mesh", from.node),
        ("target_mesh", to.node),
        ("target_filter", to.node),
        ("target_bridge", to.node),
        ("target_container", to.node),
    ] {
        ensure!(link(&view, step)?["source"] == c.node(node).name(), "{view:#}");
    }
    let addresses = link(&view, "addresses")?["detail"].to_string();
    ensure!(addresses.contains(&to.address().to_string()), "{addresses}");
    ensure!(dials(c, from, to)?, "reported as open, but is blocked");
    // The other node must agree.
    let other = c.node(1).ok(&["why", "path", &from.replica, &target])?;
    ensure!(other["ok"] == true, "{other:#}");
    print(c, &["why", "path", &from.replica, &target])
}

fn a_name_is_what_the_responder_says(c: &Cluster, from: &Endpoint, to: &Endpoint) -> Result<()> {
    let view = wait_until_ok(c, &["why", "name", "web", "--from", &from.replica])?;
    let text = link(&view, "answer")?["detail"].to_string();
    let found = c.node(from.node).exec(&from.id, &["client", "resolve", "web"])?.exits(0)?.stdout;
    for address in [from.address(), to.address()].map(|address| address.to_string()) {
        ensure!(text.contains(&address) && found.contains(&address), "{text}\n{found}");
    }
    let wrong = c.node(0).ok(&["why", "name", "wbe", "--from", &from.replica])?;
    ensure!(broken(&wrong).context("wbe")?["code"] == "unknown_name", "{wrong:#}");
    ensure!(wrong["hint"] == "did you mean web?", "{wrong:#}");
    let outside = ["why", "name", "example.org", "--from", &from.replica];
    let view = c.node(0).ok(&outside)?;
    ensure!(link(&view, "name")?["ok"] == true && link(&view, "answer").is_ok(), "{view:#}");
    print(c, &outside)?;
    print(c, &["why", "name", "web", "--from", &from.replica])
}

fn cross_scope_paths_are_denied(c: &Cluster, from: &Endpoint, to: &Endpoint) -> Result<()> {
    let target = format!("{}:{TCP_PORT}", to.replica);
    let view = c.node(0).ok(&["why", "path", &from.replica, &target])?;
    let denied = broken(&view).context("a denied link")?;
    ensure!(denied["step"] == "network" && denied["code"] == "cross_scope", "{view:#}");
    ensure!(link(&view, "source_filter")?["ok"] == true, "the firewall is missing: {view:#}");
    ensure!(!dials(c, from, to)?, "reported as denied, but is open");
    let name = c.node(0).ok(&["why", "name", "web.beta.jaco.internal", "--from", &from.replica])?;
    ensure!(broken(&name).context("a denied link")?["step"] == "networks", "{name:#}");
    ensure!(link(&name, "answer")?["code"] == "dns_no_name", "{name:#}");
    print(c, &["why", "path", &from.replica, &target])
}

fn replicas_and_nodes_are_well(c: &Cluster, endpoint: &Endpoint) -> Result<()> {
    let view = wait_until_ok(c, &["why", &endpoint.replica])?;
    ensure!(view["kind"] == "replica", "{view:#}");
    for step in ["manifest", "scheduling", "pull", "start", "health", "filter", "names"] {
        link(&view, step)?;
    }
    let view = wait_until_ok(c, &["why", c.node(1).name()])?;
    ensure!(view["kind"] == "node", "{view:#}");
    print(c, &["why", &endpoint.replica])?;
    print(c, &["why", c.node(1).name()])
}

fn what_does_not_exist_is_refused(c: &Cluster, endpoint: &Endpoint) -> Result<()> {
    let error = c.node(0).fails(1, &["why", "alpha-wbe-0"])?;
    ensure!(error["code"] == "not_found", "{error:#}");
    ensure!(error["details"]["suggestion"].is_string(), "{error:#}");
    c.node(0).fails(2, &["why", "path", &endpoint.replica, "alpha-web-0:http"]).map(drop)
}

/// Deletes the table in a loop, faster than the daemon restores it, so that `jaco why` finds it
/// missing or modified.
fn a_deleted_firewall_table_is_reported(c: &Cluster, from: &Endpoint, to: &Endpoint) -> Result<()> {
    let args = ["why", "path", &from.replica, &to.replica];
    let host = c.node(to.node).host();
    let mut last = Value::Null;
    // The exit code is 1 if the table has not been restored yet.
    let delete =
        || Run::of(host.command("nft").args(["delete", "table", "inet", "jaco"])).map(drop);
    let seen = repeat_during(delete, || {
        until_true("a missing filter to be seen", SEEN, || {
            last = c.node(0).ok(&args)?;
            let link = broken(&last).filter(|link| link["step"] == "target_filter");
            Ok(link.is_some_and(|link| link["code"] == "isolation_unavailable"))
        })
    });
    seen.with_context(|| format!("{last:#}"))?;
    wait_until_ok(c, &args).map(drop)
}

/// Drops WireGuard packets on one host while its daemon stays reachable.
fn a_tunnel_that_carries_nothing_is_found(
    c: &Cluster,
    from: &Endpoint,
    to: &Endpoint,
) -> Result<()> {
    let host = c.node(to.node).host();
    let rules = "table inet cut {\n chain in {\n type filter hook input priority -300;\n \
                 udp dport 51820 drop\n }\n}";
    output(host.command("nft").arg(rules))?;
    let args = ["why", "path", &from.replica, &to.replica];
    let mut last = Value::Null;
    let seen = until_true("a broken tunnel to be seen", SEEN, || {
        last = c.node(0).ok(&args)?;
        let code = broken(&last).map(|link| link["code"].clone()).unwrap_or_default();
        Ok(code == "mesh_dead" || code == "mesh_one_way")
    })
    .with_context(|| format!("{last:#}"));
    let shown = print(c, &args);
    output(host.command("nft").args(["delete", "table", "inet", "cut"]))?;
    seen.and(shown)?;
    ensure!(last["hint"].as_str().is_some_and(|hint| hint.contains("51820")), "{last:#}");
    wait_until_ok(c, &args).map(drop)
}

fn an_unreachable_node_is_reported(c: &mut Cluster, from: &Endpoint, to: &Endpoint) -> Result<()> {
    c.node_mut(to.node).daemon().kill()?;
    let args = ["why", "path", &from.replica, &to.replica];
    let view = c.node(0).ok(&args)?;
    let first = broken(&view).context("a node that is away")?;
    let code = first["code"].as_str().unwrap_or_default();
    ensure!(["node_unreachable", "node_down"].contains(&code), "{view:#}");
    let name = ["why", "name", "web", "--from", &from.replica];
    let mut last = Value::Null;
    until_true("the lost replica to leave the name", SEEN, || {
        last = c.node(0).ok(&name)?;
        let replicas = link(&last, "replicas")?["detail"].to_string();
        let text = link(&last, "answer")?["detail"].to_string();
        let is_gone = !text.contains(&to.address().to_string());
        Ok(replicas.contains("appears to be down") && is_gone)
    })
    .with_context(|| format!("{last:#}"))?;
    print(c, &args)?;
    print(c, &name)?;
    c.node_mut(to.node).daemon().start_again()
}

/// Prints the text form of the result to the test's output.
fn print(c: &Cluster, args: &[&str]) -> Result<()> {
    let run = c.node(0).jaco(args)?.exits(0)?;
    println!("$ jaco {}\n{}", args.join(" "), run.stdout);
    Ok(())
}
