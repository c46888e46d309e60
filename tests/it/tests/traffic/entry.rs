//! The entry address follows a healthy node, as a client on the same link sees it. `hard_entry` has
//! two nodes, `entry.command`, `entry.names` and the upgrade.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::entry::{self, TIMEOUT};
use jaco_it::{ALL, Cluster, Load, Requests, now, with_cluster};
use jaco_lab::{Host, Visitor, ipv6_of, until, until_true};

/// The kernel removes the address after this time without a renewal.
const LIFETIME: Duration = Duration::from_secs(30);

/// Both addresses of the entry, each with a visitor.
struct Entry {
    addresses: [IpAddr; 2],
    visitors: [Visitor; 2],
}

#[test]
fn the_address_follows_a_healthy_node() -> Result<()> {
    with_cluster("entry", 3, 0, |c| {
        let client = c.lab().add_outsider()?;
        c.lab().hosts().iter().chain([&client]).try_for_each(Host::enable_ipv6)?;
        c.form("entry", ALL.len())?;
        c.node(0).ok(&["apply", &entry::site()?.path()])?;
        let ipv4 = c.lab().spare_address(0);
        let addresses = [ipv4.into(), ipv6_of(ipv4).into()];

        another_subnet_is_refused(c)?;
        a_stranger_keeps_the_address(c, &client, addresses).context("the stranger")?;
        let [ipv4, ipv6] = addresses.map(|address| entry::visit(&client, address));
        let entry = Entry { addresses, visitors: [ipv4?, ipv6?] };
        a_taken_address_replaces_nothing(c, &client, &entry).context("the taken address")?;
        a_removed_address_returns(c, &entry).context("the removed address")?;
        restarts_move_nothing(c, &entry).context("the restarts")?;
        a_drain_hands_over(c, &client, &entry).context("the drain")?;
        a_stop_hands_over(c, &entry).context("the stop")?;
        it_leaves_a_lost_host_for_good(c, &entry).context("the loss")?;
        it_stays_without_a_majority(c, &entry).context("the lost majority")
    })
}

fn another_subnet_is_refused(c: &Cluster) -> Result<()> {
    let error = c.node(0).fails(1, &["cluster", "set", "entry.address=192.0.2.1"])?;
    let subnet = format!("10.213.{}.0/24", c.lab().number());
    let names_subnet = error.to_string().contains(&subnet);
    ensure!(error["code"] == "validation_failed" && names_subnet, "{error:#}");
    Ok(())
}

/// The setting is stored, so a node takes the address once the stranger has given it up.
fn a_stranger_keeps_the_address(c: &Cluster, stranger: &Host, both: [IpAddr; 2]) -> Result<()> {
    let [ipv4, ipv6] = both;
    stranger.ip(&format!("address add {ipv4}/32 dev eth0"))?;
    let setting = format!("entry.address={ipv4},{ipv6}");
    let error = c.node(0).json(&["cluster", "set", &setting])?.exits(1)?.error()?;
    let names_stranger = error.to_string().contains(&stranger.mac_address()?);
    ensure!(error["code"] == "entry_conflict" && names_stranger, "{error:#}");
    for address in both {
        let holders = entry::holders(c.lab(), address)?;
        ensure!(holders.is_empty(), "the hosts {holders:?} have taken {address}");
    }
    stranger.ip(&format!("address delete {ipv4}/32 dev eth0"))
}

fn a_taken_address_replaces_nothing(c: &Cluster, stranger: &Host, entry: &Entry) -> Result<()> {
    let holder = entry.await_holder(c, |_| true)?;
    let began = now();
    let taken = c.lab().spare_address(1);
    stranger.ip(&format!("address add {taken}/32 dev eth0"))?;
    let error = c.node(holder).fails(1, &["cluster", "set", &format!("entry.address={taken}")])?;
    ensure!(error["details"]["mac"] == stranger.mac_address()?, "{error:#}");
    entry.has_stayed(c, holder, began)
}

/// A restart of a host's network service removes the addresses that it has not added.
fn a_removed_address_returns(c: &Cluster, entry: &Entry) -> Result<()> {
    let holder = entry.await_holder(c, |_| true)?;
    c.node(holder).host().ip("address flush dev eth0 dynamic")?;
    entry.await_holder(c, |found| found == holder).map(drop)
}

fn restarts_move_nothing(c: &mut Cluster, entry: &Entry) -> Result<()> {
    let holder = entry.await_holder(c, |_| true)?;
    let began = now();
    c.node_mut(holder).daemon().restart()?;
    c.healthy(&ALL)?;
    entry.await_renewal(c.node(holder).host())?;
    entry.has_stayed(c, holder, began)
}

/// The visitors of `entry` give up before a SYN is sent again, so loads count the failed requests.
fn a_drain_hands_over(c: &Cluster, client: &Host, entry: &Entry) -> Result<()> {
    let loads = entry.start_slow_requests(client)?;
    let old = entry.await_holder(c, |_| true)?;
    let node = c.node(old);
    node.ok(&["node", "drain", node.name()])?;
    entry.has_left(node.host())?;
    let new = entry.await_holder(c, |found| found != old)?;
    loads.into_iter().try_for_each(Load::finish)?;
    let began = now();
    node.ok(&["node", "uncordon", node.name()])?;
    c.healthy(&ALL)?;
    entry.has_stayed(c, new, began)
}

