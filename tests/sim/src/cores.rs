//! The cores of one simulated daemon.

use crate::acme_ca::DIRECTORY;
use crate::entry::EntrySetup;
use crate::shell::{AnyShell, Shell};
use crate::world::{CHANNELS, WIREGUARD_PORT};
use jaco_acme_core::AcmeCore;
use jaco_dns_core::DnsCore;
use jaco_entry_core::EntryCore;
use jaco_firewall_core::FirewallCore;
use jaco_follow_core::FollowCore;
use jaco_image_follow_core::ImageFollowCore;
use jaco_ingress_core::IngressCore;
use jaco_kit_core::Restart;
use jaco_liveness_core::LivenessCore;
use jaco_membership_core::MembershipCore;
use jaco_model::NodeId;
use jaco_netmesh_core::NetmeshCore;
use jaco_notify_core::{Audience, NotifyCore};
use jaco_raft_core::RaftCore;
use jaco_runtime_core::{Host, RuntimeCore};
use jaco_scheduler::Scheduler;
use jaco_wiring::{Delivery, Routed};
use std::collections::BTreeMap;
use std::time::Duration;

/// The position of raft in [`Cores::all`].
pub(crate) const RAFT: usize = 0;
/// The same for the ACME core.
pub(crate) const ACME: usize = 4;
/// The same for the entry's core.
pub(crate) const ENTRY: usize = 11;

/// One shell per core.
#[derive(Debug)]
pub(crate) struct Cores {
    pub(crate) raft: Shell<RaftCore>,
    scheduler: Shell<Scheduler>,
    pub(crate) liveness: Shell<LivenessCore>,
    membership: Shell<MembershipCore>,
    acme: Shell<AcmeCore>,
    runtime: Shell<RuntimeCore>,
    netmesh: Shell<NetmeshCore>,
    pub(crate) firewall: Shell<FirewallCore>,
    dns: Shell<DnsCore>,
    pub(crate) ingress: Shell<IngressCore>,
    pub(crate) notify: Shell<NotifyCore>,
    pub(crate) entry: Shell<EntryCore>,
    pub(crate) follow: Shell<FollowCore>,
    image_follow: Shell<ImageFollowCore>,
    /// The leadership, while the follow core has had no input. Any input would shift the draws of
    /// the scenarios without a follow.
    withheld_from_follow: Option<bool>,
    /// See [`EntrySetup::admit`].
    admit_to_entry: fn(jaco_entry_core::Input) -> Option<jaco_entry_core::Input>,
}

impl Cores {
    pub(crate) fn new(
        raft: RaftCore,
        raft_id: u64,
        host: Host,
        runtime: jaco_runtime_core::Settings,
        liveness: jaco_liveness_core::Settings,
        entry: EntrySetup,
        seed: u64,
    ) -> Cores {
        let node = host.node.clone();
        let me = move || node.clone();
        let mut notify = shell(me(), move |me| NotifyCore::new(me, seed).sped_up(5));
        let channels = CHANNELS.map(|name| (name.to_owned(), Audience::Program));
        notify.push(jaco_notify_core::Input::Channels(channels.into()));
        Cores {
            notify,
            follow: Shell::restarting(FollowCore::default),
            image_follow: Shell::restarting(ImageFollowCore::default),
            withheld_from_follow: Some(false),
            raft: Shell::essential(raft),
            scheduler: Shell::restarting(move || Scheduler::new(Default::default(), seed)),
            liveness: shell(me(), move |me| LivenessCore::new(me, liveness.clone(), seed)),
            membership: Shell::restarting(move || MembershipCore::new(raft_id)),
            acme: shell(me(), |me| AcmeCore::new(acme(me))),
            runtime: Shell::restarting(move || {
                RuntimeCore::new(host.clone(), runtime.clone(), seed)
            }),
            netmesh: shell(me(), move |me| {
                let port = WIREGUARD_PORT;
                NetmeshCore::new(jaco_netmesh_core::Settings { me, port, mtu: None, seed })
            }),
            firewall: shell(me(), move |me| {
                FirewallCore::new(me, Default::default(), Default::default(), seed)
            }),
            dns: shell(me(), |me| DnsCore::new(me, Default::default())),
            ingress: shell(me(), |me| IngressCore::new(ingress(me))),
            admit_to_entry: entry.admit,
            entry: shell(me(), move |me| EntryCore::new(me, entry.settings.clone(), seed)),
        }
    }

    pub(crate) fn push(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Raft(input) => self.raft.push(input),
            Delivery::Scheduler(input) => self.scheduler.push(input),
            Delivery::Liveness(input) => self.liveness.push(input),
            Delivery::Membership(input) => self.membership.push(input),
            Delivery::Acme(input) => self.acme.push(input),
            Delivery::Runtime(input) => self.runtime.push(input),
            Delivery::Netmesh(input) => self.netmesh.push(input),
            Delivery::Firewall(input) => self.firewall.push(input),
            Delivery::Dns(input) => self.dns.push(input),
            Delivery::Ingress(input) => self.ingress.push(input),
            Delivery::Notify(input) => self.notify.push(input),
            Delivery::Follow(input) => self.push_to_follow(input),
            Delivery::ImageFollow(input) => self.image_follow.push(input),
            Delivery::Entry(input) => {
                if let Some(input) = (self.admit_to_entry)(input) {
                    self.entry.push(input);
                }
            }
        }
    }

    fn push_to_follow(&mut self, input: jaco_follow_core::Input) {
        use jaco_follow_core::Input::{Leadership, StateChanged};
        match (self.withheld_from_follow, &input) {
            (None, _) => self.follow.push(input),
            (Some(_), Leadership(leads)) => self.withheld_from_follow = Some(*leads),
            (Some(leads), StateChanged(state)) if !state.follows.is_empty() => {
                self.withheld_from_follow = None;
                self.follow.push(Leadership(leads));
                self.follow.push(input);
            }
            (Some(_), _) => {}
        }
    }

    pub(crate) fn all(&mut self) -> [&mut dyn AnyShell; 14] {
        [
            &mut self.raft,
            &mut self.scheduler,
            &mut self.liveness,
            &mut self.membership,
            &mut self.acme,
            &mut self.runtime,
            &mut self.netmesh,
            &mut self.firewall,
            &mut self.dns,
            &mut self.ingress,
            &mut self.notify,
            &mut self.entry,
            &mut self.follow,
            &mut self.image_follow,
        ]
    }
}

fn shell<C: Routed + Restart>(me: NodeId, make: impl Fn(NodeId) -> C + 'static) -> Shell<C> {
    Shell::restarting(move || make(me.clone()))
}

fn acme(me: NodeId) -> jaco_acme_core::Settings {
    jaco_acme_core::Settings {
        me,
        enabled: true,
        directory: DIRECTORY.to_owned(),
        contact: String::new(),
        skip_staging: false,
        has_binding: false,
        providers: BTreeMap::new(),
        seed: 1,
    }
}

fn ingress(me: NodeId) -> jaco_ingress_core::Settings {
    jaco_ingress_core::Settings {
        me,
        http: vec![([0, 0, 0, 0], 80).into()],
        https: vec![([0, 0, 0, 0], 443).into()],
        retry: Duration::from_secs(5),
    }
}
