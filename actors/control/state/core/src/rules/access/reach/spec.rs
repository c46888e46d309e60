//! Classifies the fields of a spec. The patterns have no `..`, so a new field does not compile until
//! it is classified here.
//!
//! A field bound to `_` stays inside the deployment, or reaches the host and is therefore a matter
//! of the privileged right.

use super::ReachItem;
use super::neighbours::Neighbours;
use crate::State;
use jaco_model::entity::{Object, ObjectKey, Scope};
use jaco_model::name;
use jaco_model::spec::{
    Challenge, ContainerSpec, DeploymentSpec, DnsProvider, FileMount, FileSource, Mount, MountKind,
    NetworkAttachment, NetworkMode, NetworkSpec, ObjectRef, PortSpec, Protocol, RouteSpec,
    RouteTarget, RunOptions, ServiceSpec, VolumeSpec, bound_device,
};
use std::collections::BTreeSet;

pub(super) fn reach(state: &State, spec: &DeploymentSpec) -> BTreeSet<ReachItem> {
    let DeploymentSpec {
        name: _,
        services,
        networks,
        volumes,
        history: _,
        routes,
        // An account orders certificates only for the deployment's domains.
        acme_email: _,
        acme_dns,
        // The values come with the documents.
        secrets: _,
        disabled,
        // Only the target of its backup is outside the deployment.
        project_data: _,
        without_local_backup: _,
    } = spec;
    let neighbours = Neighbours::of(state, &spec.name);
    let mut walk = Walk { state, spec, neighbours, found: BTreeSet::new() };
    services.values().for_each(|service| walk.service(service));
    // These only ever run without their names and ports.
    disabled
        .values()
        .for_each(|service| walk.container(&service.for_run(&RunOptions::default()).container));
    networks.iter().for_each(|(key, network)| walk.network(key, network));
    volumes.iter().for_each(|(key, volume)| walk.volume(key, volume));
    routes.iter().for_each(|route| walk.route(route));
    acme_dns.iter().for_each(|(key, provider)| walk.dns_provider(key, provider));
    walk.found.extend(spec.project_backup().map(|backup| ReachItem::backup_target(&backup.to)));
    walk.found
}

struct Walk<'a> {
    state: &'a State,
    spec: &'a DeploymentSpec,
    neighbours: Neighbours<'a>,
    found: BTreeSet<ReachItem>,
}

