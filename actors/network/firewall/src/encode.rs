//! Encodes rulesets and element updates as nftables transactions.

use crate::constants::{ANY_TABLE, LIST_ITEM, chain, element, flag, object, operation, rule, set};
use crate::constants::{table, verdict};
use crate::expr;
use crate::socket::Batch;
use crate::wire::Body;
use jaco_firewall_core::{
    Chain, ChainKind, Delta, Element, Field, Hook, Rule, Ruleset, Set, TABLE, element_timeout,
    is_map,
};
use std::collections::BTreeSet;

/// Maximum number of elements per message, because the length of an attribute has 16 bits.
const ELEMENTS_PER_MESSAGE: usize = 1_000;

/// Data type ids that `nft` uses to display elements. The kernel does not interpret them.
pub(crate) mod type_id {
    pub(crate) const ADDRESS: u32 = 7;
    pub(crate) const PORT: u32 = 13;
    pub(crate) const INTERFACE: u32 = 41;
    /// Bits per field in the type id of a concatenation.
    pub(crate) const BITS: u32 = 6;
}

/// Creates or replaces the whole table atomically.
pub(crate) fn replace_table(ruleset: &Ruleset) -> Batch {
    let mut batch = Batch::default();
    let mut on_table = |operation, flags, what: &str| {
        batch.add(operation, flags, format!("{what} table {TABLE}"), |body| {
            body.text(ANY_TABLE, TABLE).number(table::FLAGS, 0);
        });
    };
    // Deleting a missing table fails, so create it first.
    on_table(operation::NEW_TABLE, flag::CREATE, "create");
    on_table(operation::DEL_TABLE, 0, "delete");
    on_table(operation::NEW_TABLE, flag::CREATE, "create");
    // Counters and sets must exist before the rules that refer to them.
    for name in &ruleset.counters {
        batch.add(operation::NEW_OBJECT, flag::CREATE, format!("counter {name}"), |body| {
            body.text(ANY_TABLE, TABLE).text(object::NAME, name);
            body.number(object::TYPE, object::TYPE_COUNTER).nest(object::DATA, |_| {});
        });
    }
    for (id, (name, set)) in (1..).zip(&ruleset.sets) {
        add_set(&mut batch, id, name, set);
        add_elements(&mut batch, operation::NEW_ELEMENT, name, &set.elements);
    }
    for (name, chain) in &ruleset.chains {
        add_chain(&mut batch, name, chain);
        for (position, rule) in (1..).zip(&chain.rules) {
            add_rule(&mut batch, name, position, rule);
        }
    }
    batch
}

/// Deletes the table. The kernel rejects this if the table does not exist.
pub(crate) fn delete_table() -> Batch {
    let mut batch = Batch::default();
    batch.add(operation::DEL_TABLE, 0, format!("delete table {TABLE}"), |body| {
        body.text(ANY_TABLE, TABLE);
    });
    batch
}

/// Deletes and adds elements.
pub(crate) fn elements(delta: &Delta) -> Batch {
    let mut batch = Batch::default();
    // Delete first: a map key whose value changes is in both lists.
    for (set, elements) in &delta.removed {
        if element_timeout(set).is_some() {
            // The element may have expired, and deleting a missing one fails.
            add_elements(&mut batch, operation::NEW_ELEMENT, set, elements);
        }
        add_elements(&mut batch, operation::DEL_ELEMENT, set, elements);
    }
    for (set, elements) in &delta.added {
        add_elements(&mut batch, operation::NEW_ELEMENT, set, elements);
    }
    batch
}

