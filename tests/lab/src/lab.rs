//! The lifecycle of a lab: up, attach, keep, down.

use std::path::PathBuf;
use std::thread;

use anyhow::{Context, Result, bail, ensure};

use crate::hosts::engine;
use crate::hosts::engine_release::{self, EngineRelease};
use crate::hosts::host::Host;
use crate::hosts::{system_disk, user_namespace};
use crate::inventory::{self, Owner, Record};
use crate::layout::{DATA_ROOT, HOSTS_MAX, LabLayout};
use crate::network::links;
use crate::report::report;
use crate::teardown;

/// Configuration of a new lab.
#[derive(Debug, Clone)]
pub struct LabOptions {
    /// Name shown by `lab status`. It need not be unique.
    pub name: String,
    /// Number of hosts, 1 to 99.
    pub hosts: u8,
    /// Parent of the directory for images and containers; a disk, not a tmpfs.
    pub data_root: PathBuf,
    /// Engine releases of the first hosts; the rest have the [usual](EngineRelease::usual) one.
    pub engines: Vec<EngineRelease>,
    /// See [`LabOptions::with_disks`].
    pub has_disks: bool,
    /// See [`LabOptions::in_user_namespaces`].
    pub is_unprivileged: bool,
}

impl LabOptions {
    /// Returns options with the default data directory and the usual engine.
    #[must_use]
    pub fn new(name: &str, hosts: u8) -> Self {
        let (name, data_root) = (name.to_owned(), DATA_ROOT.into());
        Self {
            name,
            hosts,
            data_root,
            engines: Vec::new(),
            has_disks: false,
            is_unprivileged: false,
        }
    }

    /// Gives each host a file system of its own, so that a power cut loses what was not synced.
    #[must_use]
    pub fn with_disks(self) -> Self {
        Self { has_disks: true, ..self }
    }

    /// Puts each host in a user namespace, as an unprivileged LXC is.
    #[must_use]
    pub fn in_user_namespaces(self) -> Self {
        Self { is_unprivileged: true, ..self }
    }

    #[must_use]
    pub fn with_engines(self, engines: &[EngineRelease]) -> Self {
        Self { engines: engines.to_vec(), ..self }
    }
}

/// A lab; dropping it removes everything it made, unless it was attached to or kept.
#[derive(Debug)]
pub struct Lab {
    record: Record,
    hosts: Vec<Host>,
    removes_on_drop: bool,
}

impl Lab {
    /// Removes the labs of dead owners, then starts a new lab and waits for its engines.
    ///
    /// # Errors
    /// Fails, leaving nothing behind, if the caller is not root, a tool is missing, or an engine
    /// does not start.
    pub fn up(mut options: LabOptions) -> Result<Self> {
        ensure!(rustix::process::geteuid().is_root(), "a lab needs root: it makes namespaces");
        ensure!((1..=HOSTS_MAX).contains(&options.hosts), "a lab has 1 to {HOSTS_MAX} hosts");
        ensure!(
            options.engines.len() <= usize::from(options.hosts),
            "more engines than hosts: {:?}",
            options.engines
        );
        options.engines.resize(options.hosts.into(), EngineRelease::usual()?);
        engine_release::prepare(&options.engines)?;
        let record = inventory::register(&options.name, options.hosts, &options.data_root)?;
        // From here on, an early return drops the lab, which cleans up.
        let lab = Self::from_record(record, true);
        lab.build(&options).with_context(|| format!("lab {}", options.name))?;
        Ok(lab)
    }

    /// Finds a running lab by name. Dropping the result does not remove the lab.
    pub fn attach(name: &str) -> Result<Self> {
        let found = inventory::list().into_iter().find(|lab| lab.name == name);
        match found.filter(|lab| lab.owner.is_alive()) {
            Some(record) => Ok(Self::of(&record)),
            None => bail!("no lab is called {name}; start one with `cargo xtask lab up`"),
        }
    }

