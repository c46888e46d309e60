//! Builds specs from a short notation such as `web replicas=3 image=1 order=stop-first`.

use jaco_fixtures as fixtures;
use jaco_model::spec::{
    Capture, Condition, Constraint, ConstraintKey, Dependency, DeploymentSpec, Dump, FailureAction,
    FileMount, FileSource, Mount, MountKind, NetworkMode, NodeLossAction, ObjectKind, ObjectRef,
    PlacementPolicy, PortMode, PortSpec, Preference, RestartCondition, Schedule, ServiceMode,
    ServiceSpec, UpdateOrder,
};
use jaco_model::{Millis, NodeName, ServiceName};

/// Builds a deployment without services.
pub(crate) fn deployment(name: &str) -> DeploymentSpec {
    fixtures::deployment(name, &[])
}

/// Parses a service and adds it to the deployment.
pub(crate) fn add(deployment: &mut DeploymentSpec, words: &str) {
    let mut words = words.split_whitespace();
    let mut service = service(words.next().expect("a service name"));
    for word in words {
        let (key, value) = word.split_once('=').unwrap_or((word, ""));
        set(deployment, &mut service, key, value);
    }
    deployment.services.insert(service.name.clone(), service);
}

pub(crate) fn service(name: &str) -> ServiceSpec {
    let mut service = fixtures::service(name, &[]);
    service.container.image = "1".to_owned();
    service.rollback.failure_action = FailureAction::Pause;
    service
}

fn set(deployment: &mut DeploymentSpec, service: &mut ServiceSpec, key: &str, value: &str) {
    let number = || value.parse::<u64>().expect("a number");
    let small = || value.parse::<u32>().expect("a number");
    match key {
        "replicas" => service.mode = ServiceMode::Replicated { replicas: small() },
        "global" => {
            service.mode = ServiceMode::Global;
            service.placement.policy = PlacementPolicy::Global;
        }
        "image" => value.clone_into(&mut service.container.image),
        "env" => {
            let (name, value) = value.split_once(':').expect("name:value");
            service.container.environment.insert(name.to_owned(), value.to_owned());
        }
        "cpu" => service.container.resources.reserved_cpu_milli = number(),
        "memory" => service.container.resources.reserved_memory = number() << 20,
        "platform" => service.container.platform = Some(value.to_owned()),
        "joins" => service.container.network_mode = NetworkMode::Service(ServiceName::new(value)),
        "port" => service.ports.push(port(value.parse().expect("a port"), PortMode::Host)),
        "visited" => service.ports.push(port(8080, PortMode::Ingress)),
        "volume" => mount(deployment, service, value),
        "device" => mount_device(deployment, service, value),
        "bind" => bind(service, value),
        "reads" => {
            service.container.mounts.push(Mount { read_only: true, ..fixtures::bind(value) })
        }
        "read_only" => service.container.mounts.last_mut().expect("a mount").read_only = true,
        "file" => service.container.files.push(fixtures::project_file("users.txt", value)),
        "secret" => service.container.files.push(secret(value)),
        "recreate" => {
            let grace = Some(Millis::secs(number()));
            deployment.volumes.values_mut().for_each(|volume| volume.recreate_after = grace);
        }
        "after" => depend(service, value),
        "singleton" => {
            service.singleton = true;
            service.update.order = UpdateOrder::StopFirst;
        }

        "limit" => service.start_limit = Millis::secs(number()),
        "ends" => service.restart.condition = RestartCondition::None,
        "stays" => service.on_node_loss.action = NodeLossAction::Wait,
        "standby" => service.standby = Some(super::standbys::spec(value)),
        "job" => set_job(service, value),
        "backup" | "every" | "dump" | "exclude" | "live" | "anonymous" | "per_replica"
        | "external" | "target" => set_data(deployment, service, key, value),
        _ => set_placement(service, key, value),
    }
}

fn set_data(deployment: &mut DeploymentSpec, service: &mut ServiceSpec, key: &str, value: &str) {
    match key {
        "backup" => service.backup = Some(fixtures::data::backup_spec(value)),
        "dump" => {
            let dump =
                Dump { command: vec!["dump".to_owned()], name: "all".to_owned(), user: None };
            service.backup.as_mut().expect("a backup").dump = Some(dump);
        }
        "every" => service.backup.as_mut().expect("a backup").every = Some(Millis::secs(60)),
        "exclude" => service.backup.as_mut().expect("a backup").exclude.push(value.to_owned()),
        "external" => deployment.volumes.get_mut(value).expect("a volume").external = true,
        "target" => {
            value.clone_into(&mut service.container.mounts.last_mut().expect("a mount").target)
        }
        "live" => service.capture = Some(Capture::Live),
        "anonymous" => {
            let target = value.to_owned();
            service.container.mounts.push(Mount {
                kind: MountKind::Anonymous,
                target,
                read_only: false,
            });
        }
        _ => deployment.volumes.values_mut().for_each(|volume| volume.per_replica = true),
    }
}

