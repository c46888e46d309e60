//! Golden requests: `UPDATE_GOLDEN=1` rewrites `testdata/create/*.json`.

use super::*;
use bollard::models::HostConfig;
use jaco_fixtures as fixtures;
use jaco_model::spec::ContainerSpec;
use jaco_model::spec::{
    BlkioDevice, BlkioLimits, DeviceMapping, DeviceRequest, Isolation, Logging, Mount, MountKind,
    NetworkMode, PortMode, PortSpec, Protocol, Resources, Security, ServiceSpec, Ulimit,
};
use jaco_runtime_core::{Endpoint, PlannedMount};
use std::sync::Arc;

#[test]
fn restrictions_keep_the_limits_and_grant_no_privilege() {
    let security = Security {
        privileged: true,
        cap_add: texts(&["ALL", "SETUID", "SYS_ADMIN", "IPC_LOCK"]),
        cap_drop: texts(&["ALL"]),
        security_opt: texts(&["seccomp=unconfined", "no-new-privileges:true"]),
        ..Security::default()
    };
    let resources = Resources {
        memory: Some(1),
        nano_cpus: Some(2),
        pids: Some(3),
        shm_size: Some(4),
        oom_kill_disable: Some(true),
        ..Resources::default()
    };
    let spec = ContainerSpec { security, resources, ..ContainerSpec::default() };
    let base = HostConfig { network_mode: Some("none".to_owned()), ..HostConfig::default() };
    let expected = HostConfig {
        memory: Some(1),
        nano_cpus: Some(2),
        pids_limit: Some(3),
        shm_size: Some(4),
        cap_add: Some(texts(&["SETUID"])),
        cap_drop: Some(texts(&["ALL"])),
        security_opt: Some(texts(&["no-new-privileges:true"])),
        ..base.clone()
    };
    assert_eq!(with_restrictions(base, &spec), expected);
}

#[test]
fn net_raw_is_dropped_unless_requested() {
    let cap_drop_for = |add: &[&str], drop: &[&str], privileged| {
        let security = Security {
            cap_add: texts(add),
            cap_drop: texts(drop),
            privileged,
            ..Security::default()
        };
        let spec = ContainerSpec { security, ..ContainerSpec::default() };
        let request = create_request(&plan(spec), ApiVersion::OLDEST, &ImageDefaults::default());
        request.unwrap().body.host_config.unwrap().cap_drop.unwrap_or_default()
    };
    assert_eq!(cap_drop_for(&[], &[], false), ["NET_RAW"]);
    assert_eq!(cap_drop_for(&["NET_ADMIN"], &["CHOWN"], false), ["CHOWN", "NET_RAW"]);
    assert_eq!(cap_drop_for(&[], &["cap_net_raw"], false), ["cap_net_raw"]);
    assert_eq!(cap_drop_for(&[], &["ALL"], false), ["ALL"]);
    for add in ["NET_RAW", "CAP_NET_RAW", "net_raw", "ALL"] {
        assert!(cap_drop_for(&[add], &[], false).is_empty(), "{add}");
    }
    assert!(cap_drop_for(&[], &[], true).is_empty());
}

#[test]
fn the_daemons_files_are_relabelled_on_an_selinux_engine() {
    let host = |relabels| {
        let plan = plan(ContainerSpec::default());
        let mut request =
            create_request(&plan, ApiVersion::OLDEST, &ImageDefaults::default()).unwrap();
        request.bind("/run/jaco/s".to_owned(), "/run/secrets/s", true, relabels);
        request.bind("/var/lib/jaco/r".to_owned(), "/etc/resolv.conf", false, relabels);
        let host = request.body.host_config.unwrap();
        (host.binds.unwrap_or_default(), host.mounts.unwrap_or_default().len())
    };
    let binds = ["/run/jaco/s:/run/secrets/s:ro,z", "/var/lib/jaco/r:/etc/resolv.conf:rw,z"];
    assert_eq!(host(true), (texts(&binds), 0));
    assert_eq!(host(false), (Vec::new(), 2));
}

#[test]
fn requests_match_their_goldens() {
    for minor in [41, 44, 49] {
        check(&format!("full-v1.{minor}"), &full(minor), minor);
        check(&format!("minimal-v1.{minor}"), &plan(ContainerSpec::default()), minor);
    }
    check("shared-v1.41", &shared(), 41);
    check("host-v1.41", &host(), 41);
}

