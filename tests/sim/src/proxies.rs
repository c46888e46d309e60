//! The proxy processes of one host, which outlive its daemons, and invariants 125 and 126.
//!
//! The daemon's side is in `world/proxy_driver.rs`.

use crate::random::Random;
use jaco_ingress_core::route_watch::{RouteWatch, Visits};
use jaco_ingress_core::{RequestHolds, Table, TableOrigin};
use jaco_kit_core::Mono;
use jaco_proxy_core::{DaemonId, Hello, LAST_REQUESTS, Life, Pid, RetiredProxy, Status, surplus};
use std::collections::BTreeMap;
use std::time::Duration;

/// The proxies of a host.
#[derive(Debug, Default)]
pub(crate) struct Proxies {
    pub(crate) running: BTreeMap<Pid, Proxy>,
    /// The build of the installed binary.
    pub(crate) identity: u64,
    last_pid: u32,
}

/// One process.
#[derive(Debug)]
pub(crate) struct Proxy {
    identity: u64,
    pub(crate) life: Life,
    pub(crate) table: Option<Table>,
    pub(crate) has_listeners: bool,
    pub(crate) holds: RequestHolds,
    pub(crate) routes: RouteWatch,
    /// The time of the last round of `routes`.
    pub(crate) watched_at: Mono,
    /// The requests since then. Only the scenario of networks has any, for its one route.
    pub(crate) visits: Visits,
    /// The times at which the clients close their connections.
    connections: Vec<Mono>,
    /// The last message of a daemon, and of one with a table. The checks do not rely on `life`.
    contact: Mono,
    table_contact: Mono,
    /// True if that daemon had no other node.
    is_alone: bool,
}

impl Proxies {
    pub(crate) fn start(&mut self, now: Mono) -> Pid {
        self.last_pid += 1;
        let proxy = Proxy {
            identity: self.identity,
            life: Life::new(now),
            table: None,
            has_listeners: false,
            holds: RequestHolds::default(),
            routes: RouteWatch::default(),
            watched_at: now,
            visits: Visits::default(),
            connections: Vec::new(),
            contact: now,
            table_contact: now,
            is_alone: false,
        };
        self.running.insert(Pid(self.last_pid), proxy);
        Pid(self.last_pid)
    }

    pub(crate) fn survey(&self, now: Mono) -> Vec<(Pid, Hello, Status)> {
        let answer = |(pid, proxy): (&Pid, &Proxy)| {
            let hello = Hello {
                version: String::new(),
                identity: proxy.identity.to_string(),
                answers_dns: true,
            };
            let status = Status {
                table: proxy.origin(),
                retired_for_ms: proxy.life.retired_for(now).map(|time| Mono(0).plus(time).0),
                connections: proxy.connections.len() as u64,
            };
            (*pid, hello, status)
        };
        self.running.iter().map(answer).collect()
    }

    /// Retires the proxies whose deadline has passed, as of that deadline.
    pub(crate) fn retire_unattended(&mut self, now: Mono, daemon: Option<DaemonId>) {
        for proxy in self.running.values_mut() {
            proxy.life.record_running(now, daemon);
            if let Some(deadline) = proxy.life.deadline().filter(|deadline| *deadline <= now) {
                proxy.life.retire(deadline);
            }
        }
    }

    /// Opens and closes a few long connections, and ends the proxies that have finished.
    pub(crate) fn serve_clients(&mut self, now: Mono, random: &mut Random) -> Result<(), String> {
        for (pid, proxy) in &mut self.running {
            proxy.connections.retain(|end| *end > now);
            if proxy.accepts() && proxy.connections.len() < 3 && random.chance(200) {
                proxy.connections.push(now.plus(Duration::from_secs(random.between(1, 90))));
            }
            if proxy.is_finished() && !proxy.connections.is_empty() {
                return Err(format!("invariant 126: {pid:?} exits with open connections"));
            }
        }
        self.running.retain(|_, proxy| !proxy.is_finished());
        Ok(())
    }

