//! `cargo xtask test --api`: validates the OpenAPI document, and lets Schemathesis call every
//! operation of a lab node. `api/hooks.py` adds examples and bounds the streams.

use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use anyhow::Result;
use jaco_it::{Node, Stack, probe, with_lab};
use jaco_lab::{EngineRelease, LabOptions};
use serde_json::json;

use crate::workspace::{root, step, target_dir};

/// Packages from PyPI.
const PACKAGES: [&str; 2] = ["schemathesis==4.32.5", "openapi-spec-validator==0.9.0"];

const CHECKS: &str = "no_server_fault,status_code_conformance,\
                      content_type_conformance,response_schema_conformance";

pub(crate) fn test(jaco: &Path, engine: EngineRelease) -> Result<()> {
    let directory = target_dir()?.join("api");
    let programs = install(&directory.join("venv"))?;
    let document = root()?.join("proto/endpoints/openapi.json");
    let mut validator = Command::new(programs.join("openapi-spec-validator"));
    step("validate the document", validator.arg(&document))?;
    jaco_lab::ensure_tools()?;
    with_lab(jaco, LabOptions::new("api", 1).with_engines(&[engine]), 1, |cluster| {
        let node = cluster.node(0);
        // Requests name arbitrary peers and registries. Without its link, the host and its engine
        // can reach only themselves.
        node.host().link_down()?;
        create_objects(node)?;
        let url = format!("http://{}", forward_to(node.socket())?);
        let mut run = Command::new(programs.join("schemathesis"));
        run.arg("run").arg(&document).args(["--url", &url, "--checks", CHECKS]);
        run.args(["--phases=examples,coverage,fuzzing", "--max-examples=25", "--no-shrink"]);
        run.args(["--request-timeout=30", "--max-redirects=0", "--continue-on-failure"]);
        run.args(["--generation-database=none", "--suppress-health-check=all", "--warnings=off"]);
        run.env("SCHEMATHESIS_HOOKS", root()?.join("xtask/src/api/hooks.py"));
        run.env("PYTHONDONTWRITEBYTECODE", "1").env("no_proxy", "*").current_dir(&directory);
        step("call every operation", &mut run)?;
        node.host().link_up()?;
        node.wait_until_ready()
    })
}

/// Installs the packages in a virtual environment, and returns the directory of its programs.
fn install(venv: &Path) -> Result<PathBuf> {
    let programs = venv.join("bin");
    if !programs.join("pip").try_exists()? {
        let mut create = Command::new("python3");
        step("create a Python environment", create.args(["-m", "venv"]).arg(venv))?;
    }
    let mut pip = Command::new(programs.join("pip"));
    step("install the test tools", pip.args(["install", "--quiet"]).args(PACKAGES))?;
    Ok(programs)
}

/// Creates the objects that the examples in `hooks.py` refer to.
fn create_objects(node: &Node) -> Result<()> {
    let routes = json!({ "routes": [{ "domain": "shop.test", "port": 8080 }] });
    let web = probe(json!({ "volumes": ["data:/data"], "x-jaco": routes }));
    let compose = json!({ "services": { "web": web }, "volumes": { "data": {} } });
    for kind in ["secret", "config"] {
        node.ok(&[kind, "create", "shop", "--from-env", "PATH"])?;
    }
    node.ok(&["apply", &Stack::new("shop", compose)?.path()]).map(drop)
}

/// Relays connections from a loopback port to a unix socket, until the process ends.
fn forward_to(socket: PathBuf) -> Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let socket = socket.clone();
            thread::spawn(move || relay(&client, &socket));
        }
    });
    Ok(address)
}

/// A failure closes the client's connection, which the client reports.
fn relay(mut client: &TcpStream, socket: &Path) -> io::Result<()> {
    let daemon = UnixStream::connect(socket)?;
    client.set_nodelay(true)?;
    let (mut requests, daemon) = (client, &daemon);
    thread::scope(|scope| {
        scope.spawn(move || {
            let _ = io::copy(&mut requests, &mut &*daemon);
            daemon.shutdown(Shutdown::Both)
        });
        let _ = io::copy(&mut &*daemon, &mut client);
        client.shutdown(Shutdown::Both)
    })
}