#[test]
fn required_fields_are_rejected_on_old_engines() {
    let subpath = MountKind::Volume {
        volume: "data".to_owned(),
        no_copy: false,
        subpath: Some("a".to_owned()),
    };
    let image = MountKind::Image { image: "files:1".to_owned(), subpath: None };
    for (kind, minor, field) in
        [(subpath, 44, "volumes.volume.subpath"), (image, 47, "volumes of type image")]
    {
        let mut plan = plan(ContainerSpec::default());
        plan.mounts = vec![mount(kind)];
        let api = ApiVersion::v1(minor);
        let needed = ApiVersion::v1(minor + 1);
        let rejected = create_request(&plan, api, &ImageDefaults::default()).unwrap_err();
        assert_eq!(rejected, Unsupported::Api { field, needed, api });
        assert!(create_request(&plan, needed, &ImageDefaults::default()).is_ok());
    }
}

#[test]
fn command_and_entrypoint_follow_compose() {
    let list = |items: &[&str]| items.iter().map(|item| (*item).to_owned()).collect::<Vec<_>>();
    let image = &ImageDefaults::default();
    for (entrypoint, command, wanted_entrypoint, wanted_command) in [
        (None, None, None, None),
        (None, Some(list(&["a"])), None, Some(list(&["a"]))),
        (Some(list(&["e"])), None, Some(list(&["e"])), None),
        // With these the engine runs the image's command, without and with its entrypoint.
        (Some(list(&[])), None, Some(list(&[])), None),
        (None, Some(list(&[])), None, None),
    ] {
        let spec = ContainerSpec { entrypoint, command, ..ContainerSpec::default() };
        let request = create_request(&plan(spec.clone()), ApiVersion::OLDEST, image).unwrap();
        let found = (request.body.entrypoint, request.body.cmd);
        assert_eq!(found, (wanted_entrypoint, wanted_command), "{spec:?}");
    }
}

#[test]
fn healthchecks_replace_adjust_or_disable() {
    let check = |test| Healthcheck {
        test,
        interval: Some(Millis(1_500)),
        timeout: None,
        retries: Some(2),
        start_period: None,
        start_interval: None,
    };
    let list =
        |items: &[&str]| Some(items.iter().map(|item| (*item).to_owned()).collect::<Vec<_>>());
    for (test, expected) in [
        (HealthcheckTest::Inherit, None),
        (HealthcheckTest::Disabled, list(&["NONE"])),
        (HealthcheckTest::Shell("true".to_owned()), list(&["CMD-SHELL", "true"])),
        (HealthcheckTest::Command(vec!["/ok".to_owned()]), list(&["CMD", "/ok"])),
    ] {
        let disabled = test == HealthcheckTest::Disabled;
        let spec = ContainerSpec { healthcheck: Some(check(test)), ..ContainerSpec::default() };
        let request =
            create_request(&plan(spec), ApiVersion::OLDEST, &ImageDefaults::default()).unwrap();
        let config = request.body.healthcheck.unwrap();
        assert_eq!(config.test, expected);
        assert_eq!(config.interval, if disabled { None } else { Some(1_500_000_000) });
    }
}

#[test]
fn hostnames_are_truncated_and_have_no_dots() {
    assert_eq!(hostname_of("shop-api.v2-0"), "shop-api-v2-0");
    let long = format!("{}.g3", "x".repeat(62));
    assert_eq!(hostname_of(&long), "x".repeat(62));
}

fn check(name: &str, plan: &ContainerPlan, minor: u16) {
    let api = ApiVersion::v1(minor);
    let request = create_request(plan, api, &ImageDefaults::default()).unwrap();
    let found = serde_json::json!({
        "name": request.name,
        "platform": request.platform,
        "mac_address": request.mac_address,
        "connect": request.connect,
        "warnings": request.warnings,
        "body": request.body,
    });
    fixtures::golden::check(format!("testdata/create/{name}.json"), &format!("{found:#}\n"));
}