    /// Stops the oldest of too many retired proxies, as a daemon does.
    pub(crate) fn stop_surplus(&mut self, now: Mono) -> Result<(), String> {
        let if_retired = |(pid, proxy): (&Pid, &Proxy)| {
            let retired_for = proxy.life.retired_for(now)?;
            let connections = proxy.connections.len() as u64;
            Some(RetiredProxy { pid: *pid, version: String::new(), connections, retired_for })
        };
        let mut retired = self.running.iter().filter_map(if_retired).collect();
        for RetiredProxy { pid, .. } in surplus(&mut retired) {
            if retired.len() < 4 {
                return Err(format!("invariant 126: {pid:?} is stopped beside {retired:?}"));
            }
            self.running.remove(&pid);
        }
        Ok(())
    }

    /// Checks the proxies in which a request could begin now.
    pub(crate) fn check(&self, now: Mono) -> Result<(), String> {
        if self.running.values().filter(|proxy| proxy.accepts()).count() > 1 {
            return Err("invariant 126: two proxies accept".to_owned());
        }
        for (pid, proxy) in self.running.iter().filter(|(_, proxy)| proxy.takes_requests(now)) {
            let age = |since| if proxy.is_alone { Duration::ZERO } else { now.since(since) };
            for (time, max_secs, what) in [
                (age(proxy.contact), 32, "the last message"),
                (age(proxy.table_contact), 60, "the last daemon with a table"),
                (proxy.life.retired_for(now).unwrap_or_default(), 2, "its retirement"),
            ] {
                if time > Duration::from_secs(max_secs) {
                    return Err(format!("invariant 125: {pid:?} serves {time:?} after {what}"));
                }
            }
        }
        Ok(())
    }

    /// Checks that only one proxy is not retired, and that it serves the daemon's table.
    pub(crate) fn check_settled(&self, wanted: &Table) -> Result<(), String> {
        let active: Vec<&Proxy> = self.running.values().filter(|proxy| proxy.is_active()).collect();
        let [proxy] = active[..] else { return Err(format!("{} proxies run", active.len())) };
        if !proxy.accepts() || proxy.identity != self.identity {
            return Err("no proxy of the daemon's build accepts".to_owned());
        }
        let is_current = proxy.table.as_ref().is_some_and(|table| {
            table.origin == wanted.origin
                && table.virtual_hosts == wanted.virtual_hosts
                && table.services == wanted.services
                && table.ports == wanted.ports
                && table.given_up == wanted.given_up
                && table.tokens == wanted.tokens
                && table.ticket_secret == wanted.ticket_secret
        });
        if is_current { Ok(()) } else { Err("the proxy lacks the daemon's table".to_owned()) }
    }
}

impl Proxy {
    pub(crate) fn record_contact(&mut self, now: Mono, has_table: bool) {
        self.life.record_contact(now, has_table);
        self.contact = now;
        if has_table {
            self.table_contact = now;
        }
    }

    pub(crate) fn set_alone_with(&mut self, daemon: Option<DaemonId>) {
        self.life.set_alone_with(daemon);
        self.is_alone = daemon.is_some();
    }

    pub(crate) fn origin(&self) -> Option<TableOrigin> {
        self.table.as_ref().map(|table| table.origin)
    }

    pub(crate) fn is_active(&self) -> bool {
        matches!(self.life, Life::Active { .. })
    }

    pub(crate) fn accepts(&self) -> bool {
        self.has_listeners && self.is_active()
    }

    fn takes_requests(&self, now: Mono) -> bool {
        match self.life.retired_for(now) {
            Some(time) => time <= LAST_REQUESTS && !self.connections.is_empty(),
            None => self.has_listeners,
        }
    }

    fn is_finished(&self) -> bool {
        self.life.is_finished(self.connections.len() as u64)
    }
}