fn add_set(batch: &mut Batch, id: u32, name: &str, set: &Set) {
    batch.add(operation::NEW_SET, flag::CREATE, format!("set {name}"), |body| {
        let key_type =
            set.fields.iter().fold(0, |all, field| all << type_id::BITS | type_id(*field));
        body.text(ANY_TABLE, TABLE).text(set::NAME, name);
        body.number(set::FLAGS, set_flags(name));
        if is_map(name) {
            body.number(set::DATA_TYPE, type_id::ADDRESS)
                .number(set::DATA_LEN, len(Field::Address.width()));
        }
        if let Some(timeout) = element_timeout(name) {
            body.bytes(set::TIMEOUT, &(timeout.as_millis() as u64).to_be_bytes());
        }
        body.number(set::KEY_TYPE, key_type).number(set::KEY_LEN, len(set.key_len()));
        body.number(set::ID, id);
    });
}

/// `NFT_SET_CONCAT` is omitted: only ranges need it, and Linux before 5.7 rejects it.
pub(crate) fn set_flags(name: &str) -> u32 {
    let map = if is_map(name) { set::FLAG_MAP } else { 0 };
    let timeout = if element_timeout(name).is_some() { set::FLAG_TIMEOUT } else { 0 };
    map | timeout
}

fn add_elements(batch: &mut Batch, operation: u16, name: &str, elements: &BTreeSet<Element>) {
    let is_new = operation == operation::NEW_ELEMENT;
    let (flags, verb) = if is_new { (flag::CREATE, "add to") } else { (0, "delete from") };
    let value_len = if is_map(name) { Field::Address.width() } else { 0 };
    let elements: Vec<&Element> = elements.iter().collect();
    for some in elements.chunks(ELEMENTS_PER_MESSAGE) {
        batch.add(operation, flags, format!("{verb} set {name}"), |body| {
            body.text(ANY_TABLE, TABLE).text(element::SET, name);
            body.nest(element::ELEMENTS, |list| {
                for element in some {
                    let (key, value) = element.split_at(element.len() - value_len);
                    add_element(list, key, if is_new { value } else { &[] });
                }
            });
        });
    }
}

fn add_element(list: &mut Body, key: &[u8], value: &[u8]) {
    list.nest(LIST_ITEM, |item| {
        item.nest(element::KEY, |data| _ = data.bytes(element::VALUE, key));
        if !value.is_empty() {
            item.nest(element::DATA, |data| _ = data.bytes(element::VALUE, value));
        }
    });
}

fn add_chain(batch: &mut Batch, name: &str, chain: &Chain) {
    batch.add(operation::NEW_CHAIN, flag::CREATE, format!("chain {name}"), |body| {
        body.text(ANY_TABLE, TABLE).text(chain::NAME, name);
        body.nest(chain::HOOK, |hook| {
            hook.number(chain::HOOK_NUMBER, hook_number(chain.hook));
            hook.number(chain::HOOK_PRIORITY, chain.priority.cast_unsigned());
        });
        body.number(chain::POLICY, verdict::ACCEPT).text(chain::TYPE, kind_name(chain.kind));
    });
}

fn add_rule(batch: &mut Batch, chain: &str, position: u32, rule: &Rule) {
    let name = format!("rule {position} of chain {chain} ({rule})");
    batch.add(operation::NEW_RULE, flag::CREATE | flag::APPEND, name, |body| {
        body.text(ANY_TABLE, TABLE).text(rule::CHAIN, chain);
        body.nest(rule::EXPRESSIONS, |list| {
            rule.0.iter().for_each(|step| expr::write(list, step));
        });
    });
}

fn type_id(field: Field) -> u32 {
    match field {
        Field::Address => type_id::ADDRESS,
        Field::Interface => type_id::INTERFACE,
        Field::Port => type_id::PORT,
    }
}

fn len(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

/// `enum nf_inet_hooks` of linux/netfilter.h.
pub(crate) fn hook_number(hook: Hook) -> u32 {
    match hook {
        Hook::Prerouting => 0,
        Hook::Input => 1,
        Hook::Forward => 2,
        Hook::Output => 3,
        Hook::Postrouting => 4,
    }
}

/// Returns the kernel's name of a chain type.
pub(crate) fn kind_name(kind: ChainKind) -> &'static str {
    match kind {
        ChainKind::Filter => "filter",
        ChainKind::Nat => "nat",
    }
}
