//! References and pulls against a real registry inside a lab host.

use crate::harness::{Harness, IMAGE};
use jaco_model::entity::ImagePin;
use jaco_model::spec::PullPolicy;
use jaco_runtime::{Lookup, ResolvedImage};
use jaco_runtime_core::{Effect, Input, PullFault, PullReason};
use std::assert_matches;

const PUSHED: &str = "127.0.0.1:5000/jaco/probe:v1";

async fn resolve(
    harness: &Harness,
    reference: &str,
    policy: PullPolicy,
    platform: Option<&str>,
) -> Result<ResolvedImage, PullFault> {
    let lookup = Lookup {
        reference: reference.to_owned(),
        policy,
        platform: platform.map(str::to_owned),
        ..Lookup::default()
    };
    harness
        .engine()
        .resolve_image(&lookup, harness.engine().local_image(reference).await?.as_ref())
        .await
}

async fn pull(
    harness: &mut Harness,
    image: &ImagePin,
    policy: PullPolicy,
) -> Result<(), PullFault> {
    let instance = "shop-web-0.g1".parse().unwrap();
    let image = image.clone();
    match harness.run(|op| Effect::Pull { op, instance, image, policy, platform: None }).await {
        Input::Pulled { result, .. } => result,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn references_are_pinned_and_pulled_by_digest() {
    // Only in the classic store does a pushed image have a digest that differs from its id.
    let mut harness =
        Harness::with_engine("runtime-images", jaco_lab::EngineRelease::Installed).await;
    let local = resolve(&harness, IMAGE, PullPolicy::Missing, None).await.unwrap();
    assert!(local.pin.local && local.pin.digest.starts_with("sha256:"), "{local:?}");
    assert_eq!(pull(&mut harness, &local.pin, PullPolicy::Missing).await, Ok(()));

    let registry = jaco_lab::Server::registry(harness.host()).unwrap();
    harness.host().run_docker(&["tag", IMAGE, PUSHED]).unwrap();
    harness.host().run_docker(&["push", PUSHED]).unwrap();
    let found = resolve(&harness, PUSHED, PullPolicy::Always, None).await.unwrap();
    assert!(!found.pin.local && found.warning.is_none(), "{found:?}");
    assert_ne!(found.pin.digest, local.pin.digest);
    let never = resolve(&harness, PUSHED, PullPolicy::Never, None).await.unwrap();
    assert_eq!(never.pin, found.pin);
    let uname = format!("linux/{}", std::env::consts::ARCH);
    let same = resolve(&harness, PUSHED, PullPolicy::Missing, Some(&uname)).await.unwrap();
    assert_eq!(same.pin, found.pin);
    let arm = Some("linux/arm64");
    let fault = resolve(&harness, PUSHED, PullPolicy::Missing, arm).await.unwrap_err();
    assert_eq!(fault.reason, PullReason::NoPlatform, "{fault:?}");

    // After the image is removed, two concurrent pulls both succeed.
    harness.host().run_docker(&["rmi", "--force", PUSHED, IMAGE]).unwrap();
    let absent = pull(&mut harness, &found.pin, PullPolicy::Never).await.unwrap_err();
    assert_eq!(absent.reason, PullReason::NotFound);
    let id = |index: u64| jaco_kit_core::OpId(1_000 + index);
    for index in 0..2 {
        harness.driver.run(Effect::Pull {
            op: id(index),
            instance: format!("shop-web-{index}.g1").parse().unwrap(),
            image: found.pin.clone(),
            policy: PullPolicy::Missing,
            platform: None,
        });
    }
    for index in 0..2 {
        let pulled = harness.outcome(id(index)).await;
        assert_matches!(pulled, Input::Pulled { result: Ok(()), .. });
    }
    assert_eq!(harness.driver.pulls().progress(&"shop-web-0.g1".parse().unwrap()), None);

    let missing = "127.0.0.1:5000/jaco/absent:v1";
    for policy in [PullPolicy::Missing, PullPolicy::Never] {
        let fault = resolve(&harness, missing, policy, None).await.unwrap_err();
        assert_eq!(fault.reason, PullReason::NotFound, "{fault:?}");
    }
    let reference = missing.to_owned();
    let pin = ImagePin::registry(reference, found.pin.digest.clone());
    let fault = pull(&mut harness, &pin, PullPolicy::Missing).await.unwrap_err();
    assert_eq!(fault.reason, PullReason::NotFound, "{fault:?}");

    drop(registry);
    let fault = pull(&mut harness, &pin, PullPolicy::Missing).await.unwrap_err();
    assert_eq!(fault.reason, PullReason::Network, "{fault:?}");
    harness.host().run_docker(&["tag", &found.pin.exact_name(), PUSHED]).unwrap();
    let stale = resolve(&harness, PUSHED, PullPolicy::Always, None).await.unwrap();
    assert_eq!(stale.pin, found.pin);
    assert!(stale.warning.unwrap().contains("(network: "));
    harness.lab.down().unwrap();
}

#[tokio::test]
async fn a_kept_build_outlasts_a_prune_until_it_is_released() {
    let harness = Harness::with_engine("runtime-builds", jaco_lab::EngineRelease::Installed).await;
    let mut ids = Vec::new();
    for version in ["kept", "kept-later", "unused", "newest"] {
        harness.host().build_image("app", IMAGE, version, version.as_bytes()).unwrap();
        ids.push(harness.engine().local_image("app").await.unwrap().unwrap().id);
        harness.engine().keep_build(ids.last().unwrap(), version == "kept").await.unwrap();
    }
    harness.engine().keep_build(&ids[1], false).await.unwrap();
    harness.host().run_docker(&["image", "prune", "--force"]).unwrap();
    for (id, stays) in ids.iter().zip([true, true, false, true]) {
        assert_eq!(harness.engine().local_image(id).await.unwrap().is_some(), stays, "{ids:?}");
    }

    harness.engine().prune_loaded(|id| id == ids[1]).await;
    for (id, stays) in ids.iter().zip([false, true, false, true]) {
        assert_eq!(harness.engine().local_image(id).await.unwrap().is_some(), stays, "{ids:?}");
    }
    harness.lab.down().unwrap();
}