/// `job`, or with settings `job=always,concurrent:2`.
fn set_job(service: &mut ServiceSpec, settings: &str) {
    let job = service.job.get_or_insert_default();
    service.restart.condition = RestartCondition::OnFailure;
    service.restart.max_attempts = Some(2);
    for setting in settings.split_terminator(',') {
        match setting.split_once(':').unwrap_or((setting, "")) {
            ("always", _) => job.always = true,
            ("retry", _) => job.retries_on_node_loss = true,
            ("rollback", action) => job.runs_on_rollback = Some(action == "run"),
            ("concurrent", limit) => job.max_concurrent = limit.parse().ok(),
            ("nightly", _) => {
                service.mode = ServiceMode::Replicated { replicas: 0 };
                service.schedules.push(Schedule {
                    expression: "0 3 * * *".to_owned(),
                    ..jaco_fixtures::every_minute()
                });
            }
            _ => panic!("no such job setting: {setting}"),
        }
    }
}

fn set_placement(service: &mut ServiceSpec, key: &str, value: &str) {
    let placement = &mut service.placement;
    match key {
        "pack" => placement.policy = PlacementPolicy::Pack,
        "hosts" => {
            placement.policy = PlacementPolicy::Hosts;
            placement.hosts = value.split(',').map(NodeName::from).collect();
        }
        "max_per_node" => placement.max_per_node = Some(value.parse().expect("a number")),
        "spread" => placement.preferences.push(Preference { label: value.to_owned() }),
        "label" => {
            let (label, wanted) = value.split_once(':').expect("label:value");
            placement.constraints.push(Constraint {
                ignores_case: false,
                key: ConstraintKey::Label(label.to_owned()),
                equal: true,
                value: wanted.to_owned(),
                data: [].into(),
            });
        }
        _ => set_update(service, key, value),
    }
}

fn set_update(service: &mut ServiceSpec, key: &str, value: &str) {
    let update = &mut service.update;
    match key {
        "parallelism" => update.parallelism = value.parse().expect("a number"),
        "delay" => update.delay = Millis::secs(value.parse().expect("seconds")),
        "order" => {
            update.order_explicit = true;
            let stop_first = value == "stop-first";
            update.order =
                if stop_first { UpdateOrder::StopFirst } else { UpdateOrder::StartFirst };
            update.max_unavailable = u32::from(stop_first) * update.parallelism;
        }
        "on_failure" => {
            update.failure_action = match value {
                "pause" => FailureAction::Pause,
                "continue" => FailureAction::Continue,
                _ => FailureAction::Rollback,
            };
        }
        "max_failure_ppm" => update.max_failure_ppm = value.parse().expect("a number"),
        "max_unavailable" => update.max_unavailable = value.parse().expect("a number"),
        other => panic!("no such word: {other}"),
    }
}

fn port(number: u16, mode: PortMode) -> PortSpec {
    PortSpec { mode, ..fixtures::port(number, Some(number)) }
}

fn mount(deployment: &mut DeploymentSpec, service: &mut ServiceSpec, key: &str) {
    deployment
        .volumes
        .insert(key.to_owned(), fixtures::data::volume(deployment.name.as_str(), key));
    service.container.mounts.push(fixtures::data::mount(key));
    service.update.order = UpdateOrder::StopFirst;
    service.update.max_unavailable = 1;
    service.rollback.order = UpdateOrder::StopFirst;
}

/// `device=cache:tmpfs`, or `device=logs:/data/logs` for a volume that binds a directory.
fn mount_device(deployment: &mut DeploymentSpec, service: &mut ServiceSpec, value: &str) {
    let (key, device) = value.split_once(':').expect("key:device");
    mount(deployment, service, key);
    let kind = if device == "tmpfs" { ("type", "tmpfs") } else { ("o", "bind") };
    let options = &mut deployment.volumes.get_mut(key).expect("a volume").driver_opts;
    for (option, value) in [kind, ("device", device)] {
        options.insert(option.to_owned(), value.to_owned());
    }
}

fn secret(name: &str) -> FileMount {
    let object = ObjectRef {
        kind: ObjectKind::Secret,
        name: name.to_owned(),
        external: true,
        uid: 0,
        gid: 0,
        mode: 0o400,
    };
    FileMount { source: FileSource::Object(object), ..fixtures::project_file("secret", "1") }
}

fn bind(service: &mut ServiceSpec, source: &str) {
    service.container.mounts.push(fixtures::bind(source));
    service.update.order = UpdateOrder::StopFirst;
    service.update.max_unavailable = 1;
    service.rollback.order = UpdateOrder::StopFirst;
}

fn depend(service: &mut ServiceSpec, value: &str) {
    let mut parts = value.split(':');
    let name = parts.next().expect("a service");
    let mut dependency = Dependency {
        service: ServiceName::new(name),
        condition: Condition::ServiceStarted,
        required: true,
        restart: false,
    };
    for part in parts {
        match part {
            "healthy" => dependency.condition = Condition::ServiceHealthy,
            "completed" => dependency.condition = Condition::ServiceCompletedSuccessfully,
            "optional" => dependency.required = false,
            "restart" => dependency.restart = true,
            other => panic!("no such condition: {other}"),
        }
    }
    service.depends_on.push(dependency);
}
