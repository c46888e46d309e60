//! Encodes and decodes rule expressions as netlink attributes.
//!
//! Decoding is strict: an expression with an attribute or value that we never write is foreign, so
//! a different rule is never mistaken for ours. Literal attribute numbers are those of `enum
//! nft_<expression>_attributes` in linux/netfilter/nf_tables.h.

use crate::attribute_reader::AttributeReader;
use crate::constants::family;
use crate::wire::{Body, attributes, find, text};
use jaco_firewall_core::{
    AddressField, Compare, CtKey, Expr, HeaderBase, MetaKey, Register, Verdict,
};

/// `NFTA_EXPR_NAME`, `NFTA_EXPR_DATA`, `NFTA_LIST_ELEM`.
const NAME: u16 = 1;
const DATA: u16 = 2;
const ITEM: u16 = 1;

/// `NFTA_DATA_VALUE`, `NFTA_DATA_VERDICT`, `NFTA_VERDICT_CODE`.
const VALUE: u16 = 1;
const VERDICT: u16 = 2;
const CODE: u16 = 1;

/// `enum nft_meta_keys`.
const META_IN_NAME: u32 = 6;
const META_OUT_NAME: u32 = 7;
const META_FAMILY: u32 = 15;
const META_PROTOCOL: u32 = 16;

/// `enum nft_ct_keys`.
const CT_STATE: u32 = 0;
const CT_STATUS: u32 = 2;
const CT_DESTINATION_PORT: u32 = 12;

/// `IP_CT_DIR_ORIGINAL`, the direction from the client to the server.
const CT_ORIGINAL: u8 = 0;

/// `enum nft_payload_bases`.
const NETWORK: u32 = 1;
const TRANSPORT: u32 = 2;

/// `NFT_RT_TCPMSS`, `NFT_BYTEORDER_HTON`, `NFT_EXTHDR_OP_TCPOPT`, `NFT_OBJECT_COUNTER`.
const ROUTE_MSS: u32 = 3;
const TO_NETWORK: u32 = 1;
const TCP_OPTION: u32 = 1;
const COUNTER: u32 = 1;

/// Kind of the TCP MSS option, and offset and length of its value (RFC 9293).
const MSS_OPTION: u8 = 2;
const MSS_OFFSET: u32 = 2;
const MSS_LEN: u32 = 2;

/// `NF_NAT_RANGE_PROTO_RANDOM_FULLY`.
const RANDOM: u32 = 16;

/// `NF_NAT_RANGE_MAP_IPS`, which newer kernels add to NAT expressions automatically.
const MAP_ADDRESSES: u32 = 1;

/// The attributes of [`Expr::StoreDscp`]: base, offset, length, `NFT_PAYLOAD_CSUM_INET`, and the
/// offset of the checksum.
const STORE_DSCP: [(u16, u32); 5] = [(2, NETWORK), (3, 0), (4, 2), (6, 1), (7, 10)];

/// `NFT_REG_VERDICT`.
const REGISTER_VERDICT: u32 = 0;

/// Adds an expression to a list.
pub(crate) fn write(list: &mut Body, expr: &Expr) {
    list.nest(ITEM, |item| _ = item.text(NAME, name(expr)).nest(DATA, |data| fill(data, expr)));
}

/// Returns the kernel's name of an expression.
fn name(expr: &Expr) -> &str {
    match expr {
        Expr::Meta { .. } => "meta",
        Expr::Payload { .. } | Expr::StoreDscp { .. } => "payload",
        Expr::Ct { .. } => "ct",
        Expr::Mask { .. } | Expr::SetBits { .. } => "bitwise",
        Expr::Cmp { .. } => "cmp",
        Expr::Lookup { .. } | Expr::Map { .. } => "lookup",
        Expr::Nat { .. } => "nat",
        Expr::Count(_) => "objref",
        Expr::Masquerade { .. } => "masq",
        Expr::RouteMss { .. } => "rt",
        Expr::ToNetworkOrder { .. } => "byteorder",
        Expr::ClampMss { .. } => "exthdr",
        Expr::Verdict(_) => "immediate",
        // Never written. The kernel would reject the unknown name.
        Expr::Foreign(what) => what,
    }
}

