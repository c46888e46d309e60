//! A deployment whose services restart only on failure: a server, a worker and a one-shot.

use super::spec::apply;
use jaco_model::command::Command;
use jaco_model::spec::{
    Healthcheck, HealthcheckTest, PortMode, PortOptions, PortSpec, Protocol, RestartCondition,
    ServiceSpec,
};
use jaco_model::{DeploymentName, ReplicaId, ServiceName};

/// The only replica whose process ends by itself with 0.
pub(crate) const ONE_SHOT: &str = "batch-seed-0";

pub(crate) fn batch() -> Command {
    let mut deployment = apply(&DeploymentName::from("batch"), 0, 0, 1, None);
    let web = ServiceName::from("web");
    let mut template = deployment.spec.services.remove(&web).expect("it has this service");
    let image = deployment.images.remove(&web).expect("it has this image");
    template.restart.condition = RestartCondition::OnFailure;
    let named = |name| ServiceSpec { name: ServiceName::from(name), ..template.clone() };
    for service in [server(named("server")), named("worker"), named("seed")] {
        deployment.images.insert(service.name.clone(), image.clone());
        deployment.spec.services.insert(service.name.clone(), service);
    }
    Command::Apply(Box::new(deployment))
}

/// Returns true if the replica's process opens a port.
pub(crate) fn listens(replica: &ReplicaId) -> bool {
    ![ONE_SHOT, "batch-worker-0"].contains(&replica.as_str())
}

/// Adds a port and a health check.
fn server(mut service: ServiceSpec) -> ServiceSpec {
    service.ports.push(PortSpec {
        name: None,
        target: 80,
        published: None,
        protocol: Protocol::Tcp,
        host_ip: None,
        mode: PortMode::Ingress,
        app_protocol: None,
        options: PortOptions::default(),
    });
    service.container.healthcheck = Some(Healthcheck {
        test: HealthcheckTest::Shell("true".to_owned()),
        interval: None,
        timeout: None,
        retries: None,
        start_period: None,
        start_interval: None,
    });
    service
}