fn a_stop_hands_over(c: &mut Cluster, entry: &Entry) -> Result<()> {
    let old = entry.await_holder(c, |_| true)?;
    c.node_mut(old).daemon().stop_for_good()?;
    entry.has_left(c.node(old).host())?;
    entry.await_holder(c, |found| found != old)?;
    c.node_mut(old).daemon().start_again()?;
    c.healthy(&ALL).map(drop)
}

/// The state on the disk of the lost host still names it as the holder.
fn it_leaves_a_lost_host_for_good(c: &mut Cluster, entry: &Entry) -> Result<()> {
    let old = entry.await_holder(c, |_| true)?;
    c.node_mut(old).daemon().pull_plug()?;
    let new = entry.await_holder(c, |found| found != old)?;
    let began = now();
    c.node_mut(old).daemon().plug_in()?;
    c.healthy(&ALL)?;
    entry.has_stayed(c, new, began)?;

    let audit = c.node(new).jaco(&["audit"])?.exits(0)?.stdout;
    let names = [old, new].map(|node| c.node(node).name());
    let tells_move = |line: &str| {
        line.to_lowercase().contains("entry_moved") && names.iter().all(|name| line.contains(name))
    };
    ensure!(audit.lines().any(tells_move), "{audit}");
    Ok(())
}

fn it_stays_without_a_majority(c: &mut Cluster, entry: &Entry) -> Result<()> {
    let holder = entry.await_holder(c, |_| true)?;
    let began = now();
    for other in ALL.into_iter().filter(|node| *node != holder) {
        c.node_mut(other).daemon().pull_plug()?;
    }
    until_true("the loss of the leader", TIMEOUT, || {
        Ok(c.node(holder).view()?["leader"].is_null())
    })?;
    entry.await_renewal(c.node(holder).host())?;
    c.node_mut(holder).daemon().kill_and_restart()?;
    entry.await_renewal(c.node(holder).host()).context("after a crash")?;
    entry.has_stayed(c, holder, began)
}

impl Entry {
    /// Keeps requests in flight at each address: writes on open connections, and reads on new ones.
    fn start_slow_requests(&self, client: &Host) -> Result<Vec<Load>> {
        let mut loads = Vec::new();
        for address in self.addresses {
            let server = SocketAddr::new(address, 80).to_string();
            for method in ["post", "fresh"] {
                let requests = Requests {
                    method,
                    server: &server,
                    path: "/delay?ms=400",
                    connections: 5,
                    per_second: 10,
                    ..Requests::STEADY
                };
                loads.push(requests.start_on(client)?);
            }
        }
        Ok(loads)
    }

    /// Waits until one wanted node has both addresses, both answer, and its status says so.
    fn await_holder(&self, c: &Cluster, is_wanted: impl Fn(usize) -> bool) -> Result<usize> {
        let [ipv4, ipv6] = self.addresses;
        let holder = entry::await_holder(c.lab(), ipv4, is_wanted)?;
        entry::await_holder(c.lab(), ipv6, |found| found == holder)?;
        self.visitors.iter().try_for_each(entry::await_answers)?;
        let node = c.node(holder);
        let place = format!(" on {} (eth0)", node.name());
        let mut status = String::new();
        until("the entry in the status", TIMEOUT, || {
            status = node.jaco(&["cluster", "status"])?.stdout;
            let is_shown = |line: &str| line.starts_with("Entry:") && line.contains(&place);
            Ok(status.lines().any(is_shown).then_some(holder))
        })
        .context(status)
    }

    /// Waits until the lifetime of each address has grown.
    fn await_renewal(&self, host: &Host) -> Result<()> {
        let mut lowest = [Duration::MAX; 2];
        until_true("a renewal of the addresses", TIMEOUT, || {
            let mut are_renewed = true;
            for (address, lowest) in self.addresses.into_iter().zip(&mut lowest) {
                let left = host.lifetime_of(address)?.context("an address is gone")?;
                ensure!(left <= LIFETIME, "{address} would outlast its daemon by {left:?}");
                are_renewed &= left > *lowest;
                *lowest = left.min(*lowest);
            }
            Ok(are_renewed)
        })
    }

    fn has_stayed(&self, c: &Cluster, holder: usize, since: SystemTime) -> Result<()> {
        for (address, visitor) in self.addresses.into_iter().zip(&self.visitors) {
            entry::has_always_answered(visitor, since).with_context(|| address.to_string())?;
            let holders = entry::holders(c.lab(), address)?;
            ensure!(holders == [holder], "{address} has gone from {holder} to {holders:?}");
        }
        Ok(())
    }

    fn has_left(&self, host: &Host) -> Result<()> {
        for address in self.addresses {
            ensure!(!host.has_address(address)?, "{} still has {address}", host.name());
        }
        Ok(())
    }
}
