//! Ingress: every node serves routes and published ports, wherever the replicas run.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{
    Cluster, Load, Node, Requests, Run, Stack, pause, probe, self_signed, with_cluster, with_node,
};
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

/// Timeout for a change to take effect on all nodes.
const TIMEOUT: Duration = Duration::from_secs(20);

/// In seconds.
const REQUEST_TIMEOUT: &str = "10";

/// Runs curl inside a host and returns the status and body.
fn curl(node: &Node, args: &[&str]) -> Result<(u16, String)> {
    let mut command = node.host().command("curl");
    let fixed = ["--silent", "--max-time", REQUEST_TIMEOUT, "--write-out", "\n%{http_code}"];
    let run = Run::of(command.args(fixed).args(args))?;
    let (body, status) = run.stdout.rsplit_once('\n').context("curl printed nothing")?;
    Ok((status.parse().unwrap_or_default(), body.to_owned()))
}

/// Requests `path` of `host` through a node until it returns `status`. Returns the body.
fn wait_for_status(node: &Node, host: &str, path: &str, status: u16) -> Result<String> {
    let (name, url) = (format!("Host: {host}"), format!("http://127.0.0.1{path}"));
    let what = format!("{status} of {host}{path} through {}", node.name());
    until(&what, TIMEOUT, || {
        let (got, body) = curl(node, &["--header", &name, &url])?;
        Ok((got == status).then_some(body))
    })
}

fn routed(more: Value, routes: Value) -> Value {
    let mut service = probe(more);
    service["x-jaco"] = json!({ "routes": routes });
    service
}

#[test]
fn every_node_answers_for_a_route() -> Result<()> {
    with_cluster("ingress", 3, 3, |c| {
        let routes = json!([
            { "domain": "shop.test", "port": 8080, "tls": "off" },
            { "domain": "shop.test", "path": "/inner", "strip_path": true, "port": 8080,
              "tls": "off" },
            { "domain": "old.test", "redirect": "https://shop.test", "tls": "off" },
            { "domain": "down.test", "port": 9, "tls": "off", "error_pages": { "502": "broken" } },
        ]);
        let web = routed(json!({ "deploy": { "replicas": 2 } }), routes);
        let configs = json!({ "broken": { "file": "./broken.html" } });
        let stack = Stack::new("shop", json!({ "services": { "web": web }, "configs": configs }))?;
        std::fs::write(stack.dir().join("broken.html"), "<p>out of order</p>")?;
        c.node(0).apply(&stack)?;
        for node in c.nodes() {
            wait_for_status(node, "shop.test", "/", 200)?;
            let seen = wait_for_status(node, "Shop.Test.:80", "/inner/headers", 200)?;
            ensure!(seen.starts_with("GET /headers HTTP/1.1"), "{seen}");
            let seen = seen.to_ascii_lowercase();
            for header in ["x-forwarded-for: 127.0.0.1", "x-forwarded-proto: http"] {
                ensure!(seen.contains(header), "{header} is not in\n{seen}");
            }
            wait_for_status(node, "old.test", "/a?b", 308)?;
            wait_for_status(node, "other.test", "/", 404)?;
            let page = wait_for_status(node, "down.test", "/", 502)?;
            ensure!(page == "<p>out of order</p>", "{page}");
        }
        let rows = c.node(1).ok(&["get", "routes"])?;
        ensure!(rows.as_array().is_some_and(|rows| rows.len() == 4), "{rows:#}");

        let thief =
            routed(json!({}), json!([{ "domain": "shop.test", "port": 8080, "path": "/x" }]));
        let thief = Stack::new("thief", json!({ "services": { "web": thief } }))?;
        let refused = c.node(2).jaco(&["apply", &thief.path()])?;
        ensure!(refused.code == Some(1) && refused.stderr.contains("host_claimed"), "{refused:?}");

        a_dead_replica_is_left_out(c)?;
        an_auth_service_of_another_deployment_decides(c)?;
        c.node(0).ok(&["delete", "shop", "--yes"])?;
        c.nodes()
            .iter()
            .try_for_each(|node| wait_for_status(node, "shop.test", "/", 404).map(|_| ()))?;
        c.node(2).apply(&thief)?;
        a_custom_certificate_is_served_on_every_node(c).context("a custom certificate")
    })
}

