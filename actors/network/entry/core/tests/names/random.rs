//! Random histories. [`World`] and its zone assert the rules of each call; this checks the end.

use crate::world::World;
use crate::zone::is_strangers;
use jaco_model::ErrorCode;
use jaco_queries::wanted_entry_records;
use proptest::prelude::*;
use proptest::sample::select;

const LINES: &[&str] = &[
    "set names a.test",
    "set names a.test *.a.test",
    "set names",
    "set address 203.0.113.5",
    "set address",
    "holds n1",
    "holds n2",
    "report n2 192.0.2.22 2001:db8::22",
    "report n3",
    "down n1",
    "down n2",
    "down n3",
    "up n1",
    "up n2",
    "up n3",
    "follow",
    "lead",
    "new-leader zone",
    "stalled yes",
    "stalled no",
    "cut-off yes",
    "cut-off no",
    "zone a.test",
    "zone a.test 192.0.2.1 slow",
    "zone a.test 192.0.2.1 198.51.100.7",
    "zone *.a.test lb.example.net",
    "refuse a.test",
    "lose-answers *.a.test",
    "mend",
    "slow yes",
    "slow no",
    "answer",
    "answer",
    "wait 7",
    "wait 70",
];

const RECOVERY: &[&str] = &[
    "mend",
    "cut-off no",
    "slow no",
    "stalled no",
    "lead",
    "up n1",
    "set address",
    "set names a.test *.a.test",
    "wait 1",
];

proptest! {
    #[test]
    fn the_names_end_up_right_or_reported(lines in prop::collection::vec(select(LINES), 0..60)) {
        let mut world = World::new();
        world.run("set names a.test *.a.test");
        lines.iter().chain(RECOVERY).for_each(|line| world.run(line));

        let wanted = wanted_entry_records(&world.state, world.wall()).unwrap();
        let mut has_foreign = false;
        for name in &wanted.names {
            let records = &world.zone.records[name];
            if records.addresses.iter().any(is_strangers) || !records.foreign.is_empty() {
                has_foreign = true;
            } else {
                prop_assert_eq!(&records.addresses, &wanted.addresses, "{}", name);
                prop_assert!(!records.has_other_ttl);
            }
        }
        let entry = world.state.entry().unwrap();
        prop_assert_eq!(entry.confirmed.as_ref(), Some(&wanted));
        let problem = entry.names_problem.as_ref().map(|fault| fault.code);
        prop_assert_eq!(problem, has_foreign.then_some(ErrorCode::EntryConflict));

        // From here on, the leader only reads.
        world.take_output();
        world.run("wait 1500");
        let output = world.take_output();
        prop_assert!(output.lines().all(|line| line.contains("s read ")), "{}", output);
        prop_assert!(!output.is_empty());
    }
}
