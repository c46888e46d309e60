//! Decides for each field of a service whether its value is private.
//!
//! The patterns name every field, so that a new one does not compile without a decision.

use super::collector::Collector;
use jaco_model::spec::{
    ContainerSpec, DeploymentSpec, HealthcheckTest, Hook, HttpProbe, Logging, Mount, MountKind,
    NetworkAttachment, ProbeCheck, Resources, Security, ServiceSpec, VolumeSpec,
};

pub(super) fn collect(service: &ServiceSpec, deployment: &DeploymentSpec) -> Collector {
    let ServiceSpec {
        name,
        container,
        probe,
        labels,
        // Their commands are hidden where they run.
        schedules: _,
        capture: _,
        backup: _,
        // Neither the engine nor a program gets a text of these.
        mode: _,
        placement: _,
        start_limit: _,
        is_start_limit_fixed: _,
        drain_timeout: _,
        update: _,
        rollback: _,
        restart: _,
        depends_on: _,
        ports: _,
        on_node_loss: _,
        singleton: _,
        partition_grace: _,
        rebalance: _,
        job: _,
        standby: _,
        follow_image: _,
    } = service;
    let mut values = Collector::default();
    values.show(deployment.name.as_str());
    for name in deployment.services.keys().chain([name]) {
        values.show(name.as_str());
    }
    // A probe sends one of these as its host, and a program that rejects it quotes it.
    for route in &deployment.routes {
        values.show(&route.domain);
    }
    values.add_map(labels);
    add_container(&mut values, container);
    if let Some(probes) = probe {
        for probe in probes.readiness.iter().chain(&probes.liveness) {
            add_probe(&mut values, &probe.check);
        }
    }
    for volume in deployment.volumes.values() {
        add_volume(&mut values, volume);
    }
    for network in deployment.networks.values() {
        values.add_map(&network.labels);
    }
    values
}

fn add_container(values: &mut Collector, container: &ContainerSpec) {
    let ContainerSpec {
        image,
        command,
        entrypoint,
        environment,
        labels,
        annotations,
        user,
        group_add,
        working_dir,
        hostname,
        domainname,
        mounts,
        networks,
        extra_hosts,
        dns,
        dns_opt,
        dns_search,
        mac_address,
        healthcheck,
        post_start,
        pre_stop,
        resources,
        security,
        logging: Logging { driver: _, options },
        storage_opt,
        files,
        // Numbers, switches and fixed words.
        pull_policy: _,
        platform: _,
        init: _,
        stdin_open: _,
        tty: _,
        read_only: _,
        network_mode: _,
        stop_signal: _,
        stop_grace_period: _,
        runtime: _,
        expands_mounts: _,
    } = container;
    values.show(image);
    files.iter().for_each(|file| values.show(&file.target));
    values.add_command(&Vec::from_iter(entrypoint.iter().chain(command).flatten().cloned()));
    for map in [environment, labels, annotations, options, storage_opt] {
        values.add_map(map);
    }
    let texts = [working_dir, hostname, domainname, mac_address].into_iter().flatten();
    for value in texts.chain(group_add).chain(dns).chain(dns_search) {
        values.add_value(value);
    }
    for value in user.iter().chain(extra_hosts).chain(dns_opt) {
        values.add_with_colons(value);
    }
    match healthcheck.as_ref().map(|check| &check.test) {
        Some(HealthcheckTest::Command(command)) => values.add_command(command),
        Some(HealthcheckTest::Shell(line)) => values.add_line(line),
        Some(HealthcheckTest::Inherit | HealthcheckTest::Disabled) | None => {}
    }
    post_start.iter().chain(pre_stop).for_each(|hook| add_hook(values, hook));
    mounts.iter().for_each(|mount| add_mount(values, mount));
    networks.iter().for_each(|network| add_network(values, network));
    add_resources(values, resources);
    add_security(values, security);
}

fn add_hook(values: &mut Collector, hook: &Hook) {
    let Hook { command, user, working_dir, environment, privileged: _ } = hook;
    values.add_command(command);
    values.add_map(environment);
    for value in user.iter().chain(working_dir) {
        values.add_with_colons(value);
    }
}

