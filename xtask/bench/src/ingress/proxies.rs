//! Ports and configuration of the four proxies. All reuse upstream connections and forward the
//! client's address; all but Caddy add a request id.

use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use super::testbed::{Process, Testbed, write};
use jaco_lab::Program;

/// The hostname in requests.
pub(super) const NAME: &str = "bench.test";
/// The port of the upstream.
pub(super) const SERVICE: u16 = 9000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Proxy {
    Jaco,
    Nginx,
    Haproxy,
    Caddy,
}

impl Proxy {
    /// Callers expect JACO to be first.
    pub(super) const ALL: [Proxy; 4] = [Proxy::Jaco, Proxy::Nginx, Proxy::Haproxy, Proxy::Caddy];

    pub(super) fn name(self) -> &'static str {
        match self {
            Proxy::Jaco => "jaco",
            Proxy::Nginx => "nginx",
            Proxy::Haproxy => "haproxy",
            Proxy::Caddy => "caddy",
        }
    }

    fn number(self) -> u16 {
        self as u16
    }

    pub(super) fn http(self) -> u16 {
        80 + self.number()
    }

    pub(super) fn https(self) -> u16 {
        443 + self.number()
    }

    /// Starts the proxy and waits until it listens.
    pub(super) fn start(self, testbed: &Testbed) -> Result<RunningProxy> {
        let process = match self {
            Proxy::Jaco => RunningProxy::OfNode(testbed.node.proxy),
            Proxy::Nginx => RunningProxy::Peer(testbed.start_measured(nginx(testbed)?)?),
            Proxy::Haproxy => RunningProxy::Peer(testbed.start_measured(haproxy(testbed)?)?),
            Proxy::Caddy => RunningProxy::Peer(testbed.start_measured(caddy(testbed)?)?),
        };
        testbed.wait_for(self.http())?;
        testbed.wait_for(self.https())?;
        Ok(process)
    }
}

pub(super) enum RunningProxy {
    /// The pid of a node's proxy, which runs as long as its testbed.
    OfNode(u32),
    Peer(Process),
}

impl RunningProxy {
    pub(super) fn pid(&self) -> u32 {
        match self {
            RunningProxy::OfNode(pid) => *pid,
            RunningProxy::Peer(started) => started.pid,
        }
    }

    /// Returns an error if a child process has exited.
    pub(super) fn check(&mut self) -> Result<()> {
        match self {
            RunningProxy::OfNode(_) => Ok(()),
            RunningProxy::Peer(started) => started.check(),
        }
    }
}

/// The third-party proxies and load generators.
pub(super) struct Programs {
    nginx: Program,
    haproxy: Program,
    caddy: Program,
    pub(super) wrk: Program,
    pub(super) h2load: Program,
}

impl Programs {
    pub(super) fn fetch() -> Result<Programs> {
        Ok(Programs {
            nginx: Program::fetch("nginx-light", "nginx")?,
            haproxy: Program::fetch("haproxy", "haproxy")?,
            caddy: Program::fetch("caddy", "caddy")?,
            wrk: Program::fetch("wrk", "wrk")?,
            h2load: Program::fetch("nghttp2-client", "h2load")?,
        })
    }
}

/// Writes an nginx configuration and returns its command. `name` separates the files of instances.
fn nginx_with(program: &Program, directory: &Path, name: &str, servers: &str) -> Result<Command> {
    // Without a master process, a single pid has all the CPU time and memory.
    let text = format!(
        "daemon off; master_process off; worker_processes 1; user root;
pid {name}.pid; error_log stderr error; worker_rlimit_nofile 16384;
events {{ worker_connections 8192; }}
http {{
  access_log off; tcp_nodelay on; keepalive_timeout 75; keepalive_requests 1000000000;
  client_body_temp_path {name}-b; proxy_temp_path {name}-p; fastcgi_temp_path {name}-f;
  uwsgi_temp_path {name}-u; scgi_temp_path {name}-s;
  {servers}
}}
"
    );
    let path = write(directory, &format!("{name}.conf"), &text)?;
    let mut command = program.command();
    command.arg("-p").arg(directory).arg("-e").arg("stderr").arg("-c").arg(path);
    Ok(command)
}

