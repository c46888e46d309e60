//! Property test: after any sequence of events the core converges to the desired table.

use crate::fixture::policies;
use crate::world::World;
use jaco_firewall_core::{Input, Policy, ruleset};
use proptest::prelude::*;
use std::sync::Arc;

#[derive(Clone, Debug)]
enum Event {
    Policy(Box<Policy>),
    /// Another process deletes the table. The flag selects if the core is notified.
    Flush(bool),
    /// Another process deletes a rule or an element. The flag is as for `Flush`.
    Damage(usize, bool),
    /// Another process changes a different table.
    Elsewhere,
    Refuse(bool),
    RefuseElements(bool),
    Torn(u32),
    Time(u64),
}

fn events() -> impl Strategy<Value = Event> {
    prop_oneof![
        3 => policies().prop_map(|policy| Event::Policy(Box::new(policy))),
        1 => any::<bool>().prop_map(Event::Flush),
        2 => (0..100_usize, any::<bool>()).prop_map(|(what, notify)| Event::Damage(what, notify)),
        1 => Just(Event::Elsewhere),
        1 => any::<bool>().prop_map(Event::Refuse),
        1 => any::<bool>().prop_map(Event::RefuseElements),
        1 => (0..20_u32).prop_map(Event::Torn),
        4 => prop_oneof![1..100_u64, 100..60_000_u64].prop_map(Event::Time),
    ]
}

fn apply_event(world: &mut World, event: Event) {
    match event {
        Event::Policy(policy) => world.step(Input::PolicyChanged(Arc::new(*policy))),
        Event::Flush(notify) => world.tamper(notify, |table| *table = None),
        Event::Damage(what, notify) => world.tamper(notify, |table| {
            let Some(table) = table else { return };
            let sets = table.sets.len();
            if let Some(set) = table.sets.values_mut().nth(what % (sets + 3)) {
                set.elements.pop_first();
            } else if let Some(chain) = table.chains.values_mut().nth(what % 6) {
                chain.rules.pop();
            }
        }),
        Event::Elsewhere => world.generation += 1,
        Event::Refuse(enabled) => world.rejects = enabled,
        Event::RefuseElements(enabled) => world.rejects_elements = enabled,
        Event::Torn(count) => world.torn = count,
        Event::Time(millis) => world.run(millis),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_history_converges(
        first in policies(),
        history in prop::collection::vec(events(), 1..40),
    ) {
        let mut world = World::new();
        apply_event(&mut world, Event::Policy(Box::new(first)));
        for event in history {
            apply_event(&mut world, event);
            if world.core.is_settled() && !world.is_damaged {
                let desired = ruleset(world.core.policy().unwrap());
                prop_assert_eq!(world.table.as_ref(), Some(&desired), "settled on a wrong table");
            }
        }
        world.rejects = false;
        world.rejects_elements = false;
        world.torn = 0;
        // Covers the maximum back-off and the next periodic read-back.
        world.run(70_000);
        prop_assert!(world.core.is_settled(), "{:?}", world.core.isolation());
        prop_assert_eq!(world.table.clone(), Some(ruleset(world.core.policy().unwrap())));
        let before = world.log.len();
        world.run(29_000);
        prop_assert!(world.log.len() <= before + 1, "something is left to do");
    }
}
