//! Test harness: a driver connected to the engine of a lab host, and plans for the probe image.

use jaco_fixtures as fixtures;
use jaco_kit_core::{OpId, OpIds};
use jaco_lab::{EngineRelease, Host, Lab, LabOptions, probe_binary};
use jaco_model::spec::{ContainerSpec, ServiceSpec};
use jaco_model::{ClusterId, InstanceId};
use jaco_runtime::{DriverHandle, Engine, EngineConfig};
use jaco_runtime_core::{
    ContainerFacts, ContainerPlan, Effect, EngineEvent, EngineFacts, EngineFault, Input,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

pub(crate) const CLUSTER: &str = "6b1f6a3e-0000-4000-8000-000000000001";
pub(crate) const IMAGE: &str = "jaco/probe:runtime";

/// Timeout for any input. It is generous because the machine may be busy with builds.
const LIMIT: Duration = Duration::from_mins(1);

pub(crate) struct Harness {
    pub(crate) lab: Lab,
    pub(crate) driver: DriverHandle,
    pub(crate) facts: EngineFacts,
    inputs: UnboundedReceiver<Input>,
    /// Inputs that came while another was awaited.
    early: Vec<Input>,
    ops: OpIds,
}

impl Harness {
    /// A lab of one host with the probe image, and a driver whose engine is up.
    pub(crate) async fn up(name: &str) -> Harness {
        Harness::with_engine(name, EngineRelease::usual().unwrap()).await
    }

    pub(crate) async fn with_engine(name: &str, engine: EngineRelease) -> Harness {
        let lab = Lab::up(LabOptions::new(name, 1).with_engines(&[engine])).unwrap();
        let host = &lab.hosts()[0];
        host.import_probe(&probe_binary().unwrap(), IMAGE).unwrap();
        let (sender, inputs) = unbounded_channel();
        let files = host.run_dir().join("files");
        let docker_host = host.docker_host();
        let run_dir = host.run_dir().to_owned();
        let config = EngineConfig { content: None, images: None, docker_host, files, run_dir };
        let driver = DriverHandle::spawn(config, &ClusterId::new(CLUSTER), move |input| {
            // The receiver is dropped first when a test ends.
            let _gone = sender.send(input);
        });
        let facts = EngineFacts::default();
        let mut harness =
            Harness { lab, driver, facts, inputs, early: Vec::new(), ops: OpIds::default() };
        harness.facts = harness.engine_up().await;
        harness
    }

    pub(crate) fn host(&self) -> &Host {
        &self.lab.hosts()[0]
    }

    pub(crate) fn engine(&self) -> Engine {
        self.driver.engine().unwrap()
    }

    pub(crate) async fn engine_up(&mut self) -> EngineFacts {
        self.wait("engine up", |input| match input {
            Input::EngineUp(facts) => Some(facts.clone()),
            _ => None,
        })
        .await
    }

    pub(crate) async fn engine_down(&mut self) -> String {
        self.wait("engine down", |input| match input {
            Input::EngineDown { reason, .. } => Some(reason.clone()),
            _ => None,
        })
        .await
    }

    pub(crate) async fn event(&mut self, id: &str, wanted: EngineEvent) {
        self.wait(&format!("{wanted:?}"), |input| match input {
            Input::Event { container, event } if container == id && *event == wanted => Some(()),
            _ => None,
        })
        .await;
    }

    /// Runs an operation and waits for its result.
    pub(crate) async fn run(&mut self, effect: impl FnOnce(OpId) -> Effect) -> Input {
        let op = self.ops.next_id();
        self.driver.run(effect(op));
        self.outcome(op).await
    }

    pub(crate) async fn outcome(&mut self, op: OpId) -> Input {
        let answer =
            |input: &Input| if op_of(input) == Some(op) { Some(input.clone()) } else { None };
        self.wait("outcome", answer).await
    }

    pub(crate) async fn finish(
        &mut self,
        effect: impl FnOnce(OpId) -> Effect,
    ) -> Result<(), EngineFault> {
        match self.run(effect).await {
            Input::Finished { result, .. } => result,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn create(&mut self, plan: ContainerPlan) -> Result<String, EngineFault> {
        match self.run(|op| Effect::Create { op, plan: Box::new(plan) }).await {
            Input::Created { result, .. } => result.map(|(id, _)| id),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn start(&mut self, plan: ContainerPlan) -> String {
        let id = self.create(plan).await.unwrap();
        self.start_existing(&id).await.unwrap();
        id
    }

    pub(crate) async fn start_existing(&mut self, container: &str) -> Result<(), EngineFault> {
        let container = container.to_owned();
        self.finish(|op| Effect::Start {
            op,
            container,
            files: Vec::new(),
            directories: Vec::new(),
        })
        .await
    }

    pub(crate) async fn inspect(&mut self, container: &str) -> Option<ContainerFacts> {
        let container = container.to_owned();
        match self.run(|op| Effect::Inspect { op, container }).await {
            Input::Inspected { result, .. } => result.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn wait<T>(
        &mut self,
        what: &str,
        mut pick: impl FnMut(&Input) -> Option<T>,
    ) -> T {
        if let Some(found) = self.early.iter().position(|input| pick(input).is_some()) {
            let input = self.early.remove(found);
            return pick(&input).unwrap();
        }
        let next = async {
            loop {
                let input = self.inputs.recv().await.unwrap();
                if let Some(found) = pick(&input) {
                    return found;
                }
                self.early.push(input);
            }
        };
        let found = tokio::time::timeout(LIMIT, next).await;
        found.unwrap_or_else(|_| panic!("no {what}; instead {:?}", self.early))
    }
}

fn op_of(input: &Input) -> Option<OpId> {
    match input {
        Input::Observed { op, .. }
        | Input::Pulled { op, .. }
        | Input::Created { op, .. }
        | Input::WritersListed { op, .. }
        | Input::Inspected { op, .. }
        | Input::Executed { op, .. }
        | Input::Probed { op, .. }
        | Input::Counted { op, .. }
        | Input::Quiesced { op, .. }
        | Input::PortsListed { op, .. }
        | Input::PortsTried { op, .. }
        | Input::ProcessesFound { op, .. }
        | Input::Proposed { op, .. }
        | Input::LeaseRenewed { op, .. }
        | Input::Finished { op, .. } => Some(*op),
        Input::StateChanged(_)
        | Input::StateMayBeStale(_)
        | Input::Isolation(_)
        | Input::Client { .. }
        | Input::InputCut(_)
        | Input::Hold { .. }
        | Input::DaemonPlan(_)
        | Input::StandbyConfirmed { .. }
        | Input::Mtu(_)
        | Input::DiskSampled { .. }
        | Input::Condition(..)
        | Input::Mesh(_)
        | Input::HostAddresses(..)
        | Input::EngineUp(_)
        | Input::EngineDown { .. }
        | Input::Event { .. } => None,
    }
}

/// A plan of the probe image with the labels of the cluster and without any network.
pub(crate) fn plan(instance: &str, container: ContainerSpec) -> ContainerPlan {
    let instance: InstanceId = instance.parse().unwrap();
    let service = ServiceSpec { container, ..fixtures::service("web", &[]) };
    let spec = fixtures::deployment("shop", &[service]);
    let label = |key: &str, value: String| (format!("jaco.{key}"), value);
    let labels = BTreeMap::from([
        label("cluster_id", CLUSTER.to_owned()),
        label("replica_id", instance.replica.to_string()),
        label("generation", instance.generation.0.to_string()),
        label("spec_hash", "hash".to_owned()),
    ]);
    ContainerPlan {
        is_attached: false,
        uses_host_log_driver: false,
        required_volumes: Vec::new(),
        required_directories: Vec::new(),
        device_volumes: Vec::new(),
        keeps_anonymous_volumes: false,
        guarded_volumes: Vec::new(),
        instance,
        image: IMAGE.to_owned(),
        spec: Arc::new(spec),
        service: "web".into(),
        labels,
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

pub(crate) fn texts(items: &[&str]) -> Vec<String> {
    items.iter().map(|item| (*item).to_owned()).collect()
}

/// The probe with a command line, without a network.
pub(crate) fn probe_plan(instance: &str, command: &[&str]) -> ContainerPlan {
    plan(instance, ContainerSpec { command: Some(texts(command)), ..ContainerSpec::default() })
}
