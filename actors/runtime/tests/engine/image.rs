//! References and pulls against a real registry inside a lab host.

use crate::bench::{Bench, IMAGE};
use jaco_model::entity::ImagePin;
use jaco_model::spec::PullPolicy;
use jaco_runtime::{Lookup, ResolvedImage};
use jaco_runtime_core::{Effect, Input, PullFault, PullReason};

const PUSHED: &str = "127.0.0.1:5000/jaco/probe:v1";

async fn resolve(
    bench: &Bench,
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
    bench
        .engine()
        .resolve_image(&lookup, bench.engine().local_image(reference).await?.as_ref())
        .await
}

async fn pull(bench: &mut Bench, image: &ImagePin, policy: PullPolicy) -> Result<(), PullFault> {
    let (instance, image) = ("shop-web-0.g1".parse().unwrap(), image.clone());
    match bench.run(|op| Effect::Pull { op, instance, image, policy, platform: None }).await {
        Input::Pulled { result, .. } => result,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn references_are_pinned_and_pulled_by_digest() {
    let mut bench = Bench::up("runtime-images").await;
    let local = resolve(&bench, IMAGE, PullPolicy::Missing, None).await.unwrap();
    assert!(local.pin.local && local.pin.digest.starts_with("sha256:"), "{local:?}");
    assert_eq!(pull(&mut bench, &local.pin, PullPolicy::Missing).await, Ok(()));

    let registry = jaco_lab::Server::registry(bench.host()).unwrap();
    bench.host().run_docker(&["tag", IMAGE, PUSHED]).unwrap();
    bench.host().run_docker(&["push", PUSHED]).unwrap();
    let found = resolve(&bench, PUSHED, PullPolicy::Always, None).await.unwrap();
    assert!(!found.pin.local && found.warning.is_none(), "{found:?}");
    assert_ne!(found.pin.digest, local.pin.digest);
    let never = resolve(&bench, PUSHED, PullPolicy::Never, None).await.unwrap();
    assert_eq!(never.pin, found.pin);
    let arm = Some("linux/arm64");
    let fault = resolve(&bench, PUSHED, PullPolicy::Missing, arm).await.unwrap_err();
    assert_eq!(fault.reason, PullReason::NoPlatform, "{fault:?}");

    // The engine forgets the image, and both of two pulls at once bring it back.
    bench.host().run_docker(&["rmi", "--force", PUSHED, IMAGE]).unwrap();
    let absent = pull(&mut bench, &found.pin, PullPolicy::Never).await.unwrap_err();
    assert_eq!(absent.reason, PullReason::NotFound);
    let id = |n: u64| jaco_kit_core::OpId(1_000 + n);
    for n in 0..2 {
        bench.driver.run(Effect::Pull {
            op: id(n),
            instance: format!("shop-web-{n}.g1").parse().unwrap(),
            image: found.pin.clone(),
            policy: PullPolicy::Missing,
            platform: None,
        });
    }
    for n in 0..2 {
        let pulled = bench.outcome(id(n)).await;
        assert!(matches!(pulled, Input::Pulled { result: Ok(()), .. }), "{pulled:?}");
    }
    assert_eq!(bench.driver.pulls().progress(&"shop-web-0.g1".parse().unwrap()), None);

    let missing = "127.0.0.1:5000/jaco/absent:v1";
    for policy in [PullPolicy::Missing, PullPolicy::Never] {
        let fault = resolve(&bench, missing, policy, None).await.unwrap_err();
        assert_eq!(fault.reason, PullReason::NotFound, "{fault:?}");
    }
    let reference = missing.to_owned();
    let pin = ImagePin { reference, digest: found.pin.digest.clone(), local: false };
    let fault = pull(&mut bench, &pin, PullPolicy::Missing).await.unwrap_err();
    assert_eq!(fault.reason, PullReason::NotFound, "{fault:?}");

    drop(registry);
    let fault = pull(&mut bench, &pin, PullPolicy::Missing).await.unwrap_err();
    assert_eq!(fault.reason, PullReason::Network, "{fault:?}");
    bench.host().run_docker(&["tag", &found.pin.exact_name(), PUSHED]).unwrap();
    let stale = resolve(&bench, PUSHED, PullPolicy::Always, None).await.unwrap();
    assert_eq!(stale.pin, found.pin);
    assert!(stale.warning.unwrap().contains("(network: "));
    bench.lab.down().unwrap();
}
