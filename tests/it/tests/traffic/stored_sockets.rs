//! Under systemd, clients of routes, published ports and DNS wait while neither a daemon nor a proxy
//! runs.
//!
//! This file has one test, because the children of another would inherit the sockets that it passes.

use std::io::Read;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use jaco_it::{Node, Run, Stack, jaco_binary, probe, with_cluster_of, with_node};
use jaco_lab::{Daemon, FdStore, Release, until, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(1);

/// A query for the address of `web`, as a format for printf(1).
const QUERY: &str = r"id\1\0\0\1\0\0\0\0\0\0\3web\0\0\1\0\1";

/// The header of its answer from the RCODE on: no error, one question, one record.
const ANSWER: &[u8] = b"\x80\0\x01\0\x01";

const PORTS: [&str; 3] = ["9000:9000/tcp", "9000:9000/udp", "80:9000/udp"];

/// The number of sockets that a daemon stores for IPv4.
const STORED: usize = 7;

#[test]
fn clients_wait_while_no_daemon_runs() -> Result<()> {
    with_node("stored", |node| {
        let (stack, store) = serve_with_a_store(node)?;
        for stop in [Daemon::stop, Daemon::kill] {
            stop(node.daemon())?;
            node.host().kill_proxies()?;
            let clients = send_all(node, "60")?;
            node.daemon().start_again()?;
            clients.into_iter().try_for_each(Client::receive)?;
        }
        what_went_away_meanwhile_is_released(node, &store)?;
        a_removed_port_is_released(node, &stack, &store)?;
        a_node_without_a_cluster_releases_all(node, &store)
    })
}

#[test]
fn release_0_9_starts_with_the_stored_sockets() -> Result<()> {
    // The release creates the cluster, so that it can read the data later.
    let old = Release::LAST.binary()?;
    with_cluster_of(&old, "stored-9", 1, 1, |c| {
        let node = c.node_mut(0);
        let (_stack, store) = serve_with_a_store(node)?;
        // The replies must come from the release.
        node.daemon().kill()?;
        node.host().kill_proxies()?;
        start(node, &store, &old).context("the way back")?;
        start(node, &store, &jaco_binary()?)
    })
}

/// Applies the shop, and restarts the daemon as this version, with a store for its sockets.
fn serve_with_a_store(node: &mut Node) -> Result<(Stack, FdStore)> {
    let store = FdStore::open(&node.host().run_dir().join("notify.sock"))?;
    let stack = node.deploy("shop", shop(&PORTS))?;
    node.daemon().set_store(&store);
    start(node, &store, &jaco_binary()?)?;
    Ok((stack, store))
}

/// Replaces the daemon, and waits until it serves and the store has all sockets for IPv4.
fn start(node: &mut Node, store: &FdStore, binary: &Path) -> Result<()> {
    node.daemon().kill()?;
    node.daemon().set_binary(binary);
    node.daemon().start_again()?;
    wait_until_served(node)?;
    let ipv4 = || store.names().iter().filter(|name| !name.contains('[')).count();
    until_true("the sockets in the store", TIMEOUT, || Ok(ipv4() == STORED))
        .with_context(|| format!("{:?}", store.names()))
}

/// A deployment with a route and these ports.
fn shop(ports: &[&str]) -> Value {
    let routes = json!([{ "domain": "shop.test", "port": 8080, "tls": "off" }]);
    let echoes = json!({ "PROBE_TCP_PORT": "9000", "PROBE_UDP_PORT": "9000" });
    let web = json!({ "ports": ports, "environment": echoes, "x-jaco": { "routes": routes } });
    json!({ "services": { "web": probe(web) } })
}

/// A bridge is recreated with the same address, and the store has a port that nothing publishes.
fn what_went_away_meanwhile_is_released(node: &mut Node, store: &FdStore) -> Result<()> {
    node.daemon().kill()?;
    let unpublished = TcpListener::bind("127.0.0.1:0")?;
    let name = format!("https@127.0.0.1_{}", unpublished.local_addr()?.port());
    store.add(&name, unpublished.into());
    node.host().run_docker(&["rm", "--force", &node.container("shop", "web")?.id])?;
    node.host().run_docker(&["network", "prune", "--force"])?;
    node.daemon().start_again()?;
    wait_until_served(node)?;
    until_true("the port's release", TIMEOUT, || Ok(!store.names().contains(&name)))
}

/// The UDP socket at the same address stays.
fn a_removed_port_is_released(node: &Node, stack: &Stack, store: &FdStore) -> Result<()> {
    node.redeploy(stack, shop(&PORTS[1..]))?;
    until_true("a refusal", TIMEOUT, || {
        Ok(node.dial("tcp", "127.0.0.1:9000")?.stderr.contains("refused"))
    })?;
    let names = until("only UDP in the store", TIMEOUT, || {
        let names: Vec<_> =
            store.names().into_iter().filter(|name| name.ends_with("_9000")).collect();
        Ok(names.iter().all(|name| name.starts_with("http@")).then_some(names))
    })?;
    ensure!(names.iter().any(|name| name == "http@0.0.0.0_9000"), "{names:?}");
    Ok(())
}

fn a_node_without_a_cluster_releases_all(node: &mut Node, store: &FdStore) -> Result<()> {
    let empty = node.daemon_dir().join("empty");
    node.daemon().kill()?;
    node.daemon().set_env("JACO_DATA_DIR", &empty.display().to_string());
    node.daemon().start_again()?;
    node.wait_until_no_proxy_runs()?;
    until_true("an empty store", TIMEOUT, || Ok(store.names().is_empty()))
}

/// Repeats the requests until all get their replies.
fn wait_until_served(node: &Node) -> Result<()> {
    let mut last = Ok(());
    let served = until_true("all replies", TIMEOUT, || {
        last = send_all(node, "2").and_then(|all| all.into_iter().try_for_each(Client::receive));
        Ok(last.is_ok())
    });
    last.and(served)
}

/// Sends one request to the route and each port from the host, and to DNS from the container.
fn send_all(node: &Node, seconds: &str) -> Result<Vec<Client>> {
    let inspect = |format| {
        let id = node.container("shop", "web")?.id;
        let run = Run::of(&mut node.host().docker(["inspect", "--format", format, &id]))?;
        anyhow::Ok(run.exits(0)?.stdout.trim().to_owned())
    };
    let gateway = inspect("{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}")?;
    let namespace = format!("--net=/proc/{}/ns/net", inspect("{{.State.Pid}}")?);
    let host = || {
        let mut command = node.host().command("timeout");
        command.arg(seconds);
        command
    };
    let container = || {
        let mut command = host();
        command.args(["nsenter", &namespace]);
        command
    };
    let get = r"GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n";
    Ok(vec![
        Client::send(host(), "tcp/127.0.0.1/80", get, b"HTTP/1.1 200")?,
        Client::send(host(), "tcp/127.0.0.1/9000", "echo", b"echo")?,
        Client::send(host(), "udp/127.0.0.1/9000", "echo", b"echo")?,
        Client::send(host(), "udp/127.0.0.1/80", "echo", b"echo")?,
        Client::send(container(), &format!("udp/{gateway}/53"), QUERY, ANSWER)?,
        Client::send(container(), &format!("tcp/{gateway}/53"), &format!(r"\0\25{QUERY}"), ANSWER)?,
    ])
}

/// A client that sends its request once, because a retry would hide a refusal.
struct Client {
    process: Child,
    target: String,
    expected: &'static [u8],
}

impl Client {
    /// Returns once the request is sent. `prefix` runs the shell that sends it.
    fn send(
        mut prefix: Command,
        target: &str,
        request: &str,
        expected: &'static [u8],
    ) -> Result<Client> {
        let script = r#"exec 3<>"/dev/$0" && printf "$1" >&3 && echo && exec dd count=1 <&3"#;
        prefix.args(["bash", "-c", script, target, request]);
        let mut process = prefix.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        if process.stdout.as_mut().context("no stdout")?.read(&mut [0])? == 0 {
            process.wait()?;
            bail!("{target} refused the request");
        }
        Ok(Client { process, target: target.to_owned(), expected })
    }

    fn receive(self) -> Result<()> {
        let reply = self.process.wait_with_output()?.stdout;
        let is_right = reply.windows(self.expected.len()).any(|part| part == self.expected);
        ensure!(is_right, "{} replied \"{}\"", self.target, reply.escape_ascii());
        Ok(())
    }
}