impl Walk<'_> {
    fn service(&mut self, service: &ServiceSpec) {
        let ServiceSpec {
            name,
            mode: _,
            // Each of its bound paths is also a mount.
            placement: _,
            container,
            // Probes go to the container's own address.
            probe: _,
            start_limit: _,
            is_start_limit_fixed: _,
            drain_timeout: _,
            update: _,
            rollback: _,
            restart: _,
            depends_on: _,
            ports,
            labels: _,
            on_node_loss: _,
            singleton: _,
            partition_grace: _,
            rebalance: _,
            job: _,
            // A scheduled command runs with the settings of `container`.
            schedules: _,
            // So do the commands of a backup.
            capture: _,
            backup,
            // Its copies stay in the cluster, on a node that the placement allows.
            standby: _,
            // Each new digest is checked as that of an apply is.
            follow_image: _,
        } = service;
        self.found.extend(backup.iter().map(|backup| ReachItem::backup_target(&backup.to)));
        let replicas = format!("{}-{name}", self.spec.name);
        if self.neighbours.has_prefix_of(&replicas) {
            self.found.insert(ReachItem::new("replica name", replicas));
        }
        for scope in self.spec.scopes_of(service) {
            self.dns_name(&scope, name.as_str());
        }
        self.container(container);
        ports.iter().for_each(|port| self.port(port));
    }

    fn container(&mut self, container: &ContainerSpec) {
        #[rustfmt::skip]
        let ContainerSpec {
            mounts, network_mode, networks, files,
            // The revision's pins are checked instead.
            image: _, pull_policy: _, platform: _,
            command: _, entrypoint: _, environment: _, labels: _, user: _, working_dir: _,
            hostname: _, domainname: _, init: _, stdin_open: _, tty: _, read_only: _,
            extra_hosts: _, dns: _, dns_opt: _, dns_search: _, mac_address: _, healthcheck: _,
            stop_signal: _, stop_grace_period: _, post_start: _, pre_stop: _, expands_mounts: _,
            annotations: _, group_add: _, resources: _, security: _, logging: _, runtime: _,
            storage_opt: _,
        } = container;
        match network_mode {
            // The compiler accepts only a service of this deployment, as for `volumes_from`.
            NetworkMode::Service(_) | NetworkMode::None | NetworkMode::Host => {}
            NetworkMode::Networks => {
                networks.iter().for_each(|attachment| self.attachment(attachment))
            }
        }
        mounts.iter().for_each(|mount| self.mount(mount));
        files.iter().for_each(|file| self.file(file));
    }

    fn attachment(&mut self, attachment: &NetworkAttachment) {
        let NetworkAttachment {
            network,
            aliases,
            priority: _,
            gw_priority: _,
            interface_name: _,
            mac_address: _,
        } = attachment;
        let scope = self.spec.scope_of(network);
        aliases.iter().for_each(|alias| self.dns_name(&scope, alias));
    }

    /// Adds a name that would answer for another deployment's service, or for a public host.
    fn dns_name(&mut self, scope: &Scope, name: &str) {
        let is_shared = scope.deployment != self.spec.name
            || self
                .spec
                .networks
                .get(scope.key())
                .is_some_and(|network| !network.shared.is_nobody());
        if is_shared && (name.contains('.') || self.neighbours.resolve(scope, name)) {
            self.found.insert(ReachItem::new("DNS name", format!("{name} in {scope}")));
        }
    }

    fn mount(&mut self, Mount { kind, target: _, read_only }: &Mount) {
        match kind {
            MountKind::Bind {
                source,
                create_host_path: _,
                propagation: _,
                recursive: _,
                selinux: _,
                observed: _,
            } => self.host_path(source, *read_only),
            // It is not pinned: the engine mounts whichever image has the name.
            MountKind::Image { image, subpath: _ } => {
                self.found.insert(ReachItem::new("image mount", image));
            }
            MountKind::Volume { volume: _, no_copy: _, subpath: _ }
            | MountKind::Tmpfs { size: _, mode: _, options: _ }
            | MountKind::Anonymous => {}
        }
    }

    fn host_path(&mut self, path: &str, read_only: bool) {
        // Many deployments read the host's time zone and certificates.
        let path = name::normalise_path(path);
        let is_system_file =
            read_only && ["/etc/", "/usr/"].iter().any(|prefix| path.starts_with(prefix));
        if !is_system_file && self.neighbours.use_path(&path) {
            self.found.insert(ReachItem::new("host path", path));
        }
    }

    fn file(&mut self, FileMount { source, content, target: _, read_only: _ }: &FileMount) {
        let object = match source {
            FileSource::Project(_) => return,
            FileSource::Object(object) => object,
        };
        let ObjectRef { kind, name, external, uid: _, gid: _, mode: _ } = object;
        // The content tells whose object this is. The name does not, because the token can create
        // an object that shadows the cluster's.
        let is_version_of = |deployment| {
            let found =
                self.state.objects.get(&ObjectKey { kind: *kind, name: name.clone(), deployment });
            found.is_some_and(|object| object.version_of(content) != Object::UNKNOWN_VERSION)
        };
        if *external && !is_version_of(Some(self.spec.name.clone())) {
            let unknown_version = (!is_version_of(None)).then_some(content);
            self.found.insert(ReachItem::new(kind.as_str(), name).with(&unknown_version));
        }
    }

    fn port(&mut self, port: &PortSpec) {
        let PortSpec {
            name: _,
            target: _,
            published,
            protocol,
            host_ip,
            mode,
            app_protocol: _,
            options: _,
        } = port;
        let Some(number) = published else { return };
        let address = host_ip.filter(|address| !address.is_unspecified());
        let address = address.map(|address| format!("{address}:")).unwrap_or_default();
        let protocol = match protocol {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
        };
        let name = format!("{address}{number}/{protocol}");
        self.found.insert(ReachItem::new("published port", name).with(mode));
    }

    fn network(&mut self, key: &str, network: &NetworkSpec) {
        // Sharing only permits. The deployment that joins adds to its own reach.
        let NetworkSpec { internal: _, external, labels: _, block_prefix: _, shared: _ } = network;
        let is_ambiguous = self.neighbours.has_prefix_of(&format!("{}_{key}", self.spec.name));
        if external.is_some() || is_ambiguous {
            self.found.insert(ReachItem::new("network", self.spec.scope_of(key)));
        }
    }

    fn volume(&mut self, key: &str, volume: &VolumeSpec) {
        let VolumeSpec {
            name,
            external,
            driver,
            driver_opts,
            labels: _,
            per_replica,
            shared: _,
            shared_by_project: _,
            recreate_after: _,
            adopted_from,
            adopted_slots,
        } = volume;
        let option = |key| driver_opts.get(key).map(String::as_str);
        let is_own = *name == name::volume_name(&self.spec.name, key)
            && !external
            && adopted_from.is_empty()
            && adopted_slots.is_empty()
            && !self.neighbours.may_own_volume(name, *per_replica);
        if !is_own {
            self.found.insert(ReachItem::new("volume", name).with(&(external, per_replica)));
        }
        if driver == "local"
            && let Some(path) = bound_device(option("o"), option("device"))
        {
            self.host_path(path, false);
        }
    }

    fn route(&mut self, route: &RouteSpec) {
        let RouteSpec { domain, path, target, tls: _, challenge, shared_with, options } = route;
        // The upstream is a service of this deployment.
        if let Some(RouteTarget { service: _, port: _, protocol: _, verify: _ }) = target {}
        self.found.insert(ReachItem::new("domain", domain));
        // The longest path wins, so a new one takes requests from the other deployment.
        if self.neighbours.route(domain) {
            let item = ReachItem::new("route", format!("{domain}{path}"));
            let item = item.with(&options.matches_characters);
            self.found.insert(if options.matches_exactly { item.with(&"exact") } else { item });
        }
        if let Some(auth) = &options.forward_auth
            && let Some(owner) = auth.deployment.as_ref().filter(|owner| **owner != self.spec.name)
        {
            let item = ReachItem::auth_service(owner, &auth.service);
            // The copied headers may hold the users' tokens.
            self.found.insert(item.with(&(auth.port, &auth.path, &auth.copy_headers)));
        }
        // It decides who owns the domain, and so whose certificate is served.
        for guest in shared_with {
            self.found.insert(ReachItem::new("domain", format!("{domain} shared with {guest}")));
        }
        match challenge {
            Challenge::Dns(name) if !self.spec.acme_dns.contains_key(name) => {
                self.found.insert(ReachItem::new("DNS provider", name));
            }
            Challenge::Dns(_) | Challenge::Http => {}
        }
    }

    /// Adds a provider of the deployment, to whose addresses the daemon sends requests.
    fn dns_provider(&mut self, name: &str, provider: &DnsProvider) {
        let DnsProvider { method, propagation: _, resolvers, follow_cname } = provider;
        let item = ReachItem::new("DNS provider", name);
        self.found.insert(item.with(&(method, resolvers, follow_cname)));
    }
}
