//! Reads our table from the kernel and decodes it into a [`Ruleset`].
//!
//! Parts that a ruleset cannot represent go into `Ruleset::foreign`, so they count as differences.

use crate::attribute_reader::AttributeReader;
use crate::constants::{
    ANY_TABLE, LIST_ITEM, chain, element, family, object, operation, rule, set,
};
use crate::constants::{subsystem, table, verdict};
use crate::encode::{hook_number, kind_name, set_flags, type_id};
use crate::error::Error;
use crate::expr;
use crate::socket::Socket;
use crate::wire::{attributes, find, number, text};
use jaco_firewall_core::{
    Chain, ChainKind, Element, Field, Hook, Rule, Ruleset, Set, TABLE, TableSnapshot,
    element_timeout,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// The kernel stores a timeout in its own ticks, and may return it rounded.
const TIMEOUT_PRECISION: Duration = Duration::from_millis(100);

/// Reads the whole table. Fails with `Error::Conflict` if the generation changes meanwhile.
pub(crate) fn read(socket: &mut Socket) -> Result<TableSnapshot, Error> {
    let generation = socket.generation()?;
    let found = read_table(socket);
    // Checked before `found`, because a concurrent write may have caused its error.
    if socket.generation()? != generation {
        return Err(Error::Conflict);
    }
    Ok(TableSnapshot { ruleset: found?, generation })
}

fn read_table(socket: &mut Socket) -> Result<Option<Ruleset>, Error> {
    let body = socket.get(operation::GET_TABLE, |body| _ = body.text(ANY_TABLE, TABLE))?;
    let Some(body) = body else { return Ok(None) };
    let mut ruleset = Ruleset::default();
    match find(&body, table::FLAGS).and_then(number) {
        None | Some(0) => {}
        Some(flags) => _ = ruleset.foreign.insert(format!("the table has flags {flags:#x}")),
    }
    for body in list(socket, operation::GET_OBJECT)? {
        read_object(&body, &mut ruleset);
    }
    for body in list(socket, operation::GET_SET)? {
        if let Some(name) = read_set(&body, &mut ruleset) {
            read_elements(socket, &name, &mut ruleset)?;
        }
    }
    // Older kernels list the chains of all tables.
    for body in list(socket, operation::GET_CHAIN)? {
        if find(&body, ANY_TABLE).map(text).as_deref() == Some(TABLE) {
            read_chain(&body, &mut ruleset);
        }
    }
    for body in list(socket, operation::GET_RULE)? {
        let chain = find(&body, rule::CHAIN).map(text).unwrap_or_default();
        let exprs = expr::read_all(find(&body, rule::EXPRESSIONS).unwrap_or_default());
        match ruleset.chains.get_mut(&chain) {
            Some(chain) => chain.rules.push(Rule(exprs)),
            None => _ = ruleset.foreign.insert(format!("a rule of chain {chain}")),
        }
    }
    Ok(Some(ruleset))
}

fn list(socket: &mut Socket, operation: u16) -> Result<Vec<Vec<u8>>, Error> {
    socket.list(subsystem::NFTABLES, operation, family::INET, |body| {
        body.text(ANY_TABLE, TABLE);
    })
}

fn read_object(body: &[u8], ruleset: &mut Ruleset) {
    let name = find(body, object::NAME).map(text).unwrap_or_default();
    if find(body, object::TYPE).and_then(number) == Some(object::TYPE_COUNTER) {
        ruleset.counters.insert(name);
    } else {
        ruleset.foreign.insert(format!("object {name}"));
    }
}

/// Decodes a set without its elements. Returns its name unless the set is foreign.
fn read_set(body: &[u8], ruleset: &mut Ruleset) -> Option<String> {
    let name = find(body, set::NAME).map(text).unwrap_or_default();
    let flags = find(body, set::FLAGS).and_then(number).unwrap_or(0);
    let key_type = find(body, set::KEY_TYPE).and_then(number).unwrap_or(0);
    let fields = fields(key_type).unwrap_or_default();
    let set = Set { fields, elements: BTreeSet::new() };
    let key_len = find(body, set::KEY_LEN).and_then(number).unwrap_or(0);

    let has_len = usize::try_from(key_len).is_ok_and(|len| len == set.key_len());
    // `FLAG_CONCAT` is ignored, because tables written by older JACO releases have it.
    if flags & !set::FLAG_CONCAT != set_flags(&name) || !has_len || set.fields.is_empty() {
        ruleset.foreign.insert(format!("set {name} of flags {flags:#x}, type {key_type:#x}"));
        return None;
    }
    if !is_timeout_of(&name, find(body, set::TIMEOUT)) {
        ruleset.foreign.insert(format!("set {name} with another timeout"));
        return None;
    }
    ruleset.sets.insert(name.clone(), set);
    Some(name)
}

/// Returns true if an attribute, or its absence, is the timeout that this set should have.
fn is_timeout_of(set: &str, attribute: Option<&[u8]>) -> bool {
    let millis = attribute.and_then(<[u8]>::first_chunk).copied().map_or(0, u64::from_be_bytes);
    let expected = element_timeout(set).unwrap_or_default();
    Duration::from_millis(millis).abs_diff(expected) <= TIMEOUT_PRECISION
}

/// Splits the type id of a key into its fields.
fn fields(mut key_type: u32) -> Option<Vec<Field>> {
    let mut fields = Vec::new();
    while key_type != 0 {
        fields.push(match key_type & ((1 << type_id::BITS) - 1) {
            type_id::ADDRESS => Field::Address,
            type_id::PORT => Field::Port,
            type_id::INTERFACE => Field::Interface,
            _ => return None,
        });
        key_type >>= type_id::BITS;
    }
    fields.reverse();
    Some(fields)
}

fn read_elements(socket: &mut Socket, name: &str, ruleset: &mut Ruleset) -> Result<(), Error> {
    let bodies =
        socket.list(subsystem::NFTABLES, operation::GET_ELEMENT, family::INET, |body| {
            body.text(ANY_TABLE, TABLE).text(element::SET, name);
        })?;
    let lists = bodies.iter().filter_map(|body| find(body, element::ELEMENTS));
    let items = lists.flat_map(attributes).filter(|(kind, _)| *kind == LIST_ITEM);
    for (_, item) in items {
        match plain_element(name, item) {
            Some(key) => {
                if let Some(set) = ruleset.sets.get_mut(name) {
                    set.elements.insert(key);
                }
            }
            None => _ = ruleset.foreign.insert(format!("a special element of set {name}")),
        }
    }
    Ok(())
}

/// Decodes an element that has only a key, an optional value and the timeout of its set; `None` for
/// any other.
fn plain_element(set: &str, item: &[u8]) -> Option<Element> {
    let mut fields = AttributeReader::new(item);
    let mut key = find(fields.bytes(element::KEY)?, element::VALUE)?.to_vec();
    if let Some(data) = fields.bytes(element::DATA) {
        key.extend(find(data, element::VALUE)?);
    }
    // Some kernels repeat the set's timeout for each element.
    if fields.bytes(element::TIMEOUT).is_some_and(|own| !is_timeout_of(set, Some(own))) {
        return None;
    }
    fields.skip(&[element::EXPIRATION, element::PADDING]);
    fields.end()?;
    Some(key)
}

fn read_chain(body: &[u8], ruleset: &mut Ruleset) {
    let name = find(body, chain::NAME).map(text).unwrap_or_default();
    match base_chain(body) {
        Some(chain) => _ = ruleset.chains.insert(name, chain),
        None => _ = ruleset.foreign.insert(format!("chain {name}")),
    }
}

fn base_chain(body: &[u8]) -> Option<Chain> {
    let mut at = AttributeReader::new(find(body, chain::HOOK)?);
    let hook = at.number(chain::HOOK_NUMBER)?;
    let priority = at.number(chain::HOOK_PRIORITY)?.cast_signed();
    at.end()?;
    let hooks = [Hook::Prerouting, Hook::Input, Hook::Forward, Hook::Output, Hook::Postrouting];
    let hook = hooks.into_iter().find(|known| hook_number(*known) == hook)?;
    let kind = text(find(body, chain::TYPE)?);
    let kinds = [ChainKind::Filter, ChainKind::Nat];
    let kind = kinds.into_iter().find(|known| kind_name(*known) == kind)?;
    let accepts = find(body, chain::POLICY).and_then(number) == Some(verdict::ACCEPT);
    let flags = find(body, chain::FLAGS).and_then(number).unwrap_or(chain::FLAG_BASE);
    let is_plain = accepts && flags == chain::FLAG_BASE;
    is_plain.then(|| Chain { kind, hook, priority, rules: Vec::new() })
}