    /// Returns the lab of a record. Dropping the result does not remove the lab.
    #[must_use]
    pub fn of(record: &Record) -> Self {
        Self::from_record(record.clone(), false)
    }

    /// Returns the lab of a host. Dropping the result does not remove the lab.
    pub fn of_host(host: &Host) -> Result<Self> {
        let mut labs = inventory::list().into_iter().map(|record| Self::of(&record));
        labs.find(|lab| lab.hosts.iter().any(|own| own.address() == host.address()))
            .context("the lab of the host is gone")
    }

    fn from_record(record: Record, removes_on_drop: bool) -> Self {
        let hosts = (1..=record.hosts).map(|index| Host { layout: record.layout.host(index) });
        let hosts = hosts.collect();
        Self { record, hosts, removes_on_drop }
    }

    fn build(&self, options: &LabOptions) -> Result<()> {
        // A lab with the same number may have left data before a reboot.
        teardown::remove_data(self.layout())?;
        links::open_bridge_filter()?;
        links::create_bridge(self.layout())?;
        if options.has_disks {
            self.hosts.iter().try_for_each(|host| system_disk::create(&host.layout))?;
        }
        thread::scope(|scope| {
            let starts: Vec<_> = self
                .hosts
                .iter()
                .zip(&options.engines)
                .map(|(host, release)| {
                    scope.spawn(move || self.build_host(host, *release, options))
                })
                .collect();
            starts.into_iter().try_for_each(|start| match start.join() {
                Ok(outcome) => outcome,
                Err(_) => bail!("a host's start panicked"),
            })
        })
    }

    fn build_host(&self, host: &Host, release: EngineRelease, options: &LabOptions) -> Result<()> {
        links::create_host(&host.layout)?;
        engine_release::install(&host.layout, release)?;
        if options.is_unprivileged {
            user_namespace::confine(&host.layout)?;
        }
        links::connect_host(self.layout(), &host.layout)?;
        engine::start_containerd(&host.layout)?;
        engine::start(&host.layout)?;
        engine::wait_until_ready(&host.layout)
    }

    pub(crate) fn layout(&self) -> &LabLayout {
        &self.record.layout
    }

    /// The lab's number: its subnet is 10.213.N.0/24, its bridge `jacolabN`.
    #[must_use]
    pub fn number(&self) -> u8 {
        self.record.number()
    }

    /// The machine's address on the bridge, at which the hosts reach its servers.
    #[must_use]
    pub fn address(&self) -> std::net::Ipv4Addr {
        self.layout().bridge_address()
    }

    /// Returns one of 50 addresses of the lab's subnet that no host has.
    #[must_use]
    pub fn spare_address(&self, index: u8) -> std::net::Ipv4Addr {
        self.layout().spare_address(index)
    }

    /// Connects one more host to the bridge. It has no engine, and is not among [`Lab::hosts`].
    pub fn add_outsider(&self) -> Result<Host> {
        let layout = self.layout().host(HOSTS_MAX + 1);
        links::create_host(&layout)?;
        links::connect_host(self.layout(), &layout)?;
        Ok(Host { layout })
    }

    /// All hosts, `node-1` first.
    #[must_use]
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    pub fn host(&self, name: &str) -> Result<&Host> {
        let found = self.hosts.iter().find(|host| host.name() == name);
        found.with_context(|| format!("lab {} has no host {name}", self.record.name))
    }

    /// Lets the lab outlive this process, until [`Lab::down`]. On error the lab is removed.
    pub fn keep(mut self) -> Result<()> {
        self.record.owner = Owner::Nobody;
        self.record.write()?;
        self.removes_on_drop = false;
        Ok(())
    }

    /// Removes the lab. Fails if a process, mount, link or file remains.
    pub fn down(mut self) -> Result<()> {
        self.removes_on_drop = false;
        inventory::remove(self.layout())
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if !self.removes_on_drop {
            return;
        }
        if let Err(error) = inventory::remove(self.layout()) {
            report(&format!("lab {}: {error:#}", self.record.name));
        }
    }
}
