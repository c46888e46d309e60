//! Tests of renewals against Pebble with one-hour certificates. The test's clock skips ahead of
//! Pebble's between orders, so a renewed certificate appears older than it is.

use crate::pebble::Pebble;
use crate::rfc2136::block_on;
use crate::world::World;
use instant_acme::{Account, Error};
use jaco_acme_core::{AccountRef, Call, CallFailure, CallResponse};
use jaco_lab::PebbleOptions;
use jaco_model::WallMs;
use jaco_model::command::AcmeChange;
use jaco_model::entity::IssuedCertificate;

const DOMAIN: &str = "shop.example.test";
const BAD_NONCE: &str = "urn:ietf:params:acme:error:badNonce";
const MINUTE: u64 = 60_000;
/// Every kind of call in an HTTP-01 renewal.
const CALLS: [&str; 7] = ["advice", "new-order", "challenge", "tell", "poll", "key", "finalize"];

/// Starts a Pebble that always reuses valid authorisations, because it cannot be told never to.
fn pebble(bad_nonces: u8) -> Pebble {
    let validity = Some(3_600);
    let options =
        PebbleOptions { bad_nonces, reuse: 100, sleep: 2, validity, ..Default::default() };
    Pebble::start_with(options)
}

fn issued(world: &World) -> IssuedCertificate {
    world.state().certificates[DOMAIN].issued.clone().unwrap()
}

/// Returns a world with a one-hour certificate whose ARI window is 15 to 30 minutes after issuance.
fn with_certificate(pebble: &Pebble) -> (World, IssuedCertificate) {
    let mut world = World::new(pebble, &[DOMAIN]);
    world.skip_time();
    world.run(false);
    let first = issued(&world);
    let life = first.not_after.0 - first.not_before.0;
    assert!((59 * MINUTE..=60 * MINUTE).contains(&life), "{life} ms");
    let at = |minutes: u64| WallMs(first.issued_at.0 + minutes * MINUTE);
    pebble.advise(&first.chain, at(15), at(30));
    (world, first)
}

fn renew(world: &mut World, first: &IssuedCertificate, leaders_die: bool) -> IssuedCertificate {
    let before = first.issued_at;
    world.run_until(leaders_die, |state| {
        state.certificates[DOMAIN].issued.as_ref().is_some_and(|now| now.issued_at != before)
    });
    issued(world)
}

/// Returns the `replaces` field of each order.
fn replaced(world: &World) -> Vec<Option<String>> {
    let begun = world.changes().iter().filter_map(|change| match change {
        AcmeChange::Begin { replaces, .. } => Some(replaces.clone()),
        _ => None,
    });
    begun.collect()
}

/// Sends an extra order with `replaces`, bypassing the core.
fn order_by_hand(world: &World, replaces: &str) -> Result<CallResponse, CallFailure> {
    let state = world.state();
    let account = state.acme_accounts.values().next().unwrap();
    let credentials = account.credentials.clone();
    world.call_directly(Call::NewOrder {
        account: AccountRef { directory: account.directory.clone(), credentials },
        account_url: account.url.clone(),
        domain: DOMAIN.to_owned(),
        replaces: Some(replaces.to_owned()),
        find_existing: false,
    })
}

/// Deactivates the authorisation of the first order, so that the next one gets a challenge.
async fn deactivate_authorisation(pebble: &Pebble, world: &World) -> Result<(), Error> {
    let state = world.state();
    let stored = state.acme_accounts.values().next().unwrap();
    let credentials = serde_json::from_str(stored.credentials.reveal())?;
    let account = Account::builder_with_root(pebble.roots())?.from_credentials(credentials).await?;
    let url = world.changes().iter().find_map(|change| match change {
        AcmeChange::Ordered { url, .. } => Some(url),
        _ => None,
    });
    let attempt = async || {
        let mut order = account.order(url.unwrap().clone()).await?;
        order.authorizations().next().await.unwrap()?.deactivate().await?;
        Ok(())
    };
    loop {
        match attempt().await {
            Err(Error::Api(problem)) if problem.r#type.as_deref() == Some(BAD_NONCE) => {}
            outcome => return outcome,
        }
    }
}

fn assert_renewed(pebble: &Pebble, world: &World, first: &IssuedCertificate) -> String {
    let second = issued(world);
    pebble.verify(&second.chain, DOMAIN);
    assert_ne!(second.chain, first.chain);
    assert_ne!(second.key.reveal(), first.key.reveal(), "every certificate has a key of its own");
    let begun_at = world.times("new-order").into_iter().find(|at| *at > first.issued_at.0).unwrap();
    let after = begun_at - first.issued_at.0;
    // A third of the lifetime must pass first, regardless of ARI.
    let earliest = (first.not_after.0 - first.not_before.0) / 3;
    assert!((earliest..31 * MINUTE).contains(&after), "the renewal began after {after} ms");
    assert_eq!(world.n_orders(), 2, "new-order requests");
    assert_eq!(world.audited(), ["certificate_issued", "certificate_renewed"]);
    let replaced = replaced(world);
    let [None, Some(id)] = replaced.as_slice() else { panic!("{replaced:?}") };
    let is_given_up = |change: &AcmeChange| matches!(change, AcmeChange::NotReplacing { .. });
    assert!(!world.changes().iter().any(is_given_up), "Pebble accepts `replaces`");
    let log = pebble.log();
    assert!(log.contains("is a replacement of"), "{log}");
    id.clone()
}

#[test]
fn a_certificate_of_an_hour_is_renewed_in_time_and_replaced_once() {
    let pebble = pebble(90);
    let (mut world, first) = with_certificate(&pebble);
    renew(&mut world, &first, false);
    let id = assert_renewed(&pebble, &world, &first);
    world.assert_idle();
    let again = order_by_hand(&world, &id).unwrap_err();
    let CallFailure::Problem { kind, status, .. } = &again else { panic!("{again:?}") };
    assert_eq!((kind.as_str(), *status), ("alreadyReplaced", 409));
}

/// The leader crashes after every step and during every kind of call.
#[test]
fn leader_crashes_during_a_renewal_yield_one_order() {
    let pebble = pebble(90);
    let (mut world, first) = with_certificate(&pebble);
    block_on(deactivate_authorisation(&pebble, &world)).unwrap();
    world.crash_during(&CALLS);
    let n_leaders = world.n_leaders();
    renew(&mut world, &first, true);
    assert!(world.pending_crashes().is_empty(), "never called: {:?}", world.pending_crashes());
    assert!(world.n_leaders() - n_leaders >= 13, "{} leaders", world.n_leaders() - n_leaders);
    assert_renewed(&pebble, &world, &first);
    world.assert_idle();
}

/// This happens after restoring a backup from before the renewal.
#[test]
fn an_already_replaced_certificate_is_renewed_without_replaces() {
    let pebble = pebble(40);
    let (mut world, first) = with_certificate(&pebble);
    let before = world.state();
    renew(&mut world, &first, false);
    assert_renewed(&pebble, &world, &first);
    world.restore(before);
    let third = renew(&mut world, &first, false);
    pebble.verify(&third.chain, DOMAIN);
    let is_given_up = |change: &&AcmeChange| matches!(change, AcmeChange::NotReplacing { .. });
    assert_eq!(world.changes().iter().filter(is_given_up).count(), 1);
    assert_eq!(world.n_orders(), 3, "new-order requests");
    assert_eq!(world.audited(), ["certificate_issued", "certificate_renewed"]);
}
