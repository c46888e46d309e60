//! Three nodes of the last release are upgraded and taken back, with a standby, the entry and a
//! follow. A fourth host keeps its connections to the entry address open throughout.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::{Bank, GROUP, Storage};
use jaco_it::data::standbys;
use jaco_it::traffic::entry;
use jaco_it::{ALL, Cluster, Container, jaco_binary, only, probe, row_of, with_cluster_of};
use jaco_lab::ledger::Database;
use jaco_lab::{GitRepository, GitServer, Release, output, until_true};
use serde_json::{Value, json};

use super::TIMEOUT;
use super::streams::{self, COMPOSE, Clients};

const PRIMARY: usize = 0;
const STANDBY: usize = 1;

const VERSION: &str = concat!("v", env!("CARGO_PKG_VERSION"));

#[test]
fn release_0_9_is_upgraded_and_taken_back_without_a_cut_connection() -> Result<()> {
    let old = Release::LAST.binary()?;
    with_cluster_of(&old, "way-back", 3, 0, |c| {
        let git = c.start_git_server()?;
        c.form("way-back", ALL.len())?;
        let wiki = follow_wiki(c, &git)?;
        let mut bank = Bank::open(c, Database::Postgres, Storage::Volume, 2)?;
        bank.keep_standby(c, &json!({ "node": c.node(STANDBY).name(), "failover": "auto" }))?;
        standbys::await_lease(c.node(PRIMARY), &bank)?;
        let mut clients = serve_streams(c)?;
        let address = entry::address(c.lab());
        let holders = entry::holders(c.lab(), address)?;
        let containers = start_times(c)?;

        for (binary, version) in [(jaco_binary()?, VERSION), (old.clone(), Release::LAST.version)] {
            for node in ALL {
                let event = format!("{version} on {}", c.node(node).name());
                install(c, node, &binary, version).context(event.clone())?;
                standbys::await_refresh(c.node(node), &bank).context(event.clone())?;
                clients.tell("check", &event)?;
                ensure!(entry::holders(c.lab(), address)? == holders, "{event} moved the entry");
            }
            a_push_is_deployed(c, &wiki, version)?;
            let now = start_times(c)?;
            ensure!(now == containers, "{version}: {containers:#?} became {now:#?}");
        }
        clients.tell("end", "the commit")?;

        // Both versions have written to the standby.
        c.node(PRIMARY).ok(&["--yes", "promote", GROUP])?;
        bank.is_whole_on(c, STANDBY)
    })
}

fn follow_wiki(c: &Cluster, git: &GitServer) -> Result<GitRepository> {
    let wiki = git.create("wiki")?;
    push(&wiki, "start")?;
    let mut add = c.node(0).command(&["follow", "add", "--every", "10s"]);
    add.args(["--user", GitServer::USER, "--password-file"]).arg(git.password_file());
    output(add.current_dir(wiki.path()))?;
    Ok(wiki)
}

/// Returns the commit. Another path makes a new revision, but no new container.
fn push(wiki: &GitRepository, page: &str) -> Result<String> {
    let route =
        |path: &str| json!({ "domain": "wiki.test", "path": path, "port": 8080, "tls": "off" });
    let routes = [route("/"), route(&format!("/{page}"))];
    let web = probe(json!({ "x-jaco": { "routes": routes } }));
    wiki.write("compose.yaml", json!({ "name": "wiki", "services": { "web": web } }).to_string())?;
    wiki.publish(page)
}

fn a_push_is_deployed(c: &Cluster, wiki: &GitRepository, version: &str) -> Result<()> {
    let commit = push(wiki, version)?;
    let follow = || only(&c.node(0).api().get("/v1/follows")?).cloned();
    until_true("the pushed commit", TIMEOUT, || Ok(follow()?["running"] == commit))
        .with_context(|| format!("{:#?}", follow()))
}

fn serve_streams(c: &Cluster) -> Result<Clients> {
    let node = c.node(0);
    let visitor = c.lab().add_outsider()?;
    visitor.power_on()?;
    let image = streams::image()?;
    c.lab().load_everywhere(&image)?;
    let archive = visitor.data_dir().join("image.tar");
    fs::write(&archive, image)?;
    visitor.run_docker(&["load", "--input", &archive.display().to_string()])?;
    let compose = node.host().data_dir().join("compose.yaml");
    fs::write(&compose, COMPOSE)?;
    node.ok(&["apply", &compose.display().to_string()])?;

    let address = entry::address(c.lab());
    node.ok(&["cluster", "set", &format!("entry.address={address}")])?;
    entry::await_holder(c.lab(), address, |_| true)?;
    let mut clients = Clients::start(&visitor, address, Duration::from_millis(200))?;
    clients.tell("check", "the start")?;
    Ok(clients)
}

/// Restarts a daemon with another binary, and waits until the proxy of that version serves.
fn install(c: &mut Cluster, node: usize, binary: &Path, version: &str) -> Result<()> {
    c.node_mut(node).daemon().restart_as(binary)?;
    c.healthy(&ALL)?;
    until_true("the daemon and the proxy of that version", TIMEOUT, || {
        let view = c.node(node).view()?;
        let has_daemon = row_of(&view, c.node(node).name())["version"] == version;
        Ok(has_daemon && view["proxy"]["serving"]["version"] == version)
    })
}

fn start_times(c: &Cluster) -> Result<Vec<(usize, Container, Value)>> {
    Ok([c.start_times("bank")?, c.start_times("streams")?, c.start_times("wiki")?].concat())
}