fn fill(data: &mut Body, expr: &Expr) {
    match expr {
        Expr::Meta { key, to } => {
            _ = data.number(1, encode_register(*to)).number(2, meta_number(*key))
        }
        Expr::Payload { base, offset, len, to } => {
            data.number(1, encode_register(*to)).number(2, base_number(*base));
            data.number(3, *offset).number(4, *len);
        }
        Expr::Ct { key, to } => {
            data.number(1, encode_register(*to)).number(2, ct_number(*key));
            if *key == CtKey::OriginalPort {
                data.bytes(3, &[CT_ORIGINAL]);
            }
        }
        Expr::Mask { at, mask } => write_bitwise(data, *at, mask, &vec![0; mask.len()]),
        // The kernel computes `(x & mask) ^ xor`, so OR is `(x & !bits) ^ bits`.
        Expr::SetBits { at, bits } => write_bitwise(data, *at, &inverted(bits), bits),
        Expr::StoreDscp { at } => {
            data.number(5, encode_register(*at));
            STORE_DSCP.into_iter().for_each(|(attribute, value)| _ = data.number(attribute, value));
        }
        Expr::Map { set, at, to } => {
            _ = data.text(1, set).number(2, encode_register(*at)).number(3, encode_register(*to))
        }
        Expr::Nat { end, at } => {
            data.number(1, u32::from(*end == AddressField::Destination))
                .number(2, family::IPV4.into());
            data.number(3, encode_register(*at)).number(4, encode_register(*at));
        }
        Expr::Cmp { at, with, value } => {
            data.number(1, encode_register(*at)).number(2, u32::from(*with == Compare::NotEqual));
            data.nest(3, |inner| _ = inner.bytes(VALUE, value));
        }
        Expr::Lookup { set, at, inverted } => {
            data.text(1, set).number(2, encode_register(*at)).number(5, u32::from(*inverted));
        }
        Expr::Count(name) => _ = data.number(1, COUNTER).text(2, name),
        Expr::Masquerade { random: true } => _ = data.number(1, RANDOM),
        Expr::Masquerade { random: false } | Expr::Foreign(_) => {}
        Expr::RouteMss { to } => _ = data.number(1, encode_register(*to)).number(2, ROUTE_MSS),
        Expr::ToNetworkOrder { at } => {
            data.number(1, encode_register(*at))
                .number(2, encode_register(*at))
                .number(3, TO_NETWORK);
            data.number(4, MSS_LEN).number(5, MSS_LEN);
        }
        Expr::ClampMss { at } => {
            data.bytes(2, &[MSS_OPTION]).number(3, MSS_OFFSET).number(4, MSS_LEN);
            data.number(6, TCP_OPTION).number(7, encode_register(*at));
        }
        Expr::Verdict(verdict) => {
            let code = u32::from(*verdict == Verdict::Accept);
            data.number(1, REGISTER_VERDICT);
            data.nest(2, |inner| _ = inner.nest(VERDICT, |verdict| _ = verdict.number(CODE, code)));
        }
    }
}

fn inverted(bits: &[u8]) -> Vec<u8> {
    bits.iter().map(|byte| !byte).collect()
}

fn write_bitwise(data: &mut Body, at: Register, mask: &[u8], xor: &[u8]) {
    let len = u32::try_from(mask.len()).unwrap_or(u32::MAX);
    data.number(1, encode_register(at)).number(2, encode_register(at)).number(3, len);
    data.nest(4, |inner| _ = inner.bytes(VALUE, mask));
    data.nest(5, |inner| _ = inner.bytes(VALUE, xor));
}

/// Reads the expressions of a rule.
pub(crate) fn read_all(list: &[u8]) -> Vec<Expr> {
    attributes(list).map(|(_, item)| read(item)).collect()
}

fn read(item: &[u8]) -> Expr {
    let name = find(item, NAME).map(text).unwrap_or_default();
    let data = find(item, DATA).unwrap_or_default();
    decode(&name, data).unwrap_or_else(|| {
        Expr::Foreign(format!("{name} {}", hex::encode(data)).trim_end().to_owned())
    })
}

