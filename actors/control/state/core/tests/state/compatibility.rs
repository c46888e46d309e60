//! Tests that encodings and hashes stay compatible with released versions.
//!
//! `testdata/level-1.golden` holds the JSON that the first release writes for each stored type: a
//! minimal value, a full value and every variant, one per line. The file is never regenerated.
//! Additions of a later feature level get their own file.

use crate::fixture::{self, Harness};
use crate::golden::testdata;
use jaco_model::command::*;
use jaco_model::entity::*;
use jaco_model::spec::{Maintenance, *};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use jaco_state::{AuditLine, RequestRecord};
use serde::Serialize;
use serde::de::DeserializeOwned;

const ADDED_FIELD: &str = "nodes of the first release would read or hash this differently: skip a \
    new field while it is unset, with #[serde(default, skip_serializing_if = ...)]";

macro_rules! rewriters {
    ($($kind:ident)*) => { [$(rewritten::<$kind>,)*] };
}

/// Parses `text` and serialises it again.
fn rewritten<T: Serialize + DeserializeOwned>(text: &str) -> serde_json::Result<String> {
    serde_json::to_string(&serde_json::from_slice::<T>(text.as_bytes())?)
}

/// Types precede the types that contain them, so the first failure names the one that changed.
#[test]
fn values_of_the_first_release_round_trip_unchanged() {
    let golden = level_1();
    assert!(golden.lines().count() > 400, "values are missing");
    // Matched by position, because the file keeps the type names of the first release.
    let rewriters = rewriters!(
        ClusterCaPem Ipam ClusterMeta NodeStatus Platform Capacity MeshKind MeshFacts NodeFacts
        Leaving Node Tombstone JoinTokenUse JoinToken ScaleOverride Origin Deployment
        ServiceMode PlacementPolicy ConstraintKey Constraint Preference Placement PullPolicy
        MountKind Mount NetworkMode NetworkAttachment HealthcheckTest Healthcheck Hook
        DeviceRequest Ulimit BlkioDevice BlkioLimits DeviceMapping Resources Isolation
        Security Logging ContainerSpec HttpProbe ProbeCheck Probe ProbeSpec UpdateOrder
        FailureAction UpdatePolicy RestartCondition RestartPolicy Condition Dependency
        Protocol PortMode ProxyVersion PortPolicy PortOptions PortSpec NodeLossAction
        NodeLossPolicy ServiceSpec Sharing NetworkSpec VolumeSpec UpstreamProtocol RouteTarget
        TlsMode Challenge RateKey RateLimit BasicAuth Maintenance Redirect HeaderRules
        HostHeader LbPolicy LoadBalancing SameSite Sticky RouteTimeouts AccessLog RouteOptions
        RouteSpec TsigAlgorithm DnsMethod DnsProvider DeploymentSpec Documents ImagePin
        RevisionStatus RevisionRecord Slot ErrorCode Fault Desired InstanceState Transition
        InstanceStatus Instance Replica RolloutState Rollout Volume Scope ScopeRecord Block
        Quarantine AcmeAccount AccountFailure CaClockSkew AcmeDirectoryState CaKind OrderState
        AcmeOrder ChallengeRecord ChallengeToken IssuedCertificate RenewalWindow RenewalAdvice
        CertificateFailure Certificate Reply RequestRecord AuditEvent AuditLine InitCluster
        ApplyDeployment Rollback RestartTarget JoinNode Step AcmeChange AcmeStep NodeEvent
        InstanceReport VolumeReport Command
    );
    let lines: Vec<_> = golden.lines().filter_map(|line| line.split_once(' ')).collect();
    let by_type: Vec<_> = lines.chunk_by(|a, b| a.0 == b.0).collect();
    assert_eq!(by_type.len(), rewriters.len(), "the list must have every type of the file");
    for (values, rewrite) in by_type.into_iter().zip(rewriters) {
        for &(name, text) in values {
            let actual = rewrite(text).unwrap_or_else(|error| error.to_string());
            assert_eq!(actual, text, "{name}: {ADDED_FIELD}");
        }
    }
}

/// The first release stored the results of these commands, and no level forbids any of its commands.
#[test]
fn commands_keep_their_names_and_deduplication() {
    let deduplicated =
        "init_cluster apply rollback delete scale restart issue_join_token remove_node";
    let golden = level_1();
    let commands: Vec<_> =
        golden.lines().filter_map(|line| line.strip_prefix("Command ")).collect();
    assert!(commands.len() >= 20, "commands are missing");
    for text in commands {
        let command: Command = serde_json::from_str(text).unwrap();
        let Description { name, is_deduplicated, needs, .. } = command.describe();
        assert!(text.starts_with(&format!(r#"{{"type":"{name}""#)), "{name}: {text}");
        assert_eq!(is_deduplicated, deduplicated.split(' ').any(|listed| listed == name), "{name}");
        assert_eq!(needs, None, "{name}");
    }
}

fn level_1() -> String {
    std::fs::read_to_string(testdata().join("level-1.golden")).expect("it is in the repository")
}

/// Returns the golden value with all fields set.
fn full<T: DeserializeOwned>(name: &str) -> T {
    let golden = level_1();
    let mut last_first = golden.lines().rev().filter_map(|line| line.split_once(' '));
    let (_, text) = last_first.find(|(kind, _)| *kind == name).expect("a line of the type");
    serde_json::from_slice(text.as_bytes()).expect("a value of the type")
}

/// If this fails, an upgrade would replace containers, and nodes of different versions would
/// diverge and be fenced.
#[test]
fn specs_have_the_hashes_of_the_first_release() {
    let plain = fixture::service("web", 1);
    let mut everything = plain.clone();
    everything.container = full("ContainerSpec");
    everything.probe = Some(full("ProbeSpec"));
    everything.ports = vec![full("PortSpec")];
    let hashes = [plain, everything].map(|service| {
        let mut request = fixture::apply_request("shop", vec![service]);
        // The full container spec refers to its network and volume by the empty name.
        let network = NetworkSpec { external: None, ..full("NetworkSpec") };
        request.spec.networks.insert(String::new(), network);
        request.spec.volumes.insert(String::new(), full("VolumeSpec"));
        let mut harness = Harness::initialised();
        harness.run(Command::Apply(Box::new(request))).expect("the command is accepted");
        let record = harness.state.current(&DeploymentName::from("shop")).expect("it was applied");
        record.hashes[&ServiceName::from("web")].clone()
    });
    let released = [
        "e24f976d5bf0dd2f53ae47b8b88800bf93fdb849698e25f64aff5578c7267119",
        "88b6e6b75b5759c8a58e3aa24f4cd867630a4091168b201bce2491d8e60323b1",
    ];
    assert_eq!(hashes, released, "{ADDED_FIELD}");
}
