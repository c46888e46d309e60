//! Network namespaces, each kept alive by a thread, and commands that run in them.

use std::process::{Command, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// A timeout that is long enough for a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

type Job = Box<dyn FnOnce() + Send>;

/// A namespace with a thread in it.
pub(crate) struct Namespace {
    jobs: Sender<Job>,
    thread_id: i32,
}

impl Namespace {
    /// A new namespace with its loopback interface up.
    pub(crate) fn new() -> Namespace {
        let (jobs, received) = channel::<Job>();
        let (sender, receiver) = channel();
        std::thread::spawn(move || {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            sender.send(rustix::thread::gettid().as_raw_nonzero().get()).unwrap();
            received.into_iter().for_each(|job| job());
        });
        let thread_id = receiver.recv().expect("tests of the kernel need root");
        let namespace = Namespace { jobs, thread_id };
        namespace.ip("link set lo up");
        namespace
    }

    /// Runs `job` in the namespace. Panics if the job panics.
    pub(crate) fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let (done, result) = channel();
        self.jobs.send(Box::new(move || _ = done.send(job()))).unwrap();
        result.recv().expect("the job panicked, see above")
    }

    /// Runs `ip` with these arguments.
    pub(crate) fn ip(&self, args: &str) {
        let args = args.to_owned();
        self.run(move || program("ip", &args));
    }

    /// Sets a sysctl below `net` in the namespace.
    pub(crate) fn set(&self, name: &str, value: &str) {
        let path = format!("/proc/sys/net/{name}");
        let value = value.to_owned();
        self.run(move || std::fs::write(&path, value).unwrap_or_else(|e| panic!("{path}: {e}")));
    }

    /// Connects this namespace to `other` with a veth pair.
    pub(crate) fn link(&self, name: &str, other: &Namespace, peer_name: &str) {
        let to = other.thread_id;
        self.ip(&format!("link add {name} type veth peer name {peer_name} netns {to}"));
        self.ip(&format!("link set {name} up"));
        other.ip(&format!("link set {peer_name} up"));
    }
}

/// Runs a program in this thread's namespace and returns its output.
pub(crate) fn program(name: &str, args: &str) -> String {
    let output = Command::new(name)
        .args(args.split_whitespace())
        .stdin(Stdio::null())
        .output()
        .unwrap_or_else(|error| panic!("{name}: {error}; install it with cargo xtask setup"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{name} {args}: {errors}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs `nft` with these arguments.
pub(crate) fn nft(args: &str) -> String {
    program("nft", args)
}
