//! A cluster with one container, and the ways from another node to it: JACO's and OpenSSH's.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use jaco_lab::{Host, Laptop, Program, Server};
use serde_json::json;

use crate::raft::jaco::Jaco;

/// The nodes on which the commands and the container run.
pub(super) const CLIENT: usize = 0;
pub(super) const SERVER: usize = 1;
/// The ports of the two forwards on the client's host.
pub(super) const JACO_PORT: u16 = 5001;
pub(super) const SSH_PORT: u16 = 5002;
/// The container's port, which sends zeros.
const ZEROS_PORT: u16 = 5000;

const IMAGE: &str = "inside";
const PROGRAMS: [(&str, &str); 4] =
    [("coreutils", "cat"), ("coreutils", "true"), ("coreutils", "wc"), ("socat", "socat")];

pub(super) struct Testbed {
    /// First, so that they end before the cluster.
    forwards: Vec<Server>,
    pub(super) cluster: Jaco,
    pub(super) server: Host,
    /// The container's id in the server's engine.
    pub(super) container: String,
    /// The size of the file `source`.
    pub(super) bytes: u64,
    client: Laptop,
    binary: PathBuf,
    /// The directory with `source`. All hosts see it, and the container has it as `/data`.
    data: PathBuf,
}

impl Testbed {
    pub(super) fn new(binary: &Path, hosts: &[Host], bytes: u64) -> Result<Testbed> {
        let server = hosts[SERVER].clone();
        server.serve_ssh(binary)?;
        let (client, data) =
            (Laptop::new(&hosts[CLIENT], &[&server])?, server.data_dir().join("data"));
        fs::create_dir_all(&data)?;
        let mut random = File::open("/dev/urandom")?.take(bytes);
        io::copy(&mut random, &mut File::create(data.join("source"))?)?;
        [&hosts[CLIENT], &server].into_iter().try_for_each(import_image)?;
        let cluster = Jaco::start(binary, hosts)?;
        let listen = format!("TCP-LISTEN:{ZEROS_PORT},fork");
        let app = json!({
            "image": IMAGE,
            "pull_policy": "never",
            "entrypoint": ["socat", "-U", "-b", "262144", listen, "OPEN:/dev/zero"],
            "volumes": [format!("{}:/data", data.display())],
            "deploy": { "placement": { "constraints": [format!("node.hostname == {}", server.name())] } },
        });
        cluster.apply("bench", json!({ "app": app }), true)?;
        let listed = server.engine().get("/containers/json")?;
        let container = listed[0]["Id"].as_str().context("no container")?.to_owned();
        let networks = listed[0]["NetworkSettings"]["Networks"].as_object();
        let address = networks.and_then(|networks| networks.values().next()?["IPAddress"].as_str());
        let address = address.context("the container has no address")?;
        let binary = binary.to_owned();
        let mut testbed = Testbed {
            forwards: Vec::new(),
            cluster,
            server,
            container,
            bytes,
            client,
            binary,
            data,
        };
        for (port, script) in [
            (JACO_PORT, format!("exec $JACO port-forward bench/app {JACO_PORT}:{ZEROS_PORT}")),
            (SSH_PORT, format!("exec ssh -N -L {SSH_PORT}:{address}:{ZEROS_PORT} $SERVER")),
        ] {
            testbed.forwards.push(Server::spawn(
                &hosts[CLIENT],
                &mut testbed.command(&script),
                port,
            )?);
        }
        Ok(testbed)
    }

    /// Runs a script on the client's host, and returns its output.
    pub(super) fn shell(&self, script: &str) -> Result<String> {
        let output = self.command(script).output()?;
        ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    fn command(&self, script: &str) -> Command {
        let mut command = self.client.command("bash");
        command.args(["-c", script]).stdin(Stdio::null());
        command.env("JACO", &self.binary).env("JACO_SOCKET", self.client.host().daemon_socket());
        command.env("SERVER", self.server.name()).env("DATA", &self.data);
        command.env("BYTES", self.bytes.to_string());
        command
    }
}

fn import_image(host: &Host) -> Result<()> {
    let mut files = BTreeMap::new();
    for (package, name) in PROGRAMS {
        for (inside, source) in Program::fetch(package, name)?.files()? {
            files.insert(inside.display().to_string(), fs::read(source)?);
        }
    }
    let files = files.iter().map(|(path, content)| (path.as_str(), content.as_slice()));
    host.import_files(&Vec::from_iter(files), IMAGE)
}
