//! The environment shared by all proxies: a namespace, CPU pinning, a certificate and an upstream.

use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::{ChildGuard, until, wrapped};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::proxies::{self, Programs};
use crate::netns::Netns;

/// Timeout for a process to start or a port to open.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The CPU of the measured proxy, and the CPU of everything else.
pub(super) const MEASURED_CPU: usize = 0;
const OTHER_CPU: usize = 1;
/// Open file limit of the measured processes.
const FILES: u64 = 16_384;

/// Dropping the testbed stops the upstream.
pub(super) struct Testbed {
    netns: Netns,
    pub(super) programs: Programs,
    /// Holds configuration files and program output.
    pub(super) directory: PathBuf,
    pub(super) node: Node,
    _service: Process,
}

/// The process that serves a node's routes, and the replica behind them.
pub(super) struct Node {
    pub(super) proxy: u32,
    pub(super) replica: Netns,
    pub(super) address: Ipv4Addr,
}

/// A program whose processes are all killed on drop, and also when this task is killed.
pub(super) struct Process {
    running: ChildGuard,
    /// The pid of the program itself, not of its `unshare` wrapper.
    pub(super) pid: u32,
}

impl Process {
    /// Returns an error if the process has exited.
    pub(super) fn check(&mut self) -> Result<()> {
        let status = self.running.try_wait()?;
        ensure!(status.is_none(), "the process exited: {status:?}");
        Ok(())
    }
}

impl Testbed {
    /// Starts the upstream. `directory` is the result of [`prepare`].
    pub(super) fn start(netns: Netns, node: Node, directory: PathBuf) -> Result<Testbed> {
        // Tens of thousands of connections each need a local port.
        netns.sysctl("ipv4/ip_local_port_range", "10000 65000")?;
        netns.sysctl("ipv4/tcp_tw_reuse", "1")?;
        let programs = Programs::fetch()?;
        let command = proxies::service(&programs, &directory)?;
        let service = start(&node.replica, OTHER_CPU, command)?;
        wait_for(&node.replica, proxies::SERVICE)?;
        Ok(Testbed { netns, programs, directory, node, _service: service })
    }

    /// Returns the address at which the proxies reach the upstream.
    pub(super) fn upstream(&self) -> Ipv4Addr {
        self.node.address
    }

    /// Runs `job` in the namespace of the replica, on the other CPU.
    pub(super) fn run_in_replica<T: Send + 'static>(&self, job: fn() -> Result<T>) -> Result<T> {
        // The start of the upstream has pinned this thread.
        self.node.replica.run(job)
    }

    /// Starts a program on the measured CPU.
    pub(super) fn start_measured(&self, command: Command) -> Result<Process> {
        start(&self.netns, MEASURED_CPU, command)
    }

    /// Runs `job` in the namespace, on the other CPU.
    fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.netns.pin(OTHER_CPU)?;
        self.netns.run(job)
    }

    /// Runs a command that must succeed and returns its standard output.
    pub(super) fn output(&self, mut command: Command) -> Result<String> {
        self.run(move || jaco_lab::output(&mut command))
    }

    /// Waits until `port` accepts connections.
    pub(super) fn wait_for(&self, port: u16) -> Result<()> {
        wait_for(&self.netns, port)
    }
}

/// Raises the open file limit, and returns a directory with a new certificate.
pub(super) fn prepare() -> Result<PathBuf> {
    let limit = getrlimit(Resource::Nofile);
    let enough = limit.maximum.is_none_or(|most| most >= FILES);
    ensure!(enough, "{FILES} open files are needed: raise the hard limit");
    setrlimit(Resource::Nofile, Rlimit { current: Some(FILES), maximum: limit.maximum })?;
    let directory = crate::scratch_dir("ingress")?;
    fs::create_dir_all(&directory)?;
    // The curve of the certificates that JACO orders.
    let signing_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate =
        rcgen::CertificateParams::new([proxies::NAME.to_owned()])?.self_signed(&signing_key)?;
    let (chain, key) = (certificate.pem(), signing_key.serialize_pem());
    fs::write(directory.join("chain.pem"), &chain)?;
    fs::write(directory.join("key.pem"), &key)?;
    fs::write(directory.join("both.pem"), chain + &key)?;
    Ok(directory)
}

fn wait_for(netns: &Netns, port: u16) -> Result<()> {
    netns.pin(OTHER_CPU)?;
    until(&format!("port {port}"), TIMEOUT, || {
        netns.run(move || Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok().map(drop)))
    })
}

fn start(netns: &Netns, processor: usize, command: Command) -> Result<Process> {
    netns.pin(processor)?;
    let running = netns.start(in_pid_namespace(&command))?;
    let pid = until("a program", TIMEOUT, || Ok(child_of(running.id())))?;
    Ok(Process { running, pid })
}

/// Wraps a command in a PID namespace that is killed when this task exits.
fn in_pid_namespace(command: &Command) -> Command {
    let mut unshare = Command::new("setpriv");
    unshare.args(["--pdeathsig", "KILL", "unshare", "--pid", "--fork", "--kill-child"]);
    let mut wrapper = wrapped(unshare, command);
    wrapper.stdout(Stdio::null());
    wrapper
}

/// Returns the pid of any child of `parent`.
fn child_of(parent: u32) -> Option<u32> {
    let parent = parent.to_string();
    let processes = fs::read_dir("/proc").ok()?.flatten();
    processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).find(|pid: &u32| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let fields = stat.rsplit_once(") ").map(|(_, fields)| fields);
        fields.and_then(|fields| fields.split(' ').nth(1)) == Some(&parent)
    })
}

/// Writes a configuration file.
pub(super) fn write(directory: &Path, name: &str, text: &str) -> Result<PathBuf> {
    let path = directory.join(name);
    fs::write(&path, text).with_context(|| format!("{}", path.display()))?;
    Ok(path)
}