/// Decodes an expression; `None` if it is not one that we write.
fn decode(name: &str, data: &[u8]) -> Option<Expr> {
    let mut fields = AttributeReader::new(data);
    let expr = match name {
        "meta" => Expr::Meta {
            to: decode_register(fields.number(1)?)?,
            key: meta_key(fields.number(2)?)?,
        },
        "payload" => read_payload(&mut fields)?,
        "nat" => read_nat(&mut fields)?,
        "ct" => {
            let key = ct_key(fields.number(2)?, fields.bytes(3))?;
            Expr::Ct { to: decode_register(fields.number(1)?)?, key }
        }
        "bitwise" => read_bitwise(&mut fields)?,
        "cmp" => {
            let at = decode_register(fields.number(1)?)?;
            let with = match fields.number(2)? {
                0 => Compare::Equal,
                1 => Compare::NotEqual,
                _ => return None,
            };
            Expr::Cmp { at, with, value: find(fields.bytes(3)?, VALUE)?.to_vec() }
        }
        "lookup" => {
            let set = text(fields.bytes(1)?);
            let at = decode_register(fields.number(2)?)?;
            let flags = fields.number(5).unwrap_or(0);
            match fields.number(3) {
                Some(to) => Expr::Map { set, at, to: decode_register(to)? },
                None => Expr::Lookup { set, at, inverted: flag(flags, 1)? },
            }
        }
        "objref" => {
            fields.expect(1, COUNTER)?;
            Expr::Count(text(fields.bytes(2)?))
        }
        "masq" => Expr::Masquerade { random: flag(fields.number(1).unwrap_or(0), RANDOM)? },
        "rt" => {
            fields.expect(2, ROUTE_MSS)?;
            Expr::RouteMss { to: decode_register(fields.number(1)?)? }
        }
        "byteorder" => read_byteorder(&mut fields)?,
        "exthdr" => read_exthdr(&mut fields)?,
        "immediate" => {
            fields.expect(1, REGISTER_VERDICT)?;
            let mut verdict = AttributeReader::new(find(fields.bytes(2)?, VERDICT)?);
            let code = verdict.number(CODE)?;
            verdict.end()?;
            Expr::Verdict(if flag(code, 1)? { Verdict::Accept } else { Verdict::Drop })
        }
        _ => return None,
    };
    fields.end()?;
    Some(expr)
}

fn read_payload(fields: &mut AttributeReader<'_>) -> Option<Expr> {
    // A source register (attribute 5) distinguishes a store from a load.
    let Some(source) = fields.number(5) else {
        let to = decode_register(fields.number(1)?)?;
        let base = base_key(fields.number(2)?)?;
        return Some(Expr::Payload { to, base, offset: fields.number(3)?, len: fields.number(4)? });
    };
    STORE_DSCP.into_iter().try_for_each(|(attribute, value)| fields.expect(attribute, value))?;
    (fields.number(8).unwrap_or(0) == 0).then_some(Expr::StoreDscp { at: decode_register(source)? })
}

fn read_nat(fields: &mut AttributeReader<'_>) -> Option<Expr> {
    let end =
        if flag(fields.number(1)?, 1)? { AddressField::Destination } else { AddressField::Source };
    fields.expect(2, family::IPV4.into())?;
    let first = fields.number(3)?;
    fields.expect(4, first)?;
    flag(fields.number(7).unwrap_or(0), MAP_ADDRESSES)?;
    Some(Expr::Nat { end, at: decode_register(first)? })
}

fn read_bitwise(fields: &mut AttributeReader<'_>) -> Option<Expr> {
    let at = decode_register(fields.number(1)?)?;
    let mask = find(fields.bytes(4)?, VALUE)?.to_vec();
    let bits = find(fields.bytes(5)?, VALUE)?.to_vec();
    fields.expect(3, u32::try_from(mask.len()).ok()?)?;
    // Older kernels support only mask-and-xor and omit the operation attribute.
    if fields.number(6).unwrap_or(0) != 0 || decode_register(fields.number(2)?)? != at {
        return None;
    }
    if bits.iter().all(|byte| *byte == 0) {
        return Some(Expr::Mask { at, mask });
    }
    (mask == inverted(&bits)).then_some(Expr::SetBits { at, bits })
}

fn read_byteorder(fields: &mut AttributeReader<'_>) -> Option<Expr> {
    let at = decode_register(fields.number(1)?)?;
    for (attribute, value) in [(3, TO_NETWORK), (4, MSS_LEN), (5, MSS_LEN)] {
        fields.expect(attribute, value)?;
    }
    (decode_register(fields.number(2)?)? == at).then_some(Expr::ToNetworkOrder { at })
}

fn read_exthdr(fields: &mut AttributeReader<'_>) -> Option<Expr> {
    if fields.bytes(2)? != [MSS_OPTION] || fields.number(5).unwrap_or(0) != 0 {
        return None;
    }
    for (attribute, value) in [(3, MSS_OFFSET), (4, MSS_LEN), (6, TCP_OPTION)] {
        fields.expect(attribute, value)?;
    }
    Some(Expr::ClampMss { at: decode_register(fields.number(7)?)? })
}

/// Returns `Some(true)` if only `bit` is set, and `None` if any other bit is set.
fn flag(value: u32, bit: u32) -> Option<bool> {
    match value {
        0 => Some(false),
        value if value == bit => Some(true),
        _ => None,
    }
}