fn plan(container: ContainerSpec) -> ContainerPlan {
    let service = ServiceSpec { container, ..fixtures::service("web", &[]) };
    let spec = fixtures::deployment("shop", &[service]);
    ContainerPlan {
        required_volumes: Vec::new(),
        required_directories: Vec::new(),
        device_volumes: Vec::new(),
        keeps_anonymous_volumes: false,
        guarded_volumes: Vec::new(),
        is_attached: false,
        uses_host_log_driver: false,
        instance: "shop-web-0.g3".parse().unwrap(),
        image: "sha256:abc".to_owned(),
        spec: Arc::new(spec),
        service: "web".into(),
        labels: [("jaco.replica_id".to_owned(), "shop-web-0".to_owned())].into(),
        mounts: Vec::new(),
        endpoints: Vec::new(),
        network_of: None,
        ipc_of: None,
        pid_of: None,
        resolv_conf: None,
        name_server: None,
        publish: Vec::new(),
    }
}

fn mount(kind: MountKind) -> PlannedMount {
    let volume = match kind {
        MountKind::Volume { .. } => Some("jaco_shop_data".to_owned()),
        _ => None,
    };
    let mount = Mount { kind, target: "/data".to_owned(), read_only: true };
    PlannedMount { mount, volume }
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
}

fn texts(items: &[&str]) -> Vec<String> {
    items.iter().map(|item| (*item).to_owned()).collect()
}

/// A container that joins another service's network, IPC and PID namespaces.
fn shared() -> ContainerPlan {
    let other = Isolation::Service("db".into());
    let mut plan = plan(ContainerSpec {
        hostname: Some("refused".to_owned()),
        dns: texts(&["192.0.2.53"]),
        network_mode: NetworkMode::Service("db".into()),
        security: Security { ipc: other.clone(), pid: other, ..Security::default() },
        ..ContainerSpec::default()
    });
    let peer = Some("aaaa".to_owned());
    plan.network_of = peer.clone();
    plan.ipc_of = peer.clone();
    plan.pid_of = peer;
    plan
}

/// A privileged container in all of the host's namespaces.
fn host() -> ContainerPlan {
    plan(ContainerSpec {
        network_mode: NetworkMode::Host,
        security: Security {
            privileged: true,
            ipc: Isolation::Host,
            pid: Isolation::Host,
            uts_host: true,
            userns_host: true,
            cgroup_host: true,
            ..Security::default()
        },
        ..ContainerSpec::default()
    })
}

/// A container with every field that this API version accepts.
fn full(minor: u16) -> ContainerPlan {
    let mut plan = plan(ContainerSpec {
        image: "web:1".to_owned(),
        platform: Some("linux/amd64".to_owned()),
        command: Some(texts(&["serve", "--all"])),
        entrypoint: Some(texts(&["/bin/web"])),
        environment: map(&[("A", "1"), ("B", "x=y")]),
        annotations: map(&[("org.example", "yes")]),
        user: Some("1000:1000".to_owned()),
        group_add: texts(&["audio"]),
        working_dir: Some("/srv".to_owned()),
        hostname: Some("web".to_owned()),
        domainname: Some("example.test".to_owned()),
        init: Some(true),
        stdin_open: true,
        tty: true,
        read_only: true,
        extra_hosts: texts(&["gateway:host-gateway"]),
        dns: texts(&["192.0.2.53"]),
        dns_opt: texts(&["ndots:1"]),
        dns_search: texts(&["example.test"]),
        mac_address: Some("02:42:ac:11:00:02".to_owned()),
        healthcheck: Some(Healthcheck {
            test: HealthcheckTest::Shell("true".to_owned()),
            interval: Some(Millis::secs(1)),
            timeout: Some(Millis(500)),
            retries: Some(3),
            start_period: Some(Millis::secs(2)),
            start_interval: Some(Millis(100)),
        }),
        stop_signal: Some("SIGINT".to_owned()),
        stop_grace_period: Millis(1_500),
        resources: resources(),
        security: Security {
            cap_add: texts(&["NET_BIND_SERVICE"]),
            cap_drop: texts(&["ALL"]),
            security_opt: texts(&["no-new-privileges"]),
            sysctls: map(&[("net.core.somaxconn", "1024")]),
            ipc: Isolation::Shareable,
            cgroup_parent: Some("/jaco".to_owned()),
            ..Security::default()
        },
        logging: Logging { driver: "local".to_owned(), options: map(&[("max-size", "1m")]) },
        runtime: Some("runc".to_owned()),
        storage_opt: map(&[("size", "1G")]),
        ..ContainerSpec::default()
    });
    plan.mounts = mounts(minor);
    plan.endpoints = vec![
        endpoint("jaco_shop_front", None),
        endpoint("jaco_shop_back", Some("02:42:ac:11:00:03".to_owned())),
    ];
    let port = |target, published, protocol, host_ip| PortSpec {
        protocol,
        host_ip,
        mode: PortMode::Host,
        ..fixtures::port(target, published)
    };
    plan.publish = vec![
        port(80, Some(8080), Protocol::Tcp, None),
        port(80, Some(8081), Protocol::Tcp, Some([127, 0, 0, 1].into())),
        port(53, None, Protocol::Udp, None),
    ];
    plan
}

