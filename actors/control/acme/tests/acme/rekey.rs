//! Tests of key changes and revocations after a rekey, against Pebble.

use crate::DOMAIN;
use crate::mock_ca::{Endpoint, InjectedFault, MockCa};
use crate::pebble::Pebble;
use crate::world::World;
use jaco_acme_core::{AccountRef, Call, CallFailure};
use jaco_lab::PebbleOptions;
use jaco_model::entity::AcmeAccount;
use jaco_queries::exposed_accounts;
use jaco_reports::is_rekeying;

const KEY_COMPROMISE: Option<u64> = Some(1);

fn rekey(world: &mut World) {
    world.command(jaco_fixtures::rekey("new", &["n1"])).unwrap();
}

fn account(world: &World) -> AcmeAccount {
    AcmeAccount::clone(world.state().acme_accounts.values().next().unwrap())
}

fn warnings(world: &World) -> String {
    world.state().last_rekey().unwrap().warnings.iter().map(ToString::to_string).collect()
}

#[test]
fn the_account_keeps_its_url_although_leaders_die_at_every_step() {
    let pebble = Pebble::start_with(PebbleOptions { bad_nonces: 20, ..PebbleOptions::default() });
    let mut world = World::new(&pebble, &[DOMAIN]);
    world.run(false);
    let old = account(&world);
    let old_chain = world.chain(DOMAIN);
    rekey(&mut world);
    // The CA has acted on these calls, and the state does not show it.
    world.crash_during(&["change-key", "revoke"]);
    world.run_until(true, |state| !is_rekeying(state));

    assert!(world.pending_crashes().is_empty());
    assert_eq!((account(&world).url, warnings(&world)), (old.url.clone(), String::new()));
    pebble.verify(&world.chain(DOMAIN), DOMAIN);
    assert_eq!(pebble.revocation_reason(&old_chain), KEY_COMPROMISE);
    assert_eq!(pebble.revocation_reason(&world.chain(DOMAIN)), None);

    let answer = world.call_directly(Call::NewOrder {
        account: AccountRef { directory: old.directory, credentials: old.credentials },
        account_url: old.url,
        domain: DOMAIN.to_owned(),
        replaces: None,
        find_existing: false,
    });
    let is_lost =
        matches!(&answer, Err(CallFailure::Problem { kind, .. }) if kind == "accountDoesNotExist");
    assert!(is_lost, "the old key gets {answer:?}");
}

#[test]
fn a_backup_from_before_a_rekey_gets_a_new_account_and_a_warning() {
    let pebble = Pebble::start_with(PebbleOptions::default());
    let mut world = World::new(&pebble, &[DOMAIN]);
    world.run(false);
    let backup = world.state();
    let old_url = account(&world).url;
    let old_chain = world.chain(DOMAIN);
    rekey(&mut world);
    world.run_until(false, |state| exposed_accounts(state).next().is_none());

    world.restore(backup);
    rekey(&mut world);
    world.run_until(false, |state| !is_rekeying(state));
    assert_ne!(account(&world).url, old_url);
    assert!(warnings(&world).contains("somebody else may hold it"), "{}", warnings(&world));
    assert_eq!(pebble.revocation_reason(&old_chain), KEY_COMPROMISE);
}

#[test]
fn an_account_is_deactivated_if_its_ca_cannot_change_keys_but_not_while_it_is_busy() {
    let ca = MockCa::start();
    let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
    world.run(false);
    rekey(&mut world);
    ca.fail(Endpoint::KeyChange, 2, InjectedFault::Problem(503, "serverInternal", Vec::new()));
    // The mock checks no signature, so it must be told to refuse the next key.
    ca.fail(Endpoint::Account, 1, InjectedFault::Problem(400, "malformed", Vec::new()));
    world.run_until(false, |state| !state.has_exposed_certificate(DOMAIN));
    assert!(warnings(&world).contains("was deactivated"), "{}", warnings(&world));
    assert_eq!((ca.count(Endpoint::KeyChange), world.times("account").len()), (3, 2));
}
