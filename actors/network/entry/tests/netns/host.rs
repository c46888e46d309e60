//! Hosts as network namespaces, each with a driver.

use jaco_dns_providers::{PublisherContext, Resolvers};
use jaco_entry::{DnsProviders, EntryDriver};
use jaco_entry_core::{Binding, Effect, HostNetwork, Input, Interface, Packet};
use jaco_kit::Clock;
use jaco_kit_core::OpId;
use std::collections::BTreeMap;
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// As long as a name can be, so that the address's label must shorten it.
pub(crate) const LINK: &str = "enx001122334455";

type Job = Box<dyn FnOnce() + Send>;

/// A namespace, which its thread keeps alive.
pub(crate) struct Host {
    jobs: Sender<Job>,
    thread_id: i32,
}

/// A driver and its messages.
pub(crate) struct Daemon {
    pub(crate) driver: EntryDriver,
    inputs: Receiver<Input>,
    pub(crate) network: HostNetwork,
    pub(crate) packets: Vec<Packet>,
}

/// Returns the hosts `192.168.1.1` and `192.168.1.2` on one link.
pub(crate) fn pair() -> [Host; 2] {
    let hosts = [Host::new(), Host::new()];
    let peer = hosts[1].thread_id;
    hosts[0].ip(&format!("link add {LINK} type veth peer name {LINK} netns {peer}"));
    for (host, number) in hosts.iter().zip(1..) {
        host.ip(&format!("link set {LINK} address 02:00:00:00:00:0{number} up"));
        host.ip(&format!("address add 192.168.1.{number}/24 dev {LINK}"));
        host.ip(&format!("address add fe80::{number}/64 dev {LINK} nodad"));
        host.ip(&format!("address add fd00::{number}/64 dev {LINK} nodad"));
    }
    for host in &hosts {
        // IPv6 begins to work only once the kernel has noticed the carrier.
        host.await_output("-6 route show table local", "ff00::/8");
        host.await_output(&format!("link show {LINK}"), "state UP");
    }
    hosts
}

impl Host {
    pub(crate) fn new() -> Host {
        let (jobs, received) = channel::<Job>();
        let (sender, thread_id) = channel();
        std::thread::spawn(move || {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            sender.send(nix::unistd::gettid().as_raw()).unwrap();
            received.into_iter().for_each(|job| job());
        });
        Host { jobs, thread_id: thread_id.recv().expect("tests of the kernel need root") }
    }

    pub(crate) fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let (done, result) = channel();
        self.jobs.send(Box::new(move || _ = done.send(job()))).unwrap();
        result.recv().expect("the job panicked, see above")
    }

    /// Runs `ip` and returns its output.
    pub(crate) fn ip(&self, arguments: &str) -> String {
        let mut command = Command::new("ip");
        command.args(arguments.split_whitespace());
        let output = self.run(move || command.output().unwrap());
        assert!(output.status.success(), "{arguments}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Repeats `ip` until its output has `part`.
    pub(crate) fn await_output(&self, arguments: &str, part: &str) {
        const POLLS: u32 = 1_000;
        for _ in 0..POLLS {
            if self.ip(arguments).contains(part) {
                return;
            }
            std::thread::park_timeout(TIMEOUT / POLLS);
        }
        panic!("{arguments} lacks {part}: {}", self.ip(arguments));
    }

    /// Starts a driver and waits for its first report.
    pub(crate) fn start(&self) -> Daemon {
        let (sender, inputs) = channel();
        let resolvers = Resolvers::Listed(Vec::new());
        let context =
            PublisherContext { resolvers, roots: None, api_origin: None, clock: Clock::new() };
        let dns = DnsProviders { providers: BTreeMap::new(), unopened: BTreeMap::new(), context };
        let driver = self.run(move || EntryDriver::spawn(dns, move |input| _ = sender.send(input)));
        let Input::HostChanged(network) = inputs.recv_timeout(TIMEOUT).unwrap() else {
            panic!("the first message is not the host's network")
        };
        Daemon { driver: driver.unwrap(), inputs, network, packets: Vec::new() }
    }
}

impl Daemon {
    pub(crate) fn link(&self) -> &Interface {
        self.network.interfaces.iter().find(|interface| interface.name == LINK).unwrap()
    }

    pub(crate) fn binding(&self, address: &str) -> Binding {
        Binding { address: address.parse().unwrap(), interface: self.link().index }
    }

    /// Performs an operation and returns its result.
    pub(crate) fn perform(&mut self, effect: impl FnOnce(OpId) -> Effect) -> Result<(), String> {
        self.driver.run(effect(OpId(1)));
        loop {
            if let Some(result) = self.receive() {
                return result;
            }
        }
    }

    pub(crate) fn assign(&mut self, address: &str, announces: bool) {
        let binding = self.binding(address);
        self.perform(|op| Effect::Assign { op, binding, announces, is_renewal: false }).unwrap();
    }

    pub(crate) fn wait_until(&mut self, condition: impl Fn(&Daemon) -> bool) {
        while !condition(self) {
            self.receive();
        }
    }

    /// Stores the next message, or returns it if it is a result.
    fn receive(&mut self) -> Option<Result<(), String>> {
        match self.inputs.recv_timeout(TIMEOUT).unwrap() {
            Input::HostChanged(network) => self.network = network,
            Input::Received(packet) => self.packets.push(packet),
            Input::Finished { result, .. } => return Some(result),
            other => panic!("{other:?}"),
        }
        None
    }
}