/// The auth service has no route, and its deployment consents only for a while.
fn an_auth_service_of_another_deployment_decides(c: &Cluster) -> Result<()> {
    let share = |guests: Value| {
        let networks = json!({ "auth": { "x-jaco": { "shared": guests } } });
        let services = json!({ "auth": probe(json!({ "networks": ["auth"] })) });
        let stack = Stack::new("sso", json!({ "services": services, "networks": networks }))?;
        c.node(0).apply(&stack)
    };
    let route = |domain: &str, path: &str| {
        let auth = json!({ "service": "sso/auth", "port": 8080, "path": path,
                           "copy_headers": "Remote-User" });
        json!({ "domain": domain, "port": 8080, "tls": "off", "forward_auth": auth })
    };
    let routes = json!([route("yes.test", "/"), route("no.test", "/status/401"),
                        { "domain": "open.test", "port": 8080, "tls": "off" }]);
    let wiki = Stack::new("wiki", json!({ "services": { "web": routed(json!({}), routes) } }))?;
    share(json!(["wiki"]))?;
    c.node(1).apply(&wiki)?;
    let shown = &c.node(1).ok(&["get", "route", "yes.test"])?["routes"][0];
    ensure!(shown["guards"] == json!(["forward_auth"]), "{shown:#}");
    ensure!(shown["path_match"] == "segments", "{shown:#}");
    for node in c.nodes() {
        wait_for_status(node, "yes.test", "/", 200)?;
        wait_for_status(node, "no.test", "/", 401)?;
        let forged = ["-H", "Host: open.test", "-H", "Remote_User: eve", "127.0.0.1/headers"];
        let (status, seen) = curl(node, &forged)?;
        ensure!(status == 200 && !seen.contains("eve"), "{status}: {seen}");
    }
    let warnings = share(json!(false))?["warnings"].to_string();
    ensure!(warnings.contains("the route yes.test of wiki gets 503"), "{warnings}");
    for node in c.nodes() {
        wait_for_status(node, "yes.test", "/", 503)?;
    }
    let shown = c.node(1).ok(&["get", "route", "yes.test"])?;
    ensure!(shown["routes"][0]["ready_replicas"] == 0, "{shown:#}");
    let why = c.node(1).jaco(&["why", "wiki"])?;
    ensure!(why.stdout.contains("sso does not share auth with wiki"), "{why:?}");
    share(json!(["wiki"]))?;
    a_guard_is_lost_only_with_a_yes(c)
}

/// `wiki` loses its guard by an apply, gets it back, and loses it again by a rollback.
fn a_guard_is_lost_only_with_a_yes(c: &Cluster) -> Result<()> {
    let routes = json!([{ "domain": "yes.test", "port": 8080, "tls": "off" }]);
    let open = Stack::new("wiki", json!({ "services": { "web": routed(json!({}), routes) } }))?;
    let plan = c.node(1).ok(&["plan", &open.path()])?;
    ensure!(plan["routes"][0]["action"] == "change", "{plan:#}");
    let path = open.path();
    for refused in [
        &["apply", &path][..],
        &["apply", "--strict", "--yes", &path],
        &["plan", "--strict", &path],
    ] {
        let error = c.node(1).fails(1, refused)?;
        ensure!(error["details"]["reason"] == "guard_lost", "{refused:?}: {error:#}");
    }
    let quiet = c.node(1).json(&["apply", "-q", "--yes", &path])?.exits(0)?;
    ensure!(quiet.stderr.contains("warning: yes.test loses forward_auth"), "{quiet:?}");
    let applied = quiet.json()?;
    c.node(1).ok(&["rollback", "wiki"])?;
    let revision = applied["revision"].to_string();
    c.node(1).fails(1, &["rollback", "wiki", "--to", &revision])?;
    let undone = c.node(1).ok(&["rollback", "wiki", "--yes", "--to", &revision])?;
    for response in [plan, applied, undone] {
        let warnings = response["warnings"].to_string();
        ensure!(warnings.contains("yes.test loses forward_auth"), "{response:#}");
    }
    Ok(())
}

