//! Networks other than one LAN: public interfaces, a VPN, and a distant host.
//!
//! A lab can have one further network, whose switch is its outsider. A host's link to that network
//! does not return after a power cut.

use std::net::{Ipv4Addr, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Result;

use crate::hosts::host::Host;
use crate::lab::Lab;
use crate::network::addresses::ipv6_of;
use crate::packages::python::PYTHON;
use crate::run::{run, run_with_input};
use crate::servers::server::Server;
use crate::until_true;

/// Its name sorts before `eth0`, as that of a rented server's public interface often does.
const PUBLIC_LINK: &str = "ens3";

/// A provider's firewall, which admits only visitors.
const PUBLIC_RULES: &str = "
table netdev jaco_lab_public {
    chain arrive {
        type filter hook ingress device ens3 priority 0;
        meta l4proto { tcp, udp } th dport != { 80, 443 } drop
    }
}
";

const VPN_LINK: &str = "vpn0";

const VPN_RULES: &str = "
table netdev jaco_lab_vpn {
    chain arrive {
        type filter hook ingress device vpn0 priority 0;
        ip frag-off & 0x3fff != 0 drop
        ip6 nexthdr ipv6-frag drop
    }
}
";

const RELAY_TIMEOUT: Duration = Duration::from_secs(30);

impl Lab {
    /// Gives each host a public interface with its default route, on which only ports 80 and 443
    /// are open. Returns the gateway, from which a test can visit.
    pub fn add_public_network(&self) -> Result<Host> {
        let gateway = self.add_switch(self.hosts(), PUBLIC_LINK, 1500)?;
        gateway.ip(&format!("address add {}/24 dev {PUBLIC_LINK}", gateway.public_address()))?;
        for host in self.hosts() {
            host.ip(&format!("address add {}/24 dev {PUBLIC_LINK}", host.public_address()))?;
            host.ip(&format!("route add default via {}", gateway.public_address()))?;
            host.add_rules(PUBLIC_RULES)?;
        }
        Ok(gateway)
    }

    /// Connects all hosts to a VPN of MTU 1280 that drops fragments. The others stay on their LAN,
    /// but reach `remote` only through the VPN.
    pub fn add_vpn(&self, remote: &Host) -> Result<()> {
        self.add_switch(self.hosts(), VPN_LINK, 1280)?;
        for host in self.hosts() {
            host.ip(&format!("address add {}/24 dev {VPN_LINK}", host.vpn_address()))?;
            host.add_rules(VPN_RULES)?;
        }
        self.isolate(remote.name())
    }

    /// Like [`Lab::add_vpn`] for IPv6, but the VPN ends at the LAN's router, so only `remote` has a
    /// narrow link. Its address is [`ipv6_of`] its VPN address.
    pub fn add_routed_vpn(&self, remote: &Host) -> Result<()> {
        let router = self.add_switch(std::slice::from_ref(remote), VPN_LINK, 1280)?;
        router.enable_ipv6()?;
        let forward = "echo 1 > /proc/sys/net/ipv6/conf/all/forwarding";
        run(router.command("sh").args(["-c", forward]))?;
        for end in [&router, remote] {
            end.ip(&format!("address add {}/64 dev {VPN_LINK} nodad", ipv6_of(end.vpn_address())))?;
            end.add_rules(VPN_RULES)?;
        }
        remote.ip(&format!("route add ::/0 via {}", ipv6_of(router.vpn_address())))?;
        for host in self.hosts().iter().filter(|host| host.name() != remote.name()) {
            host.enable_ipv6()?;
            host.ip(&format!("route add ::/0 via {}", ipv6_of(router.address())))?;
        }
        self.isolate(remote.name())
    }

    /// Returns an outsider with the bridge `link`, to which each of `hosts` has a link of that name.
    fn add_switch(&self, hosts: &[Host], link: &str, mtu: u16) -> Result<Host> {
        let switch = self.add_outsider()?;
        switch.ip(&format!("link add {link} up mtu {mtu} type bridge"))?;
        for host in hosts {
            let port = host.name();
            let pair = format!(
                "link add {port} mtu {mtu} netns {} type veth peer name {link} mtu {mtu} netns {}",
                switch.layout.net_namespace().display(),
                host.layout.net_namespace().display()
            );
            run(Command::new("ip").args(pair.split(' ')))?;
            switch.ip(&format!("link set {port} master {link} up"))?;
            host.ip(&format!("link set {link} up"))?;
        }
        Ok(switch)
    }

    /// Puts a relay into the link of `host`, which adds to the time of a round trip and loses this
    /// share of the packets in each direction. Dropping the relay cuts the host off.
    pub fn move_away(&self, host: &Host, round_trip: Duration, loss: f64) -> Result<Server> {
        // The lab removes the links whose names begin like those of its veth pairs.
        let veth = host.veth();
        let [bridge, near, far] = ["b", "n", "f"].map(|suffix| format!("{veth}{suffix}"));
        let links = format!(
            "link add {bridge} up type bridge\n\
             tuntap add {near} mode tap\n\
             tuntap add {far} mode tap\n\
             link set {near} master {lan} up\n\
             link set {far} master {bridge} up\n\
             link set {veth} master {bridge}\n",
            lan = self.layout().bridge()
        );
        run_with_input(Command::new("ip").args(["-batch", "-"]), &links)?;
        let delay = (round_trip / 2).as_secs_f64();
        let mut command = Command::new(PYTHON);
        command.args(["-c", include_str!("shapes/relay.py")]).stdin(Stdio::piped());
        command.args([near, far, delay.to_string(), loss.to_string()]);
        let relay = Server::from(command.spawn()?);
        until_true(
            "the relay to pass packets",
            RELAY_TIMEOUT,
            || Ok(host.refuses_a_closed_port()),
        )?;
        Ok(relay)
    }
}

impl Host {
    /// Returns the address that [`Lab::add_public_network`] gives the host.
    #[must_use]
    pub fn public_address(&self) -> Ipv4Addr {
        Ipv4Addr::new(203, 0, 113, self.address().octets()[3])
    }

    /// Returns the address that [`Lab::add_vpn`] gives the host.
    #[must_use]
    pub fn vpn_address(&self) -> Ipv4Addr {
        Ipv4Addr::new(100, 64, 0, self.address().octets()[3])
    }

    fn add_rules(&self, rules: &str) -> Result<()> {
        run_with_input(self.command("nft").args(["-f", "-"]), rules)
    }

    fn refuses_a_closed_port(&self) -> bool {
        let result = TcpStream::connect_timeout(&(self.address(), 1).into(), RELAY_TIMEOUT);
        result.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
    }
}