/// Returns the command of the upstream behind all proxies.
pub(super) fn service(programs: &Programs, directory: &Path) -> Result<Command> {
    let servers = format!(
        "server {{ listen {SERVICE} backlog=1024; location / {{ return 200 \
         'an answer of some forty bytes, no more.\\n'; }} location = /status {{ stub_status; }} }}"
    );
    nginx_with(&programs.nginx, directory, "service", &servers)
}

/// Returns the number of requests that the upstream has received. Runs in the upstream's namespace.
pub(super) fn service_requests() -> Result<f64> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, SERVICE))?;
    stream.write_all(b"GET /status HTTP/1.0\r\n\r\n")?;
    let status = std::io::read_to_string(stream)?;
    let counts = status.split_once("accepts handled requests").map(|(_, counts)| counts);
    Ok(counts.and_then(|counts| counts.split_whitespace().nth(2)).context("no status")?.parse()?)
}

/// Configures nginx as a proxy.
fn nginx(testbed: &Testbed) -> Result<Command> {
    let (http, https, upstream) = (Proxy::Nginx.http(), Proxy::Nginx.https(), testbed.upstream());
    let servers = format!(
        "proxy_http_version 1.1; proxy_set_header Connection ''; proxy_set_header Host $host;
  proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme;
  proxy_set_header X-Real-IP $remote_addr; proxy_set_header X-Request-Id $request_id;
  add_header X-Request-Id $request_id;
  upstream web {{ server {upstream}:{SERVICE}; keepalive 128; keepalive_requests 1000000000; }}
  server {{
    listen 127.0.0.1:{http} backlog=1024; listen 127.0.0.1:{https} ssl http2 backlog=1024;
    server_name {NAME}; ssl_certificate chain.pem; ssl_certificate_key key.pem;
    ssl_protocols TLSv1.2 TLSv1.3;
    location / {{ proxy_pass http://web; }}
  }}"
    );
    nginx_with(&testbed.programs.nginx, &testbed.directory, "nginx", &servers)
}

fn haproxy(testbed: &Testbed) -> Result<Command> {
    let (http, https) = (Proxy::Haproxy.http(), Proxy::Haproxy.https());
    let upstream = testbed.upstream();
    let text = format!(
        "global
  nbthread 1
  maxconn 7000
defaults
  timeout connect 2s
  timeout client 75s
  timeout server 60s
frontend http
  mode http
  option forwardfor
  bind 127.0.0.1:{http}
  bind 127.0.0.1:{https} ssl crt both.pem alpn h2,http/1.1
  unique-id-format %[uuid]
  unique-id-header X-Request-Id
  default_backend web
backend web
  mode http
  http-reuse always
  server one {upstream}:{SERVICE}
"
    );
    write(&testbed.directory, "haproxy.cfg", &text)?;
    let mut command = testbed.programs.haproxy.command();
    command.args(["-db", "-q", "-f", "haproxy.cfg"]).current_dir(&testbed.directory);
    Ok(command)
}

fn caddy(testbed: &Testbed) -> Result<Command> {
    let (http, https, upstream) = (Proxy::Caddy.http(), Proxy::Caddy.https(), testbed.upstream());
    let proxy = format!("reverse_proxy {upstream}:{SERVICE}");
    let text = format!(
        "{{
  admin off
  auto_https off
  log {{
    output discard
  }}
  servers {{
    protocols h1 h2
  }}
}}
http://{NAME}:{http} {{
  {proxy}
}}
https://{NAME}:{https} {{
  tls chain.pem key.pem
  {proxy}
}}
"
    );
    write(&testbed.directory, "Caddyfile", &text)?;
    let mut command = testbed.programs.caddy.command();
    command.args(["run", "--config", "Caddyfile", "--adapter", "caddyfile"]);
    command.current_dir(&testbed.directory);
    // Every proxy gets one CPU.
    command.env("HOME", &testbed.directory).env("GOMAXPROCS", "1");
    Ok(command)
}
