//! [`EntryDriver`]: performs the effects in order on its own thread, and reports the host's network.
//!
//! A netlink request waits for the kernel's lock on all networks, so it cannot run on the main thread.

use crate::host::{connect, is_outdated_by, read_host};
use crate::link_socket::LinkSocket;
use crate::{DnsProviders, Error, addresses, command};
use jaco_entry_core::{Binding, Effect, HostNetwork, Input, Interface, Mac};
use jaco_kit::{Branch, error_chain, task};
use jaco_kit_core::OpId;
use jaco_netlink::Events;
use rtnetlink::MulticastGroup::{Ipv4Ifaddr, Ipv4Route, Ipv6Ifaddr, Ipv6Route, Link};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// The pause after the host's network could not be read or watched.
const RETRY: Duration = Duration::from_secs(1);

/// A handle to the driver's thread. The addresses stay when it is dropped.
#[derive(Debug)]
pub struct EntryDriver {
    /// It needs no bound, because the core has one operation at a time for each address.
    effects: mpsc::UnboundedSender<Effect>,
    ended: oneshot::Receiver<()>,
    providers: watch::Sender<Arc<DnsProviders>>,
}

impl EntryDriver {
    /// Starts the thread. `deliver` must not block.
    ///
    /// # Errors
    /// Fails if the thread cannot be created.
    pub fn spawn(
        dns: DnsProviders,
        deliver: impl Fn(Input) + Send + 'static,
    ) -> io::Result<EntryDriver> {
        EntryDriver::start(dns, Box::new(deliver))
    }

    /// Not generic, so that the driver is compiled in this crate.
    fn start(dns: DnsProviders, deliver: Box<dyn Fn(Input) + Send>) -> io::Result<EntryDriver> {
        let (effects, mut inbox) = mpsc::unbounded_channel();
        let (end, ended) = oneshot::channel::<()>();
        let (providers, dns) = watch::channel(Arc::new(dns));
        task::event_loop(Branch::Network, "entry-driver", move || async move {
            let mut worker =
                Worker { deliver: Rc::new(deliver), host: None, sockets: BTreeMap::new(), dns };
            while let Err(error) = worker.run(&mut inbox).await {
                tracing::warn!(error = error_chain(&error), "cannot watch the host's network");
                tokio::time::sleep(RETRY).await;
                if inbox.is_closed() {
                    break;
                }
            }
            drop(end);
        })?;
        Ok(EntryDriver { effects, ended, providers })
    }

    /// Replaces the providers for later calls.
    pub fn configure(&self, dns: DnsProviders) {
        self.providers.send_replace(Arc::new(dns));
    }

    pub fn run(&self, effect: Effect) {
        // The thread ends early only with the daemon.
        let _ = self.effects.send(effect);
    }

    /// Returns once the driver has performed its last effect.
    pub async fn stop(self) {
        drop(self.effects);
        let _ = self.ended.await;
    }
}

struct Worker {
    deliver: Rc<dyn Fn(Input)>,
    /// The network that the core has received.
    host: Option<HostNetwork>,
    sockets: BTreeMap<Binding, Listener>,
    dns: watch::Receiver<Arc<DnsProviders>>,
}

impl Worker {
    /// Returns `Ok` when the handle is gone.
    async fn run(&mut self, effects: &mut mpsc::UnboundedReceiver<Effect>) -> Result<(), Error> {
        let groups = [Link, Ipv4Ifaddr, Ipv6Ifaddr, Ipv4Route, Ipv6Route];
        let mut events =
            Events::subscribe(&groups).map_err(Error::io("subscribe to netlink events"))?;
        self.scan().await?;
        loop {
            tokio::select! {
                effect = effects.recv() => match effect {
                    Some(effect) => self.perform(effect).await,
                    None => return Ok(()),
                },
                event = events.next() => {
                    let event = event.map_err(Error::io("read netlink events"))?;
                    if self.host.as_ref().is_none_or(|host| is_outdated_by(host, &event)) {
                        // The scan covers the rest of a burst.
                        events.skip_pending();
                        self.scan().await?;
                    }
                }
            }
        }
    }

    async fn scan(&mut self) -> Result<(), Error> {
        let host = read_host().await?;
        if self.host.as_ref() != Some(&host) {
            self.host = Some(host.clone());
            (self.deliver)(Input::HostChanged(host));
        }
        Ok(())
    }

