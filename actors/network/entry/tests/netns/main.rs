//! Tests of the driver against the real kernel, in separate network namespaces.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod host;

use host::{Host, LINK, pair};
use jaco_entry_core::{Effect, Mac, Packet, PacketKind};
use std::net::Ipv4Addr;

const IPV4: &str = "192.168.1.50";
const IPV6: &str = "fd00::50";

fn packet(kind: PacketKind, address: &str, host: u8) -> Packet {
    Packet { kind, address: address.parse().unwrap(), from: Mac([2, 0, 0, 0, 0, host]) }
}

#[test]
fn an_address_has_a_lifetime_and_outlasts_its_driver_but_is_never_the_hosts_own() {
    let [host, _peer] = pair();
    host.ip(&format!("address add 192.168.1.60/32 dev {LINK}"));
    host.ip(&format!("address add fd00::60/128 dev {LINK} nodad preferred_lft 0"));
    let mut first = host.start();
    let own = first.link().addresses.clone();
    for address in [IPV4, IPV6, IPV4, IPV6] {
        first.assign(address, true);
        let shown = host.ip(&format!("-oneline address show to {address}"));
        assert!(shown.contains("dynamic") && shown.contains("preferred_lft 0sec"), "{shown}");
    }
    assert!(host.ip("route get 192.168.1.2").contains("src 192.168.1.1 "));
    assert!(!host.ip("route get fd00::51").contains(IPV6));
    drop(first);

    let mut second = host.start();
    assert_eq!(format!("{:?}", second.link().assigned), format!("{{{IPV4}, {IPV6}}}"));
    assert_eq!(second.link().addresses, own);
    second.driver.run(Effect::Unassign(second.binding(IPV6)));
    second.wait_until(|daemon| daemon.link().assigned.len() == 1);

    second.assign(IPV6, false);
    host.run(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(second.driver.stop());
        runtime.block_on(jaco_entry::remove_addresses()).unwrap();
    });
    let third = host.start();
    assert!(third.link().assigned.is_empty());
    assert_eq!(third.link().addresses, own);
}

#[test]
fn the_holders_kernel_answers_and_its_driver_tells_a_probe_from_a_request() {
    let hosts = pair();
    let [mut holder, mut asker] = [hosts[0].start(), hosts[1].start()];
    for daemon in [&holder, &asker] {
        daemon.driver.run(Effect::Listen(vec![daemon.binding(IPV4), daemon.binding(IPV6)]));
    }
    holder.assign(IPV4, false);
    holder.assign(IPV6, false);
    // The kernel joins the group of an IPv6 address later, and ignores questions until then.
    hosts[0].await_output("-6 maddress show", "ff02::1:ff00:50");
    let own = Some(Ipv4Addr::new(192, 168, 1, 2));
    for (address, sender) in [(IPV4, own), (IPV6, None), (IPV4, None)] {
        let binding = asker.binding(address);
        asker.packets.clear();
        asker.perform(|op| Effect::Ask { op, binding, sender }).unwrap();
        asker.wait_until(|asker| asker.packets.contains(&packet(PacketKind::Answer, address, 1)));
    }
    holder.wait_until(|holder| !holder.packets.is_empty());
    // A second probe, from another MAC address, marks the end of the packets.
    hosts[1].ip(&format!("link set {LINK} address 02:00:00:00:00:03"));
    asker.wait_until(|asker| asker.link().mac == Some(Mac([2, 0, 0, 0, 0, 3])));
    let binding = asker.binding(IPV4);
    asker.perform(|op| Effect::Ask { op, binding, sender: None }).unwrap();
    let probes = [2, 3].map(|host| packet(PacketKind::Probe, IPV4, host));
    holder.wait_until(|holder| holder.packets.contains(&probes[1]));
    assert_eq!(holder.packets, probes);
}

