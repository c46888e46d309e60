//! Thousands of followed logs from another node leak nothing, and delay no write and no probe.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, probe, with_cluster};
use jaco_lab::{until, until_true};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_mins(2);

/// 2,000 logs in all. Those of one round are open together, which is within the limit for one peer.
const ROUNDS: usize = 4;
const BURSTS_PER_ROUND: usize = 5;
/// More than the 64 handshakes that a peer accepts from one address at a time.
const BURST: usize = 100;

/// Followers that do not read, and the lines that fill all buffers on their way.
const STALLED: usize = 10;
const BACKLOG: usize = 20_000;

/// Allows for pooled connections, which come and go.
const MARGIN: usize = 8;

/// A followed log on a connection to the API.
struct Follower(BufReader<UnixStream>);

impl Follower {
    fn open(node: &Node, target: &str) -> Result<Follower> {
        let mut socket = UnixStream::connect(node.socket())?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let path = format!("/v1/logs?target={target}&follow=true");
        socket.write_all(format!("GET {path} HTTP/1.1\r\nHost: jaco\r\n\r\n").as_bytes())?;
        Ok(Follower(BufReader::new(socket)))
    }

    fn read_lines(&mut self, mut count: usize) -> Result<()> {
        while count > 0 {
            let mut line = String::new();
            ensure!(self.0.read_line(&mut line)? > 0, "the log has ended {count} lines early");
            ensure!(!line.contains(r#""error":"#), "the log has failed: {line}");
            count -= usize::from(line.contains(r#""line":"#));
        }
        Ok(())
    }
}

#[test]
fn followed_logs_leak_nothing_and_delay_nothing() -> Result<()> {
    with_cluster("followed", 2, 2, |c| {
        let deploy = json!({ "placement": c.node(0).placement() });
        let services = json!({
            "quiet": probe(json!({ "deploy": deploy })),
            "loud": probe(json!({ "deploy": deploy, "ports": ["8081:8080"] })),
        });
        // The reader is no voter, so its writes cross the same port as its logs.
        let (source, reader) = (c.node(0), c.node(1));
        source.deploy("shop", json!({ "services": services }))?;
        until("the port", TIMEOUT, || Ok(source.get("http://127.0.0.1:8081/").ok()))?;
        write_and_check_probes(c, "before")?;
        c.healthy(&[0, 1])?;
        let before = open_files(c)?;

        let mut stalled = stall_followers(source, reader)?;
        for round in 0..ROUNDS {
            let idle = open_files(c)?;
            let open = open_followers(c, round).with_context(|| format!("round {round}"))?;
            let busy = open_files(c)?;
            ensure!(busy[0] >= idle[0] + open.len(), "the logs are not followed: {busy:?}");
            drop(open);
            wait_for_open_files(c, idle)?;
        }
        stalled[0].read_lines(BACKLOG).context("a follower that goes on after its pause")?;
        drop(stalled);
        wait_for_open_files(c, before)?;
        c.healthy(&[0, 1]).map(drop)
    })
}

/// Returns followers whose streams between the nodes hold unread bytes.
fn stall_followers(source: &Node, reader: &Node) -> Result<Vec<Follower>> {
    let followers = (0..STALLED).map(|_| Follower::open(reader, "shop/loud"));
    let mut followers = followers.collect::<Result<Vec<_>>>()?;
    followers.iter_mut().try_for_each(|follower| follower.read_lines(1))?;
    source.post(8081, &format!("/log?n={BACKLOG}"))?;
    until_true("full sockets", TIMEOUT, || Ok(full_sockets(reader)? >= STALLED))?;
    Ok(followers)
}

/// Opens the logs of one round, and writes while the handshakes of each burst are under way.
fn open_followers(c: &Cluster, round: usize) -> Result<Vec<Follower>> {
    let mut open = Vec::new();
    for burst in 0..BURSTS_PER_ROUND {
        for _ in 0..BURST {
            open.push(Follower::open(c.node(1), "shop/quiet")?);
        }
        write_and_check_probes(c, &format!("{round}-{burst}"))?;
        open[burst * BURST..].iter_mut().try_for_each(|follower| follower.read_lines(1))?;
    }
    write_and_check_probes(c, &format!("{round}-all"))?;
    Ok(open)
}

fn write_and_check_probes(c: &Cluster, mark: &str) -> Result<()> {
    c.node(1).ok(&["node", "label", "node-2", &format!("mark={mark}")])?;
    for node in c.nodes() {
        let view = node.view()?;
        let rows = view["nodes"].as_array().context("no nodes")?;
        let is_suspected = rows.iter().any(|row| row["conditions"].to_string().contains("suspect"));
        ensure!(!is_suspected, "{} suspects its peer: {view:#}", node.name());
    }
    Ok(())
}

fn process_file(node: &Node, name: &str) -> Result<String> {
    Ok(format!("/proc/{}/{name}", node.process().pid().context("the daemon does not run")?))
}

fn open_files(c: &Cluster) -> Result<[usize; 2]> {
    let count = |node| anyhow::Ok(std::fs::read_dir(process_file(c.node(node), "fd")?)?.count());
    Ok([count(0)?, count(1)?])
}

fn wait_for_open_files(c: &Cluster, most: [usize; 2]) -> Result<()> {
    let are_closed = |now: [usize; 2]| now[0] <= most[0] + MARGIN && now[1] <= most[1] + MARGIN;
    until_true("the end of the streams", TIMEOUT, || Ok(are_closed(open_files(c)?)))
        .with_context(|| format!("open files were {most:?} and are {:?}", open_files(c).ok()))
}

/// Counts the node's connections to a peer port (7001) with more than 16 KiB of unread bytes.
fn full_sockets(node: &Node) -> Result<usize> {
    let table = std::fs::read_to_string(process_file(node, "net/tcp")?)?;
    let unread = |row: &str| {
        let fields: Vec<_> = row.split_whitespace().collect();
        let (_, received) = fields.get(4)?.split_once(':')?;
        if !fields[2].ends_with(":1B59") {
            return None;
        }
        usize::from_str_radix(received, 16).ok()
    };
    Ok(table.lines().filter_map(unread).filter(|bytes| *bytes > 16 << 10).count())
}
