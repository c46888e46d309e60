//! The node's upstream resolvers: configuration, reloading of resolv.conf, and loop detection.

use crate::upstream_client;
use jaco_dns_core::{Query, Zones, check_upstream};
use jaco_kit::{Clock, Entropy};
use jaco_kit_core::{Mono, name_servers};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Minimum interval between checks of resolv.conf. Checks happen only on demand.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// Time within which a returning loop probe is recognised.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The default upstream resolvers: the configured list, or else those in resolv.conf.
pub(crate) struct Upstreams {
    configured: Arc<[SocketAddr]>,
    file: PathBuf,
    clock: Clock,
    checked_at: Cell<Option<Mono>>,
    /// Modification time and length of the file when it was last read.
    file_version: Cell<Option<(SystemTime, u64)>>,
    from_file: RefCell<Arc<[SocketAddr]>>,
    /// Resolvers that sent a loop probe back to this responder.
    loops: RefCell<BTreeSet<SocketAddr>>,
    /// Outstanding loop probes.
    probes: RefCell<Vec<LoopProbe>>,
    /// The list that was last probed.
    probed: RefCell<Vec<SocketAddr>>,
    has_warned: Cell<bool>,
}

struct LoopProbe {
    token: String,
    upstream: SocketAddr,
    until: Mono,
}

impl Upstreams {
    pub(crate) fn new(configured: Vec<SocketAddr>, file: PathBuf, clock: Clock) -> Upstreams {
        Upstreams {
            configured: configured.into(),
            file,
            clock,
            checked_at: Cell::new(None),
            file_version: Cell::new(None),
            from_file: RefCell::new(Arc::from([])),
            loops: RefCell::default(),
            probes: RefCell::default(),
            probed: RefCell::default(),
            has_warned: Cell::new(false),
        }
    }

    /// Returns the resolvers in `wanted`, or the default ones, without those that would loop.
    pub(crate) fn usable(
        &self,
        wanted: Option<&Arc<[SocketAddr]>>,
        zones: &Zones,
        own: &[SocketAddr],
    ) -> Arc<[SocketAddr]> {
        let list = wanted.cloned().unwrap_or_else(|| self.defaults());
        let loops = self.loops.borrow();
        let is_usable = |upstream: &&SocketAddr| {
            check_upstream(**upstream, zones, own).is_ok() && !loops.contains(upstream)
        };
        let usable: Arc<[SocketAddr]> = if list.iter().all(|upstream| is_usable(&upstream)) {
            list.clone()
        } else {
            list.iter().filter(is_usable).copied().collect()
        };
        if wanted.is_none() {
            self.warn(&list, &usable);
        }
        usable
    }

    /// Logs one warning each time the list of usable resolvers becomes empty.
    fn warn(&self, list: &[SocketAddr], usable: &[SocketAddr]) {
        if self.has_warned.replace(usable.is_empty()) || !usable.is_empty() {
            return;
        }
        tracing::warn!(found = ?list, "no usable upstream resolver, external names do not resolve");
    }

    fn defaults(&self) -> Arc<[SocketAddr]> {
        if !self.configured.is_empty() {
            return self.configured.clone();
        }
        let now = self.clock.mono();
        let is_due = self.checked_at.get().is_none_or(|at| now.since(at) >= RELOAD_INTERVAL);
        if is_due {
            self.checked_at.set(Some(now));
            self.reload();
        }
        self.from_file.borrow().clone()
    }

    /// Reloads resolv.conf if it has changed. Keeps the previous list if it cannot be read.
    fn reload(&self) {
        let Ok(metadata) = std::fs::metadata(&self.file) else { return };
        let version = metadata.modified().ok().map(|at| (at, metadata.len()));
        if version.is_some() && self.file_version.get() == version {
            return;
        }
        if let Ok(text) = std::fs::read_to_string(&self.file) {
            self.file_version.set(version);
            *self.from_file.borrow_mut() = name_servers(&text).into();
        }
    }

    /// Sends a query for a random name to each resolver, unless this list was already probed. If
    /// that name arrives here, the resolver forwards to this responder.
    pub(crate) async fn probe_for_loops(&self, zones: &Zones, own: &[SocketAddr]) {
        let defaults = self.defaults();
        if *self.probed.borrow() == *defaults {
            return;
        }
        *self.probed.borrow_mut() = defaults.to_vec();
        self.loops.borrow_mut().clear();
        let list = self.usable(None, zones, own);
        for upstream in list.iter().copied() {
            let Ok(random) = Entropy.id() else { continue };
            let token = format!("{random:032x}");
            let name = format!("{token}.loop.jaco.internal");
            let Some(query) = Query::probe(&name, random as u16) else { continue };
            let until = self.clock.mono().plus(PROBE_TIMEOUT);
            self.probes.borrow_mut().push(LoopProbe { token, upstream, until });
            if let Err(error) = upstream_client::send_probe(upstream, &query).await {
                tracing::debug!(%upstream, %error, "cannot send a dns loop probe");
            }
        }
    }

    /// Marks a resolver as looping if `packet` contains the token of its probe. Returns true if
    /// the loop is new.
    pub(crate) fn detect_loop(&self, packet: &[u8]) -> bool {
        if self.probes.borrow().is_empty() {
            return false;
        }
        let now = self.clock.mono();
        let mut probes = self.probes.borrow_mut();
        probes.retain(|probe| now < probe.until);
        // The resolver may have randomised the letter case.
        let lower = packet.to_ascii_lowercase();
        let is_in = |token: &str| lower.windows(token.len()).any(|part| part == token.as_bytes());
        let mut is_new = false;
        for probe in probes.iter().filter(|probe| is_in(&probe.token)) {
            if self.loops.borrow_mut().insert(probe.upstream) {
                let upstream = probe.upstream;
                tracing::warn!(%upstream, "upstream resolver forwards back to this node, not used");
                is_new = true;
            }
        }
        is_new
    }

    /// Returns the default resolvers as last read, each with true if it loops.
    pub(crate) fn known(&self) -> Vec<(SocketAddr, bool)> {
        let list = if self.configured.is_empty() {
            self.from_file.borrow().clone()
        } else {
            self.configured.clone()
        };
        let loops = self.loops.borrow();
        list.iter().map(|upstream| (*upstream, loops.contains(upstream))).collect()
    }
}
