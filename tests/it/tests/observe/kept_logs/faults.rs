//! Limits, a full disk and a hanging engine cost a log, and never a rollout.

use std::os::unix::net::UnixListener;

use anyhow::{Context, Result};
use jaco_it::{Node, Run, with_node};
use jaco_lab::{Program, SERVICE_USER, Server, until_true};
use serde_json::{Value, json};

use super::shop::{
    TIMEOUT, check_free_disk, compose, has_series, is_whole, kept_directory, parts, print_series,
    read, warns_of,
};

/// Passes requests for logs to a socket that never answers, as a log plugin without its server does.
/// The TCP port only signals that nginx has started.
const ENGINE_PROXY_CONF: &str = "
daemon off; master_process off; pid DIR/pid; events {}
http {
    access_log off;
    client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; scgi_temp_path DIR; uwsgi_temp_path DIR;
    proxy_http_version 1.1; proxy_buffering off; proxy_read_timeout 1h; client_max_body_size 0;
    upstream engine { server unix:SOCKET; }
    upstream silent { server unix:SOCKET.silent; }
    server {
        listen unix:SOCKET.proxy;
        location / { proxy_pass http://engine; }
        location ~ /logs$ { proxy_pass http://silent; }
    }
    server { listen 127.0.0.1:5003; return 204; }
}
";

#[test]
fn a_lost_log_is_named_and_stops_no_rollout() -> Result<()> {
    with_node("lostlogs", |node| {
        check_free_disk(node)?;
        after_rotation_and_expiry(node).context("rotation and expiry")?;
        with_a_hanging_engine(node).context("a hanging engine")?;
        with_a_full_disk(node).context("a full disk")
    })
}

fn deploy(node: &Node, logging: Value) -> Result<()> {
    let mut compose = compose(0);
    compose["services"]["web"]["logging"] = logging;
    node.deploy("shop", compose).map(drop)
}

fn replace(node: &Node) -> Result<()> {
    node.ok(&["restart", "shop/web", "--timeout", "2m"]).map(drop)
}

fn delete(node: &Node) -> Result<()> {
    node.ok(&["delete", "shop", "--volumes", "--yes"]).map(drop)
}

fn after_rotation_and_expiry(node: &Node) -> Result<()> {
    deploy(node, json!({ "options": { "max-size": "20k", "max-file": "2" } }))?;
    print_series(node, 1_000)?;
    warns_of(&read(node)?, "rotated").context("while it runs")?;
    replace(node)?;
    warns_of(&read(node)?, "rotated")?;

    node.ok(&["cluster", "set", "logs.max_age=1s"])?;
    until_true("the expiry", TIMEOUT, || Ok(parts(node)?.is_empty()))?;
    let run = read(node)?;
    has_series(&run, &[])?;
    warns_of(&run, "expired")?;
    node.ok(&["cluster", "set", "logs.max_age-"])?;
    delete(node)
}

/// Only the engine can read a log of the driver `local`.
fn with_a_hanging_engine(node: &mut Node) -> Result<()> {
    deploy(node, json!({ "driver": "local" }))?;
    print_series(node, 101)?;
    replace(node)?;
    print_series(node, 102)?;
    is_whole(&read(node)?, &[101, 102])?;

    let host = node.host().clone();
    let socket = host.docker_socket().display().to_string();
    let _silent = UnixListener::bind(format!("{socket}.silent"))?;
    let conf = ENGINE_PROXY_CONF
        .replace("DIR", &host.data_dir().display().to_string())
        .replace("SOCKET", &socket);
    let _proxy = Server::start(&host, &Program::fetch("nginx", "nginx")?, &["-c"], &conf, 5003)?;
    use_engine(node, &format!("unix://{socket}.proxy"))?;
    replace(node)?;
    use_engine(node, &host.docker_host())?;

    print_series(node, 103)?;
    let run = read(node)?;
    has_series(&run, &[101, 103])?;
    warns_of(&run, "missing")?;
    delete(node)
}

fn use_engine(node: &mut Node, address: &str) -> Result<()> {
    node.daemon().restart_with(&[("JACO_DOCKER_HOST", address)])?;
    node.wait_until_ready()
}

/// Only the disk of the kept logs is full, because a node that cannot write its state gets no work.
fn with_a_full_disk(node: &Node) -> Result<()> {
    let on_host =
        |program: &str, args: &[&str]| Run::of(node.host().command(program).args(args))?.exits(0);
    let directory = kept_directory(node).display().to_string();
    let filler = format!("{directory}/filler");
    deploy(node, json!({}))?;
    let options = format!("size=64m,mode=0700,uid={SERVICE_USER}");
    on_host("mount", &["-t", "tmpfs", "-o", &options, "tmpfs", &directory])?;
    on_host("fallocate", &["--length", "64MiB", &filler])?;
    print_series(node, 104)?;
    replace(node)?;

    on_host("rm", &[&filler])?;
    print_series(node, 105)?;
    replace(node)?;
    let run = read(node)?;
    has_series(&run, &[105])?;
    warns_of(&run, "missing")
}
