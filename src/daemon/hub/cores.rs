//! The member's cores: their mailboxes, their places in the tree, and the driver that they share.

use super::Hub;
use crate::config::Config;
use crate::network_setup::NetworkSettings;
use jaco_acme_core::AcmeCore;
use jaco_dns_core::DnsCore;
use jaco_entry_core::EntryCore;
use jaco_firewall_core::FirewallCore;
use jaco_follow_core::FollowCore;
use jaco_image_follow_core::ImageFollowCore;
use jaco_ingress_core::IngressCore;
use jaco_kit::{Branch, Clock, DriverFailed, EffectDriver, Entropy, Mailbox, Shell, Supervisor};
use jaco_kit_core::{Now, Restart};
use jaco_liveness_core::LivenessCore;
use jaco_membership_core::MembershipCore;
use jaco_netmesh_core::NetmeshCore;
use jaco_notify_core::NotifyCore;
use jaco_raft_core::{Effect, Input, RaftCore, Rejection};
use jaco_runtime_core::{Host, RuntimeCore};
use jaco_scheduler::Scheduler;
use jaco_wiring::{Delivery, Routed, Time};
use std::io;
use std::marker::PhantomData;
use std::path::PathBuf;

/// The mailboxes of the shells.
#[derive(Clone, Default)]
pub(crate) struct Mailboxes {
    pub(crate) raft: Mailbox<Input>,
    pub(crate) scheduler: Mailbox<jaco_scheduler::Input>,
    pub(crate) liveness: Mailbox<jaco_liveness_core::Input>,
    pub(crate) membership: Mailbox<jaco_membership_core::Input>,
    pub(crate) acme: Mailbox<jaco_acme_core::Input>,
    pub(crate) notify: Mailbox<jaco_notify_core::Input>,
    pub(crate) runtime: Mailbox<jaco_runtime_core::Input>,
    pub(crate) netmesh: Mailbox<jaco_netmesh_core::Input>,
    pub(crate) firewall: Mailbox<jaco_firewall_core::Input>,
    pub(crate) dns: Mailbox<jaco_dns_core::Input>,
    pub(crate) ingress: Mailbox<jaco_ingress_core::Input>,
    pub(crate) entry: Mailbox<jaco_entry_core::Input>,
    pub(crate) follow: Mailbox<jaco_follow_core::Input>,
    pub(crate) image_follow: Mailbox<jaco_image_follow_core::Input>,
}

impl Mailboxes {
    /// Queues an input. If raft's mailbox refuses a request, returns the effect that rejects it.
    pub(super) fn deliver(&self, delivery: Delivery) -> Option<Effect> {
        match delivery {
            Delivery::Raft(input @ (Input::Propose { op, .. } | Input::ReadIndex { op })) => {
                let is_refused = !self.raft.try_send(input);
                return is_refused.then_some(Effect::Failed { op, why: Rejection::Overloaded });
            }
            Delivery::Raft(input) => self.raft.send(input),
            Delivery::Scheduler(input) => self.scheduler.send(input),
            Delivery::Liveness(input) => self.liveness.send(input),
            Delivery::Membership(input) => self.membership.send(input),
            Delivery::Acme(input) => self.acme.send(input),
            Delivery::Notify(input) => self.notify.send(input),
            Delivery::Runtime(input) => self.runtime.send(input),
            Delivery::Netmesh(input) => self.netmesh.send(input),
            Delivery::Firewall(input) => self.firewall.send(input),
            Delivery::Dns(input) => self.dns.send(input),
            Delivery::Ingress(input) => self.ingress.send(input),
            Delivery::Entry(input) => self.entry.send(input),
            Delivery::Follow(input) => self.follow.send(input),
            Delivery::ImageFollow(input) => self.image_follow.send(input),
        }
        None
    }
}

/// Starts shells that route their effects through a hub.
#[derive(Clone)]
pub(crate) struct Cores {
    hub: Hub,
    supervisor: Supervisor,
    data_dir: PathBuf,
    dns: jaco_dns_core::Settings,
}

impl Cores {
    pub(crate) fn new(hub: &Hub, supervisor: &Supervisor, config: &Config) -> Cores {
        let data_dir = config.data_dir.clone();
        // The cast cannot overflow, because the range was validated with the configuration.
        let ttl = (config.dns.ttl / 1_000) as u32;
        let dns = jaco_dns_core::Settings { ttl, ..Default::default() };
        Cores { hub: hub.clone(), supervisor: supervisor.clone(), data_dir, dns }
    }