fn endpoint(network: &str, mac_address: Option<String>) -> Endpoint {
    Endpoint {
        network: network.to_owned(),
        address: if mac_address.is_some() { Some([10, 80, 32, 2].into()) } else { None },
        aliases: texts(&["web", "www"]),
        gw_priority: i64::from(mac_address.is_some()),
        interface_name: if mac_address.is_some() { Some("back0".to_owned()) } else { None },
        mac_address,
    }
}

fn mounts(minor: u16) -> Vec<PlannedMount> {
    let bind = |create_host_path, propagation: Option<&str>, recursive: Option<&str>, selinux| {
        MountKind::Bind {
            source: "/srv/data".to_owned(),
            create_host_path,
            propagation: propagation.map(str::to_owned),
            recursive: recursive.map(str::to_owned),
            selinux,
            observed: None,
        }
    };
    let mut kinds = vec![
        MountKind::Volume {
            volume: "data".to_owned(),
            no_copy: true,
            subpath: if minor >= 45 { Some("a/b".to_owned()) } else { None },
        },
        MountKind::Anonymous,
        bind(false, Some("rslave"), Some("disabled"), None),
        bind(false, None, Some("readonly"), None),
        bind(true, None, None, None),
        bind(true, Some("shared"), Some("writable"), Some("Z".to_owned())),
        MountKind::Tmpfs { size: Some(1024), mode: Some(0o1777), options: Vec::new() },
    ];
    if minor >= 48 {
        kinds.push(MountKind::Image {
            image: "files:1".to_owned(),
            subpath: Some("etc".to_owned()),
        });
    }
    kinds.into_iter().map(mount).collect()
}

fn resources() -> Resources {
    let device = |value| vec![BlkioDevice { path: "/dev/vda".to_owned(), value }];
    Resources {
        nano_cpus: Some(1_500_000_000),
        memory: Some(64 << 20),
        memory_swap: Some(-1),
        pids: Some(100),
        reserved_memory: 32 << 20,
        device_requests: vec![DeviceRequest {
            driver: Some("nvidia".to_owned()),
            count: Some(-1),
            device_ids: Vec::new(),
            capabilities: texts(&["gpu", "utility"]),
            options: map(&[("k", "v")]),
        }],
        cpu_period: Some(100_000),
        cpu_quota: Some(50_000),
        cpu_rt_period: Some(1_000_000),
        cpu_rt_runtime: Some(950_000),
        cpu_shares: Some(512),
        cpuset: Some("0-1".to_owned()),
        shm_size: Some(1 << 20),
        ulimits: vec![Ulimit { name: "nofile".to_owned(), soft: 1024, hard: 2048 }],
        oom_score_adj: Some(100),
        oom_kill_disable: Some(false),
        blkio: Some(BlkioLimits {
            weight: Some(300),
            weight_device: device(400),
            device_read_bps: device(1),
            device_write_bps: device(2),
            device_read_iops: device(3),
            device_write_iops: device(4),
        }),
        devices: vec![DeviceMapping {
            source: "/dev/fuse".to_owned(),
            target: "/dev/fuse".to_owned(),
            permissions: "rwm".to_owned(),
        }],
        device_cgroup_rules: texts(&["c 1:3 mr"]),
        ..Resources::default()
    }
}
