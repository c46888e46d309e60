//! Tests of the access checks for shared networks.

use crate::fixture::{self, Harness};
use jaco_model::command::Command;
use jaco_model::spec::{NetworkAttachment, NetworkSpec, Sharing};
use jaco_model::{DeploymentName, ErrorCode, Fault};

/// Applies a deployment with the network `net`.
fn apply(harness: &mut Harness, name: &str, network: NetworkSpec) -> Result<(), Fault> {
    let mut service = fixture::service("web", 1);
    let attachment = NetworkAttachment { network: "net".to_owned(), ..Default::default() };
    service.container.networks.push(attachment);
    let mut request = fixture::apply_request(name, vec![service]);
    request.spec.networks.insert("net".to_owned(), network);
    harness.apply(Command::Apply(Box::new(request))).result.map(drop)
}

fn shared_with(names: &[&str]) -> NetworkSpec {
    let names = names.iter().map(|name| DeploymentName::from(*name)).collect();
    NetworkSpec { shared: Sharing::Deployments(names), ..NetworkSpec::default() }
}

fn external(name: &str) -> NetworkSpec {
    NetworkSpec { external: Some(name.to_owned()), ..NetworkSpec::default() }
}

fn rejection(result: Result<(), Fault>) -> (ErrorCode, String) {
    let fault = result.expect_err("the command is rejected");
    (fault.code, fault.message)
}

#[test]
fn only_deployments_allowed_by_the_owner_can_join() {
    let mut harness = Harness::initialised();
    let missing = apply(&mut harness, "guest", external("shop/net"));
    let message = "there is no deployment \"shop\" with a network".to_owned();
    assert_eq!(rejection(missing), (ErrorCode::UnknownNetwork, message));
    apply(&mut harness, "shop", shared_with(&["guest"])).unwrap();
    for name in ["shop/net", "jaco_shop_net"] {
        apply(&mut harness, "guest", external(name)).unwrap();
        let stranger = rejection(apply(&mut harness, "stranger", external(name)));
        let message = "shop/net does not share its network with stranger".to_owned();
        assert_eq!(stranger, (ErrorCode::Forbidden, message));
    }
    let fault = apply(&mut harness, "guest", external("shop/nte")).unwrap_err();
    assert_eq!(fault.code, ErrorCode::UnknownNetwork);
    assert_eq!(fault.detail("suggestion"), Some("net"));
    let fault = apply(&mut harness, "guest", external("shp/net")).unwrap_err();
    assert_eq!(fault.detail("suggestion"), Some("shop"));
    let own = rejection(apply(&mut harness, "guest", external("guest/net")));
    assert_eq!(own.0, ErrorCode::UnknownNetwork);
    // A deployment cannot share a network that it has only joined.
    let second_hand = rejection(apply(&mut harness, "third", external("guest/net")));
    assert_eq!(second_hand.0, ErrorCode::UnknownNetwork);
}

#[test]
fn a_network_in_use_cannot_be_unshared_or_deleted() {
    let mut harness = Harness::initialised();
    let everybody = NetworkSpec { shared: Sharing::Everybody, ..NetworkSpec::default() };
    apply(&mut harness, "shop", everybody.clone()).unwrap();
    apply(&mut harness, "guest", external("shop/net")).unwrap();
    let message = "guest is in the network shop/net".to_owned();
    for closed in [NetworkSpec::default(), shared_with(&["other"]), external("guest/net")] {
        let rejected = apply(&mut harness, "shop", closed);
        assert_ne!(rejection(rejected).0, ErrorCode::Internal);
    }
    let closed = rejection(apply(&mut harness, "shop", NetworkSpec::default()));
    assert_eq!(closed, (ErrorCode::InUse, message.clone()));
    let delete =
        |name: &str| Command::Delete { deployment: name.into(), volumes: false, purge: false };
    let deleted = harness.apply(delete("shop")).result.map(drop);
    assert_eq!(rejection(deleted), (ErrorCode::InUse, message));
    apply(&mut harness, "shop", shared_with(&["guest"])).unwrap();
    harness.apply(delete("guest")).result.unwrap();
}

#[test]
fn sharing_replaces_no_replica() {
    let mut harness = Harness::initialised();
    let hash = |harness: &Harness| {
        let record = harness.state.current(&"shop".into()).unwrap().clone();
        record.hashes.clone()
    };
    apply(&mut harness, "shop", NetworkSpec::default()).unwrap();
    let before = hash(&harness);
    apply(&mut harness, "shop", shared_with(&["guest"])).unwrap();
    assert_eq!(hash(&harness), before);
}