    /// Starts every core but that of the mesh, which waits for its driver.
    pub(crate) fn start_all(
        &self,
        raft: RaftCore,
        raft_id: u64,
        host: Host,
        NetworkSettings { firewall, ingress, acme, entry }: NetworkSettings,
    ) -> io::Result<()> {
        use Branch::{Control, Network, Node};
        let to = self.hub.mailboxes();
        let seed = Entropy.seed()?;
        // The scheduler's settings arrive as an input.
        self.shell(Control, &to.scheduler)
            .observed_by(crate::metrics::record_pass)
            .run_restarting(move || Scheduler::new(Default::default(), seed));
        let me = host.node.clone();
        let liveness = move || LivenessCore::new(me.clone(), Default::default(), seed);
        self.start(Control, &to.liveness, liveness);
        self.start(Control, &to.membership, move || MembershipCore::new(raft_id));
        self.start(Control, &to.follow, FollowCore::default);
        self.start(Control, &to.image_follow, ImageFollowCore::default);
        self.start(Control, &to.acme, move || AcmeCore::new(acme.clone()));
        let me = host.node.clone();
        self.start(Control, &to.notify, move || NotifyCore::new(me.clone(), seed));
        let me = host.node.clone();
        self.start(Network, &to.firewall, move || {
            FirewallCore::new(me.clone(), firewall.clone(), Default::default(), seed)
        });
        let me = host.node.clone();
        let dns = self.dns.clone();
        self.start(Network, &to.dns, move || DnsCore::new(me.clone(), dns.clone()));
        self.start(Network, &to.ingress, move || IngressCore::new(ingress.clone()));
        let me = host.node.clone();
        self.start(Network, &to.entry, move || EntryCore::new(me.clone(), entry.clone(), seed));
        self.start(Node, &to.runtime, move || {
            let settings = jaco_runtime_core::Settings {
                needs_isolation: true,
                has_dns: true,
                ..Default::default()
            };
            RuntimeCore::new(host.clone(), settings, seed)
        });
        let driver = RaftDriver(self.hub.clone());
        Shell::new(&self.supervisor, (Control, RaftCore::NAME), &to.raft, driver)
            .run_essential(raft);
        Ok(())
    }

    pub(crate) fn start_netmesh(&self, settings: jaco_netmesh_core::Settings) {
        let mailbox = self.hub.mailboxes().netmesh;
        self.start(Branch::Network, &mailbox, move || NetmeshCore::new(settings.clone()));
    }

    fn start<C: Routed + Restart>(
        &self,
        branch: Branch,
        mailbox: &Mailbox<C::Input>,
        make: impl Fn() -> C + 'static,
    ) {
        self.shell(branch, mailbox).run_restarting(make);
    }

    fn shell<C: Routed>(&self, branch: Branch, mailbox: &Mailbox<C::Input>) -> Shell<C, Driver<C>> {
        let driver = Driver::<C>(self.clone(), PhantomData);
        Shell::new(&self.supervisor, (branch, C::NAME), mailbox, driver)
    }

    /// Lets tests break a core: it panics at each step while the data directory has a file
    /// `panic-CORE`, and at the next step after `panic-once-CORE` was created.
    fn panic_on_request(&self, core: &str) {
        let is_always = self.data_dir.join(format!("panic-{core}")).is_file();
        // On a frozen disk, even the removal of a missing file blocks.
        let once = self.data_dir.join(format!("panic-once-{core}"));
        let is_once = once.is_file() && std::fs::remove_file(once).is_ok();
        assert!(!is_always && !is_once, "a test requested this panic");
    }
}

/// Passes the effects of a core to the wiring, and runs the resulting steps.
struct Driver<C>(Cores, PhantomData<C>);

impl<C: Routed> EffectDriver<C::Effect> for Driver<C> {
    fn perform(&mut self, effect: C::Effect) -> Result<(), DriverFailed> {
        self.0.hub.route::<C>(effect);
        Ok(())
    }

    fn now(&self, clock: Clock) -> Now {
        if cfg!(debug_assertions) {
            self.0.panic_on_request(C::NAME);
        }
        match C::TIME {
            Time::Host => clock.now(),
            Time::Cluster => self.0.hub.cluster_now(),
        }
    }
}

/// Like [`Driver`], but also acknowledges snapshots and stops raft after a fatal error.
struct RaftDriver(Hub);

impl EffectDriver<Effect> for RaftDriver {
    fn perform(&mut self, effect: Effect) -> Result<(), DriverFailed> {
        let arrived = match &effect {
            Effect::Restore { at, .. } => Some(at.index),
            // The log may have caught up without the snapshot, which then counts as installed.
            Effect::Apply(entries) => entries.last().map(|entry| entry.index),
            _ => None,
        };
        self.0.route_raft(effect);
        if let Some(index) = arrived {
            self.0.inner.borrow_mut().acknowledge_snapshots(index);
        }
        self.0.take_fatal_error()
    }
}