    async fn perform(&mut self, effect: Effect) {
        match effect {
            // The wiring routes these.
            Effect::Propose { .. } | Effect::ConfirmState { .. } => {}
            // The daemon performs these.
            Effect::Ping { .. } | Effect::Quiesce { .. } => {}
            Effect::Listen(bindings) => {
                self.sockets.retain(|binding, _| bindings.contains(binding));
                for binding in bindings {
                    // The next request or announcement tries again, and reports the error.
                    let _ = self.socket(binding);
                }
            }
            Effect::Ask { op, binding, sender } => {
                let asked = self.ask(binding, sender);
                self.finish(op, binding, asked);
            }
            Effect::Assign { op, binding, announces, is_renewal } => {
                let assigned = if is_renewal {
                    self.renew(binding, announces).await
                } else {
                    self.assign(binding, announces).await
                };
                self.finish(op, binding, assigned);
            }
            Effect::Unassign(binding) => unassign(binding).await,
            Effect::CallProvider { op, call } => {
                let deliver = self.deliver.clone();
                let dns = self.dns.borrow().clone();
                task::spawn_local(task::operation(async move {
                    let result = dns.call(call).await;
                    deliver(Input::ProviderAnswered { op, result });
                }));
            }
            Effect::RunCommand { op, command } => {
                let deliver = self.deliver.clone();
                task::spawn_local(task::operation(async move {
                    let result = command::run(&command).await;
                    deliver(Input::Finished { op, result });
                }));
            }
        }
    }

    fn finish(&self, op: OpId, binding: Binding, result: Result<(), Error>) {
        let address = binding.address;
        let result = result.map_err(|error| format!("{address}: {}", error_chain(&error)));
        if let Err(error) = &result {
            tracing::warn!(error, "cannot take the entry's address");
        }
        (self.deliver)(Input::Finished { op, result });
    }

    fn ask(&mut self, binding: Binding, sender: Option<Ipv4Addr>) -> Result<(), Error> {
        let (socket, mac) = self.socket(binding)?;
        socket.ask(mac, sender)
    }

    /// The kernel has no request that only renews. If the address was removed while this daemon was
    /// frozen, another node may have it by now.
    async fn renew(&mut self, binding: Binding, announces: bool) -> Result<(), Error> {
        if addresses::exists(&connect()?, binding).await? {
            return self.assign(binding, announces).await;
        }
        // The core needs a report even if no scan has seen the address.
        self.host = None;
        self.scan().await?;
        Err(Error::io("renew the address")(io::ErrorKind::NotFound.into()))
    }

    async fn assign(&mut self, binding: Binding, announces: bool) -> Result<(), Error> {
        let interface = interface_of(self.host.as_ref(), binding)?;
        addresses::assign(&connect()?, binding, &interface.name).await?;
        if !interface.assigned.contains(&binding.address) {
            let address = binding.address;
            tracing::info!(%address, interface = interface.name, "the entry's address was added");
        }
        // The address answers all the same, and the next renewal announces it again.
        if announces
            && let Err(error) = self.socket(binding).and_then(|(socket, mac)| socket.announce(mac))
        {
            tracing::warn!(error = error_chain(&error), "cannot announce the entry's address");
        }
        Ok(())
    }

    /// Returns the socket for an address, and the present MAC address of its interface.
    fn socket(&mut self, binding: Binding) -> Result<(&LinkSocket, Mac), Error> {
        let interface = interface_of(self.host.as_ref(), binding)?;
        let no_arp = || Error::io("use ARP on the interface")(io::ErrorKind::Unsupported.into());
        let mac = interface.mac.ok_or_else(no_arp)?;
        let listener = match self.sockets.entry(binding) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(vacant) => {
                let socket = LinkSocket::open(interface, binding.address)?;
                vacant.insert(Listener::start(socket, self.deliver.clone()))
            }
        };
        Ok((&listener.socket, mac))
    }
}

/// A socket whose packets are delivered until it is dropped.
struct Listener {
    socket: Rc<LinkSocket>,
    _receiver: task::AbortOnDrop,
}

impl Listener {
    fn start(socket: LinkSocket, deliver: Rc<dyn Fn(Input)>) -> Listener {
        let socket = Rc::new(socket);
        let packets = socket.clone();
        let receiver = task::spawn_local(task::operation(async move {
            loop {
                deliver(Input::Received(packets.receive().await));
            }
        }));
        Listener { socket, _receiver: task::AbortOnDrop::of(&receiver) }
    }
}

fn interface_of(host: Option<&HostNetwork>, binding: Binding) -> Result<&Interface, Error> {
    let interface = host.and_then(|host| host.interface(binding.interface));
    interface.ok_or_else(|| Error::io("find the interface")(io::ErrorKind::NotFound.into()))
}

async fn unassign(binding: Binding) {
    let address = binding.address;
    let removed = async { addresses::unassign(&connect()?, binding).await };
    match removed.await {
        Ok(()) => tracing::info!(%address, "the entry's address was dropped"),
        Err(error) => {
            tracing::warn!(%address, error = error_chain(&error), "cannot drop the entry's address");
        }
    }
}