/// No request sent after a container was killed may fail.
fn a_dead_replica_is_left_out(c: &Cluster) -> Result<()> {
    let (at, victim) = c.containers("shop")?.into_iter().next().context("no replica")?;
    c.node(at).host().run_docker(&["kill", &victim.id])?;
    for node in c.nodes() {
        for _ in 0..20 {
            let (status, body) = curl(node, &["--header", "Host: shop.test", "http://127.0.0.1/"])?;
            ensure!(status == 200, "{status} through {} after the loss: {body}", node.name());
        }
    }
    Ok(())
}

fn a_custom_certificate_is_served_on_every_node(c: &Cluster) -> Result<()> {
    let route = json!([{ "domain": "vault.test", "port": 8080, "tls": "own-cert" }]);
    let compose = json!({
        "services": { "web": routed(json!({}), route) },
        "secrets": { "own-cert": { "file": "./own.pem" } },
    });
    let stack = Stack::new("vault", compose)?;
    let pem = self_signed(stack.dir(), "own", "vault.test")?;
    std::fs::write(stack.dir().join("own.pem"), pem)?;
    c.node(0).apply(&stack)?;
    let trust = stack.dir().join("own.crt").display().to_string();
    for node in c.nodes() {
        let at = ["--resolve", "vault.test:443:127.0.0.1", "--cacert", &trust];
        let body = until("an answer over TLS", TIMEOUT, || {
            let (status, body) = curl(node, &[&at[..], &["https://vault.test/headers"]].concat())?;
            Ok((status == 200).then_some(body))
        })?;
        ensure!(body.to_ascii_lowercase().contains("x-forwarded-proto: https"), "{body}");
        wait_for_status(node, "vault.test", "/", 308)?;
        let stranger = ["--resolve", "other.test:443:127.0.0.1", "--insecure"];
        let (status, _) = curl(node, &[&stranger[..], &["https://other.test/"]].concat())?;
        ensure!(status == 0, "a name that is not served got {status}");
    }
    let shown = c.node(1).json(&["get", "deployment", "vault"])?.exits(0)?;
    ensure!(!shown.stdout.contains("PRIVATE KEY"), "the key is shown");
    Ok(())
}

#[test]
fn a_published_port_answers_on_every_node() -> Result<()> {
    with_cluster("ports", 3, 3, |c| {
        let service = json!({
            "environment": { "PROBE_TCP_PORT": "9001", "PROBE_UDP_PORT": "9002" },
            "ports": ["9101:9001", "9102:9002/udp", "127.0.0.1:9103:9001",
                "80:8080", "443:9001", "53:9002/udp"],
            "deploy": { "replicas": 2 },
        });
        let _stack = c.node(0).deploy("shop", json!({ "services": { "web": probe(service) } }))?;
        for node in c.nodes() {
            let outside = node.host().address();
            for (protocol, address) in [
                ("tcp", "127.0.0.1:9101".to_owned()),
                ("tcp", format!("{outside}:9101")),
                ("udp", "127.0.0.1:9102".to_owned()),
                ("udp", format!("{outside}:9102")),
                ("tcp", format!("{outside}:443")),
                ("udp", format!("{outside}:53")),
                ("tcp", "127.0.0.1:9103".to_owned()),
                ("tcp", "[::1]:9101".to_owned()),
                ("udp", "[::1]:9102".to_owned()),
            ] {
                until_true(&format!("{protocol} {address}"), TIMEOUT, || {
                    Ok(node.dial(protocol, &address)?.code == Some(0))
                })?;
            }
            wait_for_status(node, "unclaimed.test", "/", 200)?;
            let closed = node.dial("tcp", &format!("{outside}:9103"))?;
            ensure!(closed.code != Some(0), "a port of 127.0.0.1 answers at {outside}");
        }
        let (at, caller) = c.containers("shop")?.into_iter().next().context("no replica")?;
        for (protocol, port) in [("tcp", 443), ("tcp", 9101), ("udp", 9102)] {
            let own = format!("{}:{port}", c.node(at).host().address());
            c.node(at).exec(&caller.id, &["client", "dial", protocol, &own, "hello"])?.exits(0)?;
        }
        let other = json!({ "ports": ["9101:8080"] });
        let other = Stack::new("other", json!({ "services": { "web": probe(other) } }))?;
        let refused = c.node(1).jaco(&["apply", &other.path()])?;
        ensure!(refused.code == Some(1) && refused.stderr.contains("port_conflict"), "{refused:?}");
        c.node(0).ok(&["delete", "shop", "--yes"])?;
        c.node(1).apply(&other)?;
        Ok(())
    })
}