fn add_mount(values: &mut Collector, mount: &Mount) {
    let Mount { kind, target, read_only: _ } = mount;
    values.show(target);
    match kind {
        MountKind::Bind {
            source,
            create_host_path: _,
            propagation: _,
            recursive: _,
            selinux: _,
            observed: _,
        } => values.show(source),
        MountKind::Volume { volume: name, subpath, no_copy: _ }
        | MountKind::Image { image: name, subpath } => {
            subpath.iter().chain([name]).for_each(|path| values.show(path));
        }
        MountKind::Tmpfs { options, size: _, mode: _ } => {
            options.iter().for_each(|option| values.add_words(option));
        }
        MountKind::Anonymous => {}
    }
}

fn add_network(values: &mut Collector, attachment: &NetworkAttachment) {
    let NetworkAttachment {
        network,
        aliases,
        interface_name,
        mac_address,
        priority: _,
        gw_priority: _,
    } = attachment;
    aliases.iter().chain([network]).for_each(|name| values.show(name));
    interface_name.iter().chain(mac_address).for_each(|value| values.add_value(value));
}

fn add_resources(values: &mut Collector, resources: &Resources) {
    let Resources {
        device_requests,
        device_cgroup_rules,
        // Paths of devices, which stay like those of mounts.
        devices: _,
        blkio: _,
        // Numbers, switches and fixed words.
        nano_cpus: _,
        memory: _,
        memory_swap: _,
        pids: _,
        reserved_cpu_milli: _,
        reserved_memory: _,
        reserved_generic: _,
        cpu_period: _,
        cpu_quota: _,
        cpu_rt_period: _,
        cpu_rt_runtime: _,
        cpu_shares: _,
        cpuset: _,
        shm_size: _,
        ulimits: _,
        oom_score_adj: _,
        oom_kill_disable: _,
    } = resources;
    device_requests.iter().for_each(|request| values.add_map(&request.options));
    device_cgroup_rules.iter().for_each(|rule| values.add_value(rule));
}

fn add_security(values: &mut Collector, security: &Security) {
    let Security {
        security_opt,
        sysctls,
        cgroup_parent,
        // Switches and fixed words.
        privileged: _,
        cap_add: _,
        cap_drop: _,
        ipc: _,
        pid: _,
        uts_host: _,
        userns_host: _,
        cgroup_host: _,
    } = security;
    values.add_map(sysctls);
    for option in security_opt {
        // The name of the option says which one is wrong.
        let value = option.split_once(['=', ':']).map_or(option.as_str(), |(_, value)| value);
        values.add_with_colons(value);
    }
    if let Some(parent) = cgroup_parent {
        values.add_value(parent);
    }
}

fn add_probe(values: &mut Collector, check: &ProbeCheck) {
    match check {
        ProbeCheck::Exec { command } => values.add_command(command),
        ProbeCheck::Http(http) => {
            let HttpProbe { path, host, headers, port: _, https: _, status_min: _, status_max: _ } =
                http;
            let (path, query) = path.split_once('?').unwrap_or((path.as_str(), ""));
            path.split('/').for_each(|segment| values.add_words(segment));
            values.add_value(query);
            values.add_value(host);
            values.add_map(headers);
        }
        ProbeCheck::Grpc { service, port: _ } => values.add_value(service),
        ProbeCheck::Tcp { port: _ } => {}
    }
}

fn add_volume(values: &mut Collector, volume: &VolumeSpec) {
    let VolumeSpec {
        name,
        driver_opts,
        labels,
        // Numbers, switches, and the names of drivers and nodes.
        external: _,
        driver: _,
        per_replica: _,
        shared: _,
        shared_by_project: _,
        recreate_after: _,
        adopted_from: _,
        adopted_slots: _,
    } = volume;
    values.show(name);
    if let Some(device) = driver_opts.get("device") {
        values.show(device);
    }
    values.add_map(driver_opts);
    values.add_map(labels);
}
