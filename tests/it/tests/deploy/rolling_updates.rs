//! Rolling updates: start-first without downtime, and the old replica as a reserve.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Client, Node, ReplicaWatch, Run, Stack, checked, with_node};
use jaco_lab::{until, until_every};
use serde_json::{Value, json};

#[test]
fn start_first_never_drops_below_the_wanted_number() -> Result<()> {
    with_node("rolling", |c| {
        let web = |color: &str| {
            let more = json!({ "environment": { "COLOR": color }, "deploy": { "replicas": 4 } });
            json!({ "services": { "web": checked(more), "client": Client::service("web") } })
        };
        let replicas = |c: &Node| -> Result<Vec<_>> {
            Ok(c.containers("shop")?
                .into_iter()
                .filter(|container| container.service == "web")
                .collect())
        };
        let stack = c.deploy("shop", web("blue"))?;
        let (before, client) = (replicas(c)?, Client::of(c, "shop")?);
        client.wait_for_more_than(0)?;
        stack.write(web("green"))?;
        let (watch, _) = ReplicaWatch::during(&[c.engine()], "shop", "web", || c.apply(&stack))?;
        ensure!(watch.lowest >= 4, "{watch:?}");
        ensure!((5..=7).contains(&watch.highest), "one starts while at most two drain: {watch:?}");
        let after = until("the last old replica to drain", Duration::from_secs(30), || {
            Ok(Some(replicas(c)?).filter(|all| all.len() == 4))
        })?;
        client.wait_for_more_than(50)?;
        let (answered, failed) = client.counted()?;
        ensure!(failed.is_empty(), "{answered} answers, and {failed:#?}");
        for (new, old) in after.iter().zip(&before) {
            ensure!(new.replica == old.replica && new.generation == old.generation + 1);
        }
        Ok(())
    })
}

/// The port of the routes, and the published port of [`site`].
const PORTS: [u16; 2] = [80, 18_081];

const PERIOD: Duration = Duration::from_millis(50);

/// The answers of a version that fails. They take at least 3 s.
const ANSWERS_BEFORE_EXIT: usize = 60;

/// The colors that each of [`PORTS`] has answered, or the errors.
type Answers = [Vec<String>; 2];

fn site(color: &str, monitor: &str) -> Value {
    let web = json!({
        "ports": ["18081:8080"],
        "environment": { "COLOR": color },
        "deploy": { "update_config": { "monitor": monitor } },
        "x-jaco": { "routes": [{ "domain": "site.test", "port": 8080, "tls": "off" }] },
    });
    json!({ "services": { "web": checked(web) } })
}

#[test]
fn the_old_replica_is_a_reserve() -> Result<()> {
    with_node("reserve", |node| {
        update_and_fail_an_update(node)?;
        a_deletion_closes_the_port(node)
    })
}

fn a_deletion_closes_the_port(node: &Node) -> Result<()> {
    node.post(PORTS[1], "/health/ok")?;
    node.ok(&["delete", "site"])?;
    ensure!(node.post(PORTS[1], "/health/ok").is_err(), "the port is still open");
    Ok(())
}

fn update_and_fail_an_update(c: &Node) -> Result<()> {
    let stack = c.deploy("site", site("blue", "500ms"))?;
    for port in PORTS {
        until("the first answer", Duration::from_secs(30), || Ok(color_at(c, port).ok()))?;
    }

    stack.write(site("green", "3s"))?;
    let (apply, answers) = apply_under_requests(c, &stack, |_| Ok(()))?;
    let progress = apply.exits(0)?.stderr;
    ensure!(progress.contains("web: the new version serves; watching it for 3s"), "{progress}");
    for mut colors in answers {
        colors.dedup();
        ensure!(colors == ["blue", "green"], "{colors:?}");
    }

    stack.write(site("red", "5m"))?;
    let reserve = until("the blue replica to stop", Duration::from_secs(60), || {
        Ok(c.container("site", "web").ok())
    })?;
    let mut has_exited = false;
    let (apply, [route, port]) = apply_under_requests(c, &stack, |[_, port]| {
        let count = port.iter().filter(|color| *color == "red").count();
        if count == ANSWERS_BEFORE_EXIT && !has_exited {
            has_exited = true;
            c.post(PORTS[1], "/exit?code=3")?;
        }
        Ok(())
    })?;
    apply.exits(4)?;
    // The proxy repeats a request that is in flight at the exit, and a port cannot.
    for (colors, failures_max) in [(route, 0), (port, 1)] {
        let failures = colors.iter().filter(|color| !["green", "red"].contains(&color.as_str()));
        ensure!(failures.count() <= failures_max, "{colors:?}");
        ensure!(colors.iter().any(|color| color == "red"), "{colors:?}");
    }
    for port in PORTS {
        ensure!(color_at(c, port)? == "green");
    }
    ensure!(c.containers("site")?.contains(&reserve), "the reserve was replaced");
    Ok(())
}

/// Sends one request at a time to each port until `apply` has ended, and calls `between` after each
/// round.
fn apply_under_requests(
    c: &Node,
    stack: &Stack,
    mut between: impl FnMut(&Answers) -> Result<()>,
) -> Result<(Run, Answers)> {
    let mut answers = Answers::default();
    let mut ask = || {
        for (port, colors) in PORTS.into_iter().zip(&mut answers) {
            colors.push(color_at(c, port).unwrap_or_else(|error| format!("{error:#}")));
        }
        between(&answers)
    };
    ask()?;
    let mut command = c.command(&["apply", &stack.path(), "--timeout", "90s"]);
    let apply = std::thread::spawn(move || Run::of(&mut command));
    until_every("the end of apply", Duration::from_secs(120), PERIOD, || {
        ask()?;
        Ok(apply.is_finished().then_some(()))
    })?;
    Ok((apply.join().ok().context("the thread of apply panicked")??, answers))
}

fn color_at(c: &Node, port: u16) -> Result<String> {
    let mut stream = TcpStream::connect((c.host().address(), port))?;
    stream.set_read_timeout(Some(Duration::from_secs(20)))?;
    let request = "GET /env?name=COLOR HTTP/1.1\r\nHost: site.test\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    ensure!(response.starts_with("HTTP/1.1 200 "), "{response:?}");
    Ok(response.split_once("\r\n\r\n").context("no body")?.1.to_owned())
}