#[test]
fn no_request_fails_while_everything_changes() -> Result<()> {
    with_cluster("changes", 3, 3, |c| {
        let web = |color: &str, replicas: u32, hsts: u32| {
            let route = json!({ "domain": "shop.test", "port": 8080, "tls": "off",
                "headers": { "response": { "set": { "x-round": hsts.to_string() } } } });
            let more = json!({ "environment": { "COLOR": color },
                "deploy": { "replicas": replicas } });
            json!({ "services": { "web": routed(more, json!([route])) } })
        };
        let stack = c.node(0).deploy("shop", web("blue", 2, 0))?;
        c.nodes()
            .iter()
            .try_for_each(|node| wait_for_status(node, "shop.test", "/", 200).map(|_| ()))?;
        let leader = c.leader(&[0, 1, 2])?;
        let entry = (leader + 1) % 3;
        let short = Requests { seconds: Some(30), timeout_ms: Some(20_000), ..Requests::STEADY };
        let loads = [("get", "/"), ("post", "/upload"), ("get", "/sse?n=3&ms=20")]
            .map(|(method, path)| Requests { method, path, ..short }.start_on(c.node(entry).host()))
            .into_iter()
            .collect::<Result<Vec<_>>>()?;
        for (round, (color, replicas)) in
            [("green", 2), ("green", 4), ("red", 3), ("red", 2)].into_iter().enumerate()
        {
            c.node(entry).redeploy(&stack, web(color, replicas, u32::try_from(round)? + 1))?;
        }
        for node in [entry, (entry + 1) % 3] {
            let drained = c.node(entry).ok(&["node", "drain", c.node(node).name()])?;
            ensure!(drained["replicas"] == 0, "{drained:#}");
            c.node(entry).ok(&["node", "uncordon", c.node(node).name()])?;
        }
        loads.into_iter().try_for_each(Load::succeeds)
    })
}

/// Prefix of the status line that curl prints after each body.
const STATUS: &str = "status ";

#[test]
fn a_stopping_daemon_drains_its_clients() -> Result<()> {
    with_node("lame-duck", |node| {
        let route = json!([{ "domain": "shop.test", "port": 8080, "tls": "off" }]);
        let _stack =
            node.deploy("shop", json!({ "services": { "web": routed(json!({}), route) } }))?;
        wait_for_status(node, "shop.test", "/", 200)?;
        // Each curl sends sequential requests until its connection is refused.
        let request = |host: &str, path: &str| {
            let mut command = node.host().command("curl");
            command
                .args(["--silent", "--max-time", REQUEST_TIMEOUT, "--fail-early", "--rate", "20/s"])
                .args(["--write-out", &format!("\n{STATUS}%{{http_code}}\n"), "--header"])
                .args([format!("Host: {host}"), format!("http://127.0.0.1{path}?[1-10000]")])
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .stderr(Stdio::null());
            command.spawn().context("cannot start curl")
        };
        let health = request(&node.host().name().to_lowercase(), "/.well-known/jaco/health")?;
        let requests = request("shop.test", "/")?;
        pause(Duration::from_secs(2));
        node.daemon().interrupt()?;
        let code = until("the daemon's end", TIMEOUT, || node.daemon().exit_code())?;
        ensure!(code == 0, "it ended with {code}");
        node.wait_until_no_proxy_runs()?;
        let health = String::from_utf8(health.wait_with_output()?.stdout)?;
        ensure!(health.contains(&format!("ready\n{STATUS}200\n")), "{health}");
        ensure!(health.contains(&format!("draining\n{STATUS}503\n")), "{health}");
        let requests = String::from_utf8(requests.wait_with_output()?.stdout)?;
        let codes: Vec<&str> =
            requests.lines().filter_map(|line| line.strip_prefix(STATUS)).collect();
        let (last, before) = codes.split_last().context("no request")?;
        ensure!(*last == "000" && !before.is_empty(), "{codes:?}");
        ensure!(before.iter().all(|code| *code == "200"), "{codes:?}");
        node.daemon().start_again()?;
        wait_for_status(node, "shop.test", "/", 200)?;
        Ok(())
    })
}

