//! Golden tests of the whole table. `UPDATE_GOLDEN=1` rewrites the files.

use crate::fixture::{add_scope, block, example, many_scopes};
use jaco_firewall_core::{Policy, ruleset};
use jaco_fixtures::golden;

#[test]
fn the_table_is_as_written() {
    check("example.txt", &example());
    let mut wide = example();
    wide.block_metadata = true;
    add_scope(&mut wide, "jaco-cccccccccc", block(1, 24), &[block(2, 24)], true);
    check("two_lengths.txt", &wide);
    assert!(ruleset(&wide).blocks_metadata() && !ruleset(&example()).blocks_metadata());
}

fn check(file: &str, policy: &Policy) {
    golden::check(format!("tests/testdata/{file}"), &ruleset(policy).to_string());
}

#[test]
fn rules_do_not_depend_on_the_number_of_scopes() {
    let few = ruleset(&many_scopes(1));
    let many = ruleset(&many_scopes(500));
    assert_eq!(few.chains, many.chains);
    assert_eq!(few.sets.len(), many.sets.len());
    // For each scope 2n - 1 pairs, one bridge and one gateway.
    let elements = |table: &jaco_firewall_core::Ruleset| {
        table.sets.values().map(|set| set.elements.len()).sum::<usize>()
    };
    assert_eq!(elements(&many) - elements(&few), 499 * (7 + 2));
}

#[test]
fn every_element_has_the_length_of_its_set() {
    let ruleset = ruleset(&example());
    for (name, set) in &ruleset.sets {
        let len = set.key_len() + if jaco_firewall_core::is_map(name) { 4 } else { 0 };
        assert!(set.elements.iter().all(|element| element.len() == len), "{name}");
    }
}