#[test]
fn an_announcement_redirects_a_client_and_reaches_another_holder() {
    let hosts = pair();
    let [mut holder, mut other] = [hosts[0].start(), hosts[1].start()];
    other.driver.run(Effect::Listen(vec![other.binding(IPV4), other.binding(IPV6)]));
    // Its result shows that the sockets are open.
    let binding = other.binding(IPV4);
    other.perform(|op| Effect::Ask { op, binding, sender: None }).unwrap();
    for address in [IPV4, IPV6] {
        let old = "lladdr 02:00:00:00:00:09 nud reachable";
        hosts[1].ip(&format!("neighbour add {address} dev {LINK} {old}"));
        holder.assign(address, true);
        hosts[1].await_output(&format!("neighbour show {address}"), "02:00:00:00:00:01");
        other.wait_until(|other| other.packets.contains(&packet(PacketKind::Answer, address, 1)));
    }
}

#[test]
fn changes_of_the_host_are_reported_without_the_bridges_of_containers() {
    let [host, peer] = pair();
    let mut daemon = host.start();
    assert!(daemon.link().has_carrier && !daemon.link().has_default_route);
    for bridge in ["docker0", "br-0123456789ab", "jaco-shop", "br-lan"] {
        host.ip(&format!("link add {bridge} type bridge"));
    }
    host.ip("route add default via 192.168.1.2");
    host.ip("route add default via fd00::2");
    daemon.wait_until(|daemon| daemon.network.sources.len() == 2);
    assert_eq!(format!("{:?}", daemon.network.sources), "[192.168.1.1, fd00::1]");
    assert!(daemon.link().has_default_route);
    let has = |name: &str| daemon.network.interfaces.iter().any(|other| other.name == name);
    assert_eq!(["docker0", "br-0123456789ab", "jaco-shop", "lo"].map(has), [false; 4]);
    assert!(has("br-lan"));

    daemon.assign(IPV4, true);
    daemon.wait_until(|daemon| !daemon.link().assigned.is_empty());
    host.ip(&format!("address del {IPV4}/32 dev {LINK}"));
    daemon.wait_until(|daemon| daemon.link().assigned.is_empty());

    peer.ip(&format!("link set {LINK} down"));
    daemon.wait_until(|daemon| !daemon.link().has_carrier);
}

#[test]
fn a_renewal_does_not_add_an_address_that_is_gone() {
    let [host, _peer] = pair();
    let mut daemon = host.start();
    for address in [IPV4, IPV6] {
        let binding = daemon.binding(address);
        let renew = |op| Effect::Assign { op, binding, announces: true, is_renewal: true };
        daemon.assign(address, true);
        daemon.perform(renew).unwrap();
        host.ip(&format!("address flush to {address}"));
        daemon.perform(renew).unwrap_err();
        assert!(daemon.link().assigned.is_empty());
        assert_eq!(host.ip(&format!("-oneline address show to {address}")), "");
    }
}

#[test]
fn a_stranger_is_found_in_both_families() {
    let [host, _peer] = pair();
    let found = host.run(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        ["192.168.1.2", "fd00::2", IPV4, IPV6].map(|address| {
            runtime.block_on(jaco_entry::find_stranger(address.parse().unwrap())).unwrap()
        })
    });
    let peer = Some(Mac([2, 0, 0, 0, 0, 2]));
    assert_eq!(found, [peer, peer, None, None]);
}

#[test]
fn a_request_that_cannot_be_sent_fails() {
    let [host, _peer] = pair();
    let mut daemon = host.start();
    let binding = daemon.binding(IPV4);
    host.ip(&format!("link set {LINK} down"));
    let failure = daemon.perform(|op| Effect::Ask { op, binding, sender: None }).unwrap_err();
    assert!(failure.starts_with("192.168.1.50: cannot ask the link"), "{failure}");
}

#[test]
fn a_failed_command_is_reported_with_its_last_output() {
    let host = Host::new();
    let mut daemon = host.start();
    let mut run = |command: &[&str]| {
        let command = command.iter().map(ToString::to_string).collect();
        daemon.perform(|op| Effect::RunCommand { op, command })
    };
    assert_eq!(run(&["/bin/true"]), Ok(()));
    let failure = run(&["/bin/sh", "-c", "echo \"$0\"; echo denied >&2; exit 3", "$HOME"]);
    assert_eq!(failure.unwrap_err(), "entry.command exited with 3: $HOME denied");
    assert!(run(&["/missing"]).unwrap_err().contains("cannot be started: /missing"));
}
