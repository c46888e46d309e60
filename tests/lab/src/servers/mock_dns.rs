//! A mock DNS server: `pebble-challtestsrv`.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{ChildGuard, until_true};

/// Port of the name server.
const DNS: u16 = 8_053;

/// Port of the management API.
const MANAGEMENT: u16 = 8_055;

/// Startup timeout.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Counts the addresses that this process has taken.
static TAKEN: AtomicU32 = AtomicU32::new(0);

/// Returns a loopback address unique to this test, so that servers can use fixed ports.
#[must_use]
pub fn loopback() -> Ipv4Addr {
    let taken = TAKEN.fetch_add(1, Ordering::Relaxed) % 32;
    // The low 22 bits hold 17 bits of the PID and a 5-bit counter.
    let bits = 0x7f00_0000 | 0x40_0000 | (std::process::id() & 0x1_ffff) << 5 | taken;
    Ipv4Addr::from_bits(bits)
}

/// A running mock DNS server, killed on drop.
#[derive(Debug)]
pub struct MockDns {
    address: Ipv4Addr,
    _child: ChildGuard,
}

impl MockDns {
    /// Starts a server in this process's namespace. Unknown names resolve to `default`, if set.
    pub fn start_here(address: Ipv4Addr, default: Option<Ipv4Addr>, log: &Path) -> Result<Self> {
        Self::start(Command::new("pebble-challtestsrv"), address, default, log)
    }

    pub(crate) fn start(
        mut command: Command,
        address: Ipv4Addr,
        default: Option<Ipv4Addr>,
        log: &Path,
    ) -> Result<Self> {
        let default = default.map(|to| to.to_string()).unwrap_or_default();
        command.args(["-dns01", &format!("{address}:{DNS}")]);
        command.args(["-management", &format!("{address}:{MANAGEMENT}")]);
        command.args(["-http01", "", "-https01", "", "-tlsalpn01", ""]);
        command.args(["-defaultIPv4", &default, "-defaultIPv6", ""]);
        let child = spawn(&mut command, log)?;
        let names = Self { address, _child: ChildGuard(child) };
        until_true("the name server", TIMEOUT, || {
            let is_managed = TcpStream::connect((address, MANAGEMENT)).is_ok();
            Ok(is_managed && names.query_root().is_ok())
        })?;
        Ok(names)
    }

    /// The server opens its ports in no fixed order, so only a reply shows that it is ready.
    fn query_root(&self) -> Result<()> {
        // A header with one question, then the root's name, type NS and class IN.
        const QUERY: &[u8] = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\0\0\x02\0\x01";
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.set_read_timeout(Some(Duration::from_secs(1)))?;
        socket.connect(self.server())?;
        socket.send(QUERY)?;
        socket.recv(&mut [0; 512])?;
        Ok(())
    }

    /// Returns the address for DNS queries.
    #[must_use]
    pub fn server(&self) -> SocketAddr {
        (self.address, DNS).into()
    }

    /// Returns the URL of the management API.
    #[must_use]
    pub fn management(&self) -> String {
        format!("http://{}:{MANAGEMENT}", self.address)
    }

    /// Adds A records for `name`.
    pub fn resolve(&self, name: &str, to: &[Ipv4Addr]) -> Result<()> {
        self.post("add-a", &json!({ "host": format!("{name}."), "addresses": to }))
    }

    /// Posts to the management API, for example to `add-caa` or `set-servfail`.
    pub fn post(&self, path: &str, body: &Value) -> Result<()> {
        let (body, length) = (body.to_string(), body.to_string().len());
        let mut stream = TcpStream::connect((self.address, MANAGEMENT))?;
        write!(
            stream,
            "POST /{path} HTTP/1.1\r\nHost: names\r\nConnection: close\r\nContent-Length: {length}\
             \r\n\r\n{body}"
        )?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        ensure!(response.starts_with("HTTP/1.1 200"), "{response}");
        Ok(())
    }
}

/// Spawns a program with its output redirected to `log`.
pub(crate) fn spawn(command: &mut Command, log: &Path) -> Result<Child> {
    let log = File::create(log)?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let name = command.get_program().to_string_lossy().into_owned();
    command.spawn().with_context(|| format!("cannot start {name}"))
}
