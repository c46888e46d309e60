//! An alert channel in each node's file, through an upgrade and into the cluster's settings.

use std::path::Path;

use anyhow::{Result, ensure};
use jaco_it::Cluster;
use jaco_lab::Server;
use serde_json::json;

use super::run;

const PORT: u16 = 8099;

/// A webhook that accepts every message.
const RECEIVER: &str = "
import http.server, sys
class Hook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers['content-length']))
        self.send_response(204)
        self.end_headers()
http.server.HTTPServer((sys.argv[1], int(sys.argv[2])), Hook).serve_forever()";

pub(crate) struct FileChannel {
    file: String,
    _receiver: Server,
}

impl FileChannel {
    /// Call it before the cluster is formed, because it restarts the daemons.
    pub(crate) fn configure(c: &mut Cluster) -> Result<FileChannel> {
        let host = c.node(0).host().clone();
        let mut python = host.command("/usr/bin/python3");
        python.args(["-c", RECEIVER, &host.address().to_string(), &PORT.to_string()]);
        let url = format!("http://{}:{PORT}/alerts", host.address());
        c.configure(|_| json!({ "notify": { "ops": { "type": "webhook", "url": url } } }))?;
        let file = host.data_dir().join("jacod.yaml").display().to_string();
        Ok(FileChannel { file, _receiver: Server::spawn(&host, &mut python, PORT)? })
    }

    /// Each node sends through the channel, and finds it equal on the others.
    pub(crate) fn works(&self, c: &Cluster) -> Result<()> {
        for node in c.nodes() {
            let tested = node.jaco(&["notify", "test"])?.exits(0)?.stdout;
            ensure!(tested == format!("ops (webhook): sent from {}\n", node.name()), "{tested}");
        }
        Ok(())
    }

    pub(crate) fn moves_to_the_cluster(&self, c: &Cluster, old: &Path, new: &Path) -> Result<()> {
        run(c, 0, new, &["cluster", "set", "-f", &self.file])?;
        let shown = run(c, 0, old, &["cluster", "get"])?;
        ensure!(shown["settings"]["notify.ops"]["source"] == "cluster", "{shown}");
        self.works(c)
    }
}