/// Opens idle connections to the ingress, a published port and the TLS port, from many addresses.
/// Prints a line once they are open, and holds them until its input ends.
const IDLE_CLIENTS: &str = r#"
import resource, socket, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (4096, 4096))
held = []
for server in [("127.0.0.1", 80), ("127.0.0.1", 8081), (sys.argv[1], 7000)]:
    for number in range(800):
        client = socket.socket()
        client.bind((f"127.0.1.{number % 200 + 1}", 0))
        client.settimeout(5)
        if client.connect_ex(server) == 0:
            held.append(client)
print(len(held), flush=True)
sys.stdin.read()
"#;

/// Restarts the daemon with a hard limit of 1,024 open files. Returns the directory of its programs.
fn restart_with_few_files(node: &mut Node) -> Result<tempfile::TempDir> {
    // The daemon's user may be unable to read the directory of the sources.
    let directory = tempfile::tempdir()?;
    let (jaco, script) = (directory.path().join("jaco"), directory.path().join("start"));
    std::fs::copy(jaco_it::jaco_binary()?, &jaco)?;
    let limits = "ulimit -Sn 512; ulimit -Hn 1024";
    std::fs::write(&script, format!("#!/bin/sh\n{limits}\nexec {} \"$@\"\n", jaco.display()))?;
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755))?;
    node.daemon().restart_as(&script)?;
    node.wait_until_ready()?;
    Ok(directory)
}

#[test]
fn idle_clients_do_not_take_the_last_open_files() -> Result<()> {
    with_node("idle", |node| {
        let _programs = restart_with_few_files(node)?;
        let routes = json!([{ "domain": "shop.test", "port": 8080, "tls": "off" }]);
        let web = routed(json!({ "ports": ["8081:8080"] }), routes);
        let _shop = node.deploy("shop", json!({ "services": { "web": web } }))?;

        let mut python = node.host().command("python3");
        python.args(["-c", IDLE_CLIENTS, &node.host().address().to_string()]);
        let mut clients = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut count = String::new();
        BufReader::new(clients.stdout.take().context("no output")?).read_line(&mut count)?;
        ensure!(count.trim().parse::<u32>()? > 1_024, "only {count} clients");

        let blog = Stack::new("blog", json!({ "services": { "web": probe(json!({})) } }))?;
        let applied = node.ok(&["apply", "--timeout", "2m", &blog.path()]);
        let log = std::fs::read_to_string(node.process().log())?;
        drop(clients.stdin.take());
        clients.wait()?;
        applied?;
        ensure!(!log.contains("Too many open files"), "{}", node.log_tail());
        ensure!(log.contains("open files are short"), "no client was refused");
        let proxy = node.host().proxies().pop().context("no proxy")?;
        for pid in [node.process().pid().context("no daemon")?, proxy] {
            let limits = std::fs::read_to_string(format!("/proc/{pid}/limits"))?;
            let files = limits.lines().find(|line| line.starts_with("Max open files"));
            ensure!(files.is_some_and(|line| !line.contains("512")), "not raised: {files:?}");
        }
        wait_for_status(node, "shop.test", "/", 200).map(drop)
    })
}
