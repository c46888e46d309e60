//! The peer: Debian's Patroni with etcd, in containers of plain Docker.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::data::bank::copy_entries;
use jaco_it::data::sync::{Takeover, await_outage};
use jaco_it::{Random, Run, unix_ms};
use jaco_lab::ledger::{DATA, Database, FILES, Ledger, Writer};
use jaco_lab::{Host, Lab, LabOptions, unpack_packages};
use serde_json::{Value, json};

use super::await_row;
use super::template::Template;
use crate::measure::{now, sleep};
use crate::volumes::ledgers::Hosts;

const PACKAGES: [&str; 3] = ["patroni", "python3-etcd", "etcd-server"];

/// The time between two rounds of Patroni. The cuts are spread over it.
const LOOP_WAIT_MS: u64 = 10_000;

/// One cluster of Patroni.
struct Mode {
    peer: &'static str,
    /// The `sync_state` of its replica, and the name of its containers.
    name: &'static str,
    is_synchronous: bool,
    port: u16,
    api_port: u16,
}

const MODES: [Mode; 2] = [
    Mode { peer: "Patroni", name: "async", is_synchronous: false, port: 5432, api_port: 8008 },
    Mode {
        peer: "synchronous Patroni",
        name: "sync",
        is_synchronous: true,
        port: 5433,
        api_port: 8009,
    },
];

struct Testbed<'a> {
    lab: &'a Lab,
    /// The first server has the primaries.
    hosts: Hosts<'a>,
    packages: PathBuf,
}

/// Returns the name and the takeovers of each mode.
pub(super) fn lose_hosts(
    template: &Template,
    n_cuts: usize,
) -> Result<[(&'static str, Vec<Takeover>); 2]> {
    let packages = unpack_packages("patroni", "bookworm", &PACKAGES)?;
    let lab = Lab::up(LabOptions::new("bench-patroni", 3))?;
    Database::Postgres.import(&lab)?;
    let mut testbed = Testbed { lab: &lab, hosts: Hosts::of(&lab)?, packages };
    testbed.start(template).with_context(|| testbed.logs())?;
    let mut results = MODES.map(|mode| (mode.peer, Vec::new()));
    for _ in 0..n_cuts {
        let takeovers = testbed.lose_host().with_context(|| testbed.logs())?;
        for ((peer, all), takeover) in results.iter_mut().zip(takeovers) {
            eprintln!("{peer}: {takeover:.1?}");
            all.push(takeover);
        }
    }
    lab.down()?;
    Ok(results)
}

impl Testbed<'_> {
    fn start(&self, template: &Template) -> Result<()> {
        let member = |host: &Host| format!("{0}=http://{0}:2380", host.address());
        let members = Vec::from_iter(self.lab.hosts().iter().map(member)).join(",");
        for host in self.lab.hosts() {
            self.run(host, "etcd", "etcd", &[format!("ETCD_INITIAL_CLUSTER={members}")])?;
        }
        for mode in &MODES {
            let port = format!("PORT={}", mode.port);
            copy_entries(&template.volume(), &self.hosts.servers[0].data_dir().join(mode.name))?;
            for host in self.hosts.servers {
                let settings = format!("PATRONI_CONFIGURATION={}", self.settings(mode, host));
                self.run(host, mode.name, "patroni", &[port.clone(), settings])?;
                // An empty member that comes first would create a new database.
                await_row(&mode.ledger(self.hosts.servers[0]), "SELECT pg_is_in_recovery()", "f")?;
            }
            let run = ["run", "--detach", "--network=host", "--name", mode.name, "--env", &port];
            let idle = [Database::Postgres.image(), "sleep", "infinity"];
            self.hosts.client.run_docker(&[&run[..], &idle[..]].concat())?;
        }
        Ok(())
    }

    fn settings(&self, mode: &Mode, host: &Host) -> Value {
        let etcd = self.lab.hosts().iter().map(|host| format!("{}:2379", host.address()));
        let api = format!("{}:{}", host.address(), mode.api_port);
        let login = json!({ "username": "postgres" });
        json!({
            "scope": mode.name,
            "name": host.name(),
            "etcd": { "hosts": Value::from_iter(etcd) },
            "restapi": { "listen": api, "connect_address": api },
            "bootstrap": { "dcs": {
                "synchronous_mode": mode.is_synchronous,
                "postgresql": { "use_pg_rewind": true },
            } },
            "postgresql": {
                "listen": format!("0.0.0.0:{}", mode.port),
                "connect_address": format!("{}:{}", host.address(), mode.port),
                "data_dir": FILES,
                "pgpass": format!("{DATA}/pgpass"),
                "authentication": { "superuser": login, "replication": login },
                "basebackup": { "checkpoint": "fast" },
            },
        })
    }

    fn run(&self, host: &Host, name: &str, program: &str, variables: &[String]) -> Result<()> {
        let mut docker = host.docker(["run", "--detach", "--network=host", "--restart=always"]);
        docker.arg(format!("--volume={}:/debian:ro", self.packages.display()));
        docker.arg(format!("--volume={}:{DATA}", host.data_dir().join(name).display()));
        docker.args(variables.iter().map(|variable| format!("--env={variable}")));
        docker.args(["--name", name, Database::Postgres.image()]);
        docker.args(["sh", "-c", include_str!("patroni.sh"), "sh", program]);
        Run::of(docker.arg(host.address().to_string()))?.exits(0).map(drop)
    }

    /// Cuts the power of the primaries' host, and boots it after the takeovers.
    fn lose_host(&mut self) -> Result<Vec<Takeover>> {
        let [primary, replica] = self.hosts.servers;
        let writers = MODES.iter().map(|mode| self.connect(mode)).collect::<Result<Vec<_>>>()?;
        rustix::fs::sync();
        sleep(Duration::from_millis(5000 + Random::new(unix_ms()).below(LOOP_WAIT_MS)));
        primary.link_down()?;
        let lost_at = now();
        primary.power_off()?;
        let mut takeovers = Vec::new();
        for (mode, writer) in MODES.iter().zip(&writers) {
            let outage = await_outage(writer, lost_at)?;
            let acknowledged = writer.commits();
            let n_lost = mode.ledger(replica).missing(&acknowledged)?.len();
            takeovers.push(Takeover { n_acknowledged: acknowledged.len(), n_lost, outage });
        }
        primary.link_up()?;
        primary.power_on()?;
        self.hosts.servers.reverse();
        Ok(takeovers)
    }

    /// Waits for the replica, and starts the commits.
    fn connect(&self, mode: &Mode) -> Result<Writer> {
        let [primary, replica] = self.hosts.servers;
        let state = "SELECT sync_state FROM pg_stat_replication \
                     WHERE state = 'streaming' AND replay_lsn = sent_lsn";
        await_row(&mode.ledger(primary), state, mode.name)?;
        let servers = format!("{},{}", primary.address(), replica.address());
        let writer = mode.ledger(self.hosts.client).write_to(&servers)?;
        writer.await_more()?;
        Ok(writer)
    }

    fn logs(&self) -> String {
        let mut logs = String::new();
        for host in self.hosts.servers {
            for mode in &MODES {
                let run = Run::of(&mut host.docker(["logs", "--tail=15", mode.name]));
                logs.extend(run.map(|run| format!("\n{}:\n{}", host.name(), run.stderr)));
            }
        }
        logs
    }
}

impl Mode {
    fn ledger(&self, host: &Host) -> Ledger {
        Ledger::in_container(host, self.name)
    }
}