/// The kernel numbers 16-byte registers from 1 and 4-byte registers from 8. Both cover the same
/// memory.
fn encode_register(at: Register) -> u32 {
    let index = u32::from(at.0);
    if index % 4 == 0 { 1 + index / 4 } else { 8 + index }
}

fn decode_register(number: u32) -> Option<Register> {
    let index = match number {
        1..=4 => (number - 1) * 4,
        8..=23 => number - 8,
        _ => return None,
    };
    u8::try_from(index).ok().map(Register)
}

fn meta_number(key: MetaKey) -> u32 {
    match key {
        MetaKey::InName => META_IN_NAME,
        MetaKey::OutName => META_OUT_NAME,
        MetaKey::Family => META_FAMILY,
        MetaKey::Protocol => META_PROTOCOL,
    }
}

fn meta_key(number: u32) -> Option<MetaKey> {
    Some(match number {
        META_IN_NAME => MetaKey::InName,
        META_OUT_NAME => MetaKey::OutName,
        META_FAMILY => MetaKey::Family,
        META_PROTOCOL => MetaKey::Protocol,
        _ => return None,
    })
}

fn base_number(base: HeaderBase) -> u32 {
    match base {
        HeaderBase::Network => NETWORK,
        HeaderBase::Transport => TRANSPORT,
    }
}

fn base_key(number: u32) -> Option<HeaderBase> {
    match number {
        NETWORK => Some(HeaderBase::Network),
        TRANSPORT => Some(HeaderBase::Transport),
        _ => None,
    }
}

fn ct_number(key: CtKey) -> u32 {
    match key {
        CtKey::State => CT_STATE,
        CtKey::Status => CT_STATUS,
        CtKey::OriginalPort => CT_DESTINATION_PORT,
    }
}

fn ct_key(number: u32, direction: Option<&[u8]>) -> Option<CtKey> {
    match (number, direction) {
        (CT_STATE, None) => Some(CtKey::State),
        (CT_STATUS, None) => Some(CtKey::Status),
        (CT_DESTINATION_PORT, Some([CT_ORIGINAL])) => Some(CtKey::OriginalPort),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_firewall_core::{Policy, Prefix, ruleset};
    use std::net::Ipv4Addr;

    fn rules() -> Vec<(Vec<Expr>, Vec<u8>)> {
        let pool = Prefix::new(Ipv4Addr::new(10, 80, 0, 0), 12);
        let mut policy = Policy::closed(pool, Prefix::new(pool.base(), 19));
        policy.block_lengths = [26].into();
        policy.block_metadata = true;
        let rules = ruleset(&policy).chains.into_values().flat_map(|chain| chain.rules);
        let written = rules.map(|rule| {
            let mut list = Body::default();
            rule.0.iter().for_each(|expr| write(&mut list, expr));
            (rule.0, list.0)
        });
        written.collect()
    }

    #[test]
    fn expressions_are_read_as_written() {
        for (exprs, bytes) in rules() {
            assert_eq!(read_all(&bytes), exprs);
        }
    }

    #[test]
    fn no_cut_or_damaged_rule_passes_for_another_or_panics() {
        for (exprs, bytes) in rules() {
            for cut in 0..bytes.len() {
                assert_ne!(read_all(&bytes[..cut]), exprs);
            }
            for position in 0..bytes.len() {
                for bit in 0..8 {
                    let mut damaged = bytes.clone();
                    damaged[position] ^= 1 << bit;
                    let _whatever = read_all(&damaged);
                }
            }
        }
    }

    #[test]
    fn what_we_never_write_is_foreign() {
        let foreign = |name: &str, fill: &dyn Fn(&mut Body)| {
            let mut list = Body::default();
            list.nest(ITEM, |item| _ = item.text(NAME, name).nest(DATA, |data| fill(data)));
            matches!(read_all(&list.0).as_slice(), [Expr::Foreign(_)])
        };
        assert!(foreign("limit", &|_| {}));
        assert!(foreign("meta", &|data| _ = data.number(1, 1).number(2, 3)));
        // A verdict map lookup, a greater-than comparison and a jump.
        assert!(foreign("lookup", &|data| _ = data.text(1, "s").number(2, 1).number(3, 0)));
        assert!(foreign("cmp", &|data| {
            data.number(1, 1).number(2, 4).nest(3, |inner| _ = inner.bytes(VALUE, &[1]));
        }));
        assert!(foreign("immediate", &|data| {
            data.number(1, 0).nest(2, |inner| {
                inner.nest(VERDICT, |verdict| {
                    _ = verdict.number(CODE, (-3_i32).cast_unsigned()).text(2, "x")
                });
            });
        }));
    }
}
