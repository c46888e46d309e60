//! Small deployments for clients to apply.

use crate::acme_ca::DOMAINS;
use jaco_model::command::{ApplyDeployment, Command};
use jaco_model::entity::{Documents, ImagePin, Origin};
use jaco_model::spec::{
    Challenge, ContainerSpec, DeploymentSpec, FailureAction, Mount, MountKind, NetworkAttachment,
    NetworkSpec, NodeLossAction, NodeLossPolicy, Placement, Redirect, RestartCondition,
    RestartPolicy, RouteOptions, RouteSpec, RouteTarget, ServiceMode, ServiceSpec, TlsMode,
    UpdateOrder, UpdatePolicy, UpstreamProtocol, VolumeSpec,
};
use jaco_model::{DeploymentName, Millis, Revision, ServiceName};
use std::collections::{BTreeMap, BTreeSet};

/// Builds a revision with one service, `web`. `image` is its tag; `value` goes into the documents.
pub(crate) fn apply(
    name: &DeploymentName,
    value: u64,
    image: u64,
    replicas: u64,
    expected_revision: Option<Revision>,
) -> ApplyDeployment {
    let service = service(image, u32::try_from(replicas).unwrap_or(0));
    let pin = ImagePin::registry(
        service.container.image.clone(),
        format!("sha256:{}", service.container.image),
    );
    ApplyDeployment {
        images: [(service.name.clone(), pin)].into(),
        spec: DeploymentSpec {
            name: name.clone(),
            services: [(service.name.clone(), service)].into(),
            networks: [("_default".to_owned(), NetworkSpec::default())].into(),
            volumes: BTreeMap::new(),
            history: Some(3),
            routes: Vec::new().into(),
            acme_email: None,
            disabled: Default::default(),
            project_data: None,
            without_local_backup: Default::default(),
            acme_dns: BTreeMap::new(),
            secrets: BTreeMap::new(),
        },
        documents: Documents { compose: format!("v{value}"), jaco: String::new() },
        discard_writes: false,
        restores: Vec::new(),
        followed: None,
        upgrade: None,
        no_backup: false,
        recovers: None,
        expected_revision,
        origin: Origin::default(),
        privileged: BTreeMap::new(),
    }
}

/// Adds a route to `web`, so that the ingress has the service's endpoints in its table.
pub(crate) fn with_route(mut request: ApplyDeployment) -> Command {
    let service = ServiceName::from("web");
    let protocol = UpstreamProtocol::Http;
    request.spec.routes.push(RouteSpec {
        domain: format!("{}.test", request.spec.name),
        path: String::new(),
        target: Some(RouteTarget { service, port: 80, protocol, verify: false }),
        tls: TlsMode::Off,
        challenge: Challenge::Http,
        shared_with: BTreeSet::new(),
        options: RouteOptions::default(),
    });
    Command::Apply(Box::new(request))
}

/// A trivial write that tests whether writing works.
pub(crate) fn touch() -> Command {
    let name = DeploymentName::from("touch");
    Command::Apply(Box::new(apply(&name, 0, 0, 0, None)))
}

/// A deployment that has only routes, each of which needs a certificate.
pub(crate) fn routes() -> Command {
    let redirect =
        Redirect { to: "/".to_owned(), status: 308, keep_path: false, keep_query: false };
    let route = |domain: &str| RouteSpec {
        domain: domain.to_owned(),
        path: String::new(),
        target: None,
        tls: TlsMode::Auto,
        challenge: Challenge::Http,
        shared_with: BTreeSet::new(),
        options: RouteOptions { redirect: Some(redirect.clone()), ..RouteOptions::default() },
    };
    let mut deployment = apply(&DeploymentName::from("door"), 0, 0, 0, None);
    deployment.images.clear();
    deployment.spec.services.clear();
    deployment.spec.networks.clear();
    deployment.spec.routes = DOMAINS.map(route).into();
    Command::Apply(Box::new(deployment))
}

/// A deployment with a singleton, and a database with a local volume.
pub(crate) fn stateful() -> Command {
    let mut deployment = apply(&DeploymentName::from("stateful"), 0, 0, 1, None);
    let update = UpdatePolicy { order: UpdateOrder::StopFirst, max_unavailable: 1, ..policy() };
    let named = |name| ServiceSpec {
        name: ServiceName::from(name),
        update: update.clone(),
        ..service(0, 1)
    };
    let singleton = ServiceSpec { singleton: true, ..named("singleton") };
    let mut db = named("db");
    db.on_node_loss.action = NodeLossAction::Wait;
    let kind = MountKind::Volume { volume: "data".to_owned(), no_copy: false, subpath: None };
    db.container.mounts.push(Mount { kind, target: "/data".to_owned(), read_only: false });
    let (name, driver) = ("jaco_stateful_data".to_owned(), "local".to_owned());
    deployment
        .spec
        .volumes
        .insert("data".to_owned(), VolumeSpec { name, driver, ..VolumeSpec::default() });
    deployment.spec.services =
        [singleton, db].map(|service| (service.name.clone(), service)).into();
    deployment.images = deployment
        .spec
        .services
        .keys()
        .cloned()
        .zip(deployment.images.values().cycle().cloned())
        .collect();
    Command::Apply(Box::new(deployment))
}

/// The value in the documents of a revision.
pub(crate) fn value_of(documents: &Documents) -> u64 {
    documents.compose.strip_prefix('v').and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

pub(crate) fn service(image: u64, replicas: u32) -> ServiceSpec {
    ServiceSpec {
        name: ServiceName::from("web"),
        mode: ServiceMode::Replicated { replicas },
        placement: Placement::default(),
        container: ContainerSpec {
            image: format!("web:{image}"),
            stop_grace_period: Millis::secs(2),
            networks: vec![NetworkAttachment {
                network: "_default".to_owned(),
                ..NetworkAttachment::default()
            }],
            ..ContainerSpec::default()
        },
        probe: None,
        start_limit: Millis::secs(20),
        is_start_limit_fixed: false,
        drain_timeout: Millis::secs(1),
        update: policy(),
        rollback: policy(),
        restart: RestartPolicy {
            condition: RestartCondition::Any,
            delay: Millis(500),
            max_attempts: None,
            window: Millis::secs(5),
        },
        depends_on: Vec::new(),
        ports: Vec::new(),
        labels: BTreeMap::new(),
        on_node_loss: NodeLossPolicy { action: NodeLossAction::Reschedule, grace: None },
        singleton: false,
        partition_grace: None,
        rebalance: true,
        job: None,
        schedules: Vec::new(),
        capture: None,
        backup: None,
        standby: None,
        follow_image: None,
    }
}

/// Failed rollouts pause, because an automatic rollback would add a revision that no client wrote.
fn policy() -> UpdatePolicy {
    UpdatePolicy {
        parallelism: 2,
        delay: Millis(0),
        order: UpdateOrder::StartFirst,
        order_explicit: false,
        monitor: Millis::secs(1),
        failure_action: FailureAction::Pause,
        max_failure_ppm: 0,
        max_unavailable: 0,
    }
}
