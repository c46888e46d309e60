//! The site of a single node outlives its daemon, and a stop after a crash still ends it.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::install::site::shell;
use jaco_it::traffic::dns_watch::{Answer, DnsWatch};
use jaco_it::traffic::entry::{self, TIMEOUT};
use jaco_it::traffic::topology::Topology;
use jaco_it::{Cluster, jaco_binary, now, pause, with_cluster};
use jaco_lab::{Daemon, Lab, LabOptions, MockDns, until, until_true};
use serde_json::json;

/// Longer than the lifetime of the entry's address, and than a proxy serves beside other nodes.
const OUTAGE: Duration = Duration::from_secs(36);

#[test]
fn the_site_of_one_node_outlives_its_daemon() -> Result<()> {
    with_cluster("dead-daemon", 2, 0, |c| {
        let host = c.node(0).host().clone();
        let outside = Some(Ipv4Addr::new(192, 0, 2, 7));
        let log = host.data_dir().join("resolver.log");
        let resolver = MockDns::start_here(c.lab().address(), outside, &log)?;
        c.configure(|_| json!({ "dns": { "forwarders": [resolver.server()] } }))?;
        c.form("dead-daemon", 1)?;
        let address = entry::address(c.lab());
        entry::serve_at(c.node(0), address)?;
        let visitor = entry::visit(&c.lab().add_outsider()?, address)?;
        let topology = Topology::discover(c, &[0], &["shop"])?;
        let proxies = host.proxies();
        let began = now();

        c.node(0).process().pause()?;
        pause(OUTAGE);
        await_names(c, &topology).context("the frozen daemon")?;
        c.node(0).process().resume()?;
        c.healthy(&[0])?;
        entry::has_always_answered(&visitor, began).context("the frozen daemon")?;

        for (end, outage) in [Daemon::stop, Daemon::kill].into_iter().zip([Duration::ZERO, OUTAGE])
        {
            end(c.node_mut(0).daemon())?;
            pause(outage);
            await_names(c, &topology).context("the dead daemon")?;
            c.node_mut(0).daemon().start_again()?;
            c.healthy(&[0])?;
            await_names(c, &topology).context("the next daemon")?;
        }
        entry::has_always_answered(&visitor, began).context("the dead daemon")?;
        ensure!(host.proxies() == proxies, "{proxies:?} was replaced");
        a_second_node_brings_the_limit_back(c, &topology, address)
    })
}

fn a_second_node_brings_the_limit_back(
    c: &mut Cluster,
    topology: &Topology,
    address: IpAddr,
) -> Result<()> {
    c.join(1, 0)?;
    c.healthy(&[0, 1])?;
    c.node_mut(0).daemon().kill()?;
    await_names(c, topology).context("the crash beside a second node")?;
    let host = c.node(0).host();
    until_true("the end of the proxy and the address", TIMEOUT, || {
        Ok(host.proxies().is_empty() && !host.has_address(address)?)
    })?;
    c.node_mut(0).daemon().start_again()?;
    c.healthy(&[0, 1]).map(drop)
}

/// Waits until a container resolves a service and an outside name.
fn await_names(c: &Cluster, topology: &Topology) -> Result<()> {
    let names = ["web", "www.example.com"].map(str::to_owned);
    let container = topology.endpoints.first().context("no container")?;
    let watch = DnsWatch::start(c, topology, container, &names)?;
    let has_address = |answer: &Answer| !answer.addresses.is_empty();
    until_true("both names", TIMEOUT, || {
        Ok(watch.last()?.into_values().filter(has_address).count() == names.len())
    })
    .with_context(|| format!("{:?}", watch.last()))
}

#[test]
fn a_stop_after_a_crash_leaves_no_proxy_and_no_address() -> Result<()> {
    let lab = Lab::up(LabOptions::new("dead-stop", 1))?;
    let host = &lab.hosts()[0];
    let address = entry::address(&lab);
    host.make_bare()?;
    shell(host, &format!("{} install", jaco_binary()?.display()))?;
    // No daemon may start between the crash and the stop.
    shell(host, "sed -i s/^RestartSec=.*/RestartSec=600/ /etc/systemd/system/jaco.service")?;
    shell(host, "jaco cluster init --no-systemd-enable")?;
    shell(host, &format!("jaco cluster set entry.address={address}"))?;
    for stop in ["systemctl stop jaco", "jaco --yes uninstall --force"] {
        shell(host, "systemctl start jaco")?;
        entry::await_holder(&lab, address, |_| true)?;
        let answer = format!("curl --silent --noproxy '*' --max-time 10 {address}");
        until("the proxy", TIMEOUT, || Ok(shell(host, &answer).ok()))?;
        shell(host, "kill -KILL $(systemctl show --property MainPID --value jaco)")?;
        shell(host, stop)?;
        until_true("the end of the proxy", TIMEOUT, || Ok(host.proxies().is_empty()))
            .context(stop)?;
        ensure!(!host.has_address(address)?, "{stop} has left the address");
    }
    lab.down()
}
