//! Parser of the PROXY protocol header, in which a load balancer passes on the client's address
//! (HAProxy's `proxy-protocol.txt`, 2.1 and 2.2).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

/// Maximum length of a version 1 header, including CRLF (2.1).
const V1_MAX_LEN: usize = 107;
/// Maximum accepted length of a version 2 header, including TLVs.
const V2_MAX_LEN: usize = 4096;
const V1_PREFIX: &[u8] = b"PROXY ";
const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// Bytes of version 2 before the addresses.
const V2_FIXED_LEN: usize = 16;

/// A complete header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProxyHeader {
    /// Length in bytes. Application data follows.
    pub length: usize,
    /// `None` for the load balancer's own connections and for unknown address families.
    pub addrs: Option<ConnectionAddrs>,
}

/// The addresses of the original client connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionAddrs {
    pub client: SocketAddr,
    /// The address that the client connected to.
    pub local: SocketAddr,
}

/// The input does not start with a valid PROXY header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidProxyHeader;

/// Parses the header at the start of `bytes`. Returns `None` if it is incomplete, in which case all
/// of `bytes` belong to it.
///
/// # Errors
/// Fails if the header is malformed or too long.
pub fn read_proxy_header(bytes: &[u8]) -> Result<Option<ProxyHeader>, InvalidProxyHeader> {
    if could_start_with(bytes, V1_PREFIX) {
        parse_v1(bytes)
    } else if could_start_with(bytes, SIGNATURE) {
        parse_v2(bytes)
    } else {
        Err(InvalidProxyHeader)
    }
}

/// Returns true if either argument is a prefix of the other.
fn could_start_with(bytes: &[u8], with: &[u8]) -> bool {
    bytes.iter().zip(with).all(|(one, other)| one == other)
}

/// Parses the text format (version 1).
fn parse_v1(bytes: &[u8]) -> Result<Option<ProxyHeader>, InvalidProxyHeader> {
    let window = &bytes[..bytes.len().min(V1_MAX_LEN)];
    let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
        // CR is only valid directly before the final LF.
        let is_over = window[..window.len().saturating_sub(1)].contains(&b'\r');
        let is_legal = window.len() < V1_MAX_LEN && !is_over;
        return if is_legal { Ok(None) } else { Err(InvalidProxyHeader) };
    };
    let text = window[..end].strip_suffix(b"\r").ok_or(InvalidProxyHeader)?;
    let text = std::str::from_utf8(text).map_err(|_| InvalidProxyHeader)?;
    let text = text.strip_prefix("PROXY ").ok_or(InvalidProxyHeader)?;
    let words: Vec<&str> = text.split(' ').collect();
    let addrs = match words[..] {
        // The specification requires ignoring the rest of the line.
        ["UNKNOWN", ..] => None,
        ["TCP4", from, to, from_port, to_port] => {
            Some(parse_addrs::<Ipv4Addr>(from, to, from_port, to_port)?)
        }
        ["TCP6", from, to, from_port, to_port] => {
            Some(parse_addrs::<Ipv6Addr>(from, to, from_port, to_port)?)
        }
        _ => return Err(InvalidProxyHeader),
    };
    Ok(Some(ProxyHeader { length: end + 1, addrs }))
}

/// Parses the addresses of a version 1 header, which must both be of the family `Ip`.
fn parse_addrs<Ip: FromStr + Into<IpAddr>>(
    from: &str,
    to: &str,
    from_port: &str,
    to_port: &str,
) -> Result<ConnectionAddrs, InvalidProxyHeader> {
    let address = |ip: &str, port: &str| {
        if !port.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(InvalidProxyHeader);
        }
        let port = port.parse::<u16>().ok();
        ip.parse::<Ip>().ok().zip(port).map(SocketAddr::from).ok_or(InvalidProxyHeader)
    };
    Ok(ConnectionAddrs { client: address(from, from_port)?, local: address(to, to_port)? })
}

/// Parses the binary format (version 2).
fn parse_v2(bytes: &[u8]) -> Result<Option<ProxyHeader>, InvalidProxyHeader> {
    let at = |index: usize| bytes.get(index).copied();
    // Version in the upper half, command in the lower.
    let is_local_command = match at(12) {
        None | Some(0x21) => false,
        Some(0x20) => true,
        Some(_) => return Err(InvalidProxyHeader),
    };
    // Family in the upper half, transport in the lower.
    if at(13).is_some_and(|kind| kind >> 4 > 3 || kind & 0xf > 2) {
        return Err(InvalidProxyHeader);
    }
    let (Some(kind), Some(high), Some(low)) = (at(13), at(14), at(15)) else { return Ok(None) };
    let length = V2_FIXED_LEN + usize::from(u16::from_be_bytes([high, low]));
    if length > V2_MAX_LEN {
        return Err(InvalidProxyHeader);
    }
    let Some(rest) = bytes.get(V2_FIXED_LEN..length) else { return Ok(None) };
    let addrs = if is_local_command { None } else { addresses(kind, rest)? };
    Ok(Some(ProxyHeader { length, addrs }))
}

/// Parses the address block. The TLVs after it are ignored.
fn addresses(kind: u8, rest: &[u8]) -> Result<Option<ConnectionAddrs>, InvalidProxyHeader> {
    let addrs = match (kind >> 4, kind & 0xf) {
        // The family or the transport is unspecified.
        (0, _) | (_, 0) => return Ok(None),
        (1, _) => {
            let (from, to, ports) = split::<4>(rest).ok_or(InvalidProxyHeader)?;
            (Ipv4Addr::from(from).into(), Ipv4Addr::from(to).into(), ports)
        }
        (2, _) => {
            let (from, to, ports) = split::<16>(rest).ok_or(InvalidProxyHeader)?;
            (Ipv6Addr::from(from).into(), Ipv6Addr::from(to).into(), ports)
        }
        // Paths of unix sockets.
        _ if rest.len() < 216 => return Err(InvalidProxyHeader),
        _ => return Ok(None),
    };
    let (from, to, [from_port, to_port]) = addrs;
    let client = SocketAddr::new(from, from_port);
    let local = SocketAddr::new(to, to_port);
    Ok(Some(ConnectionAddrs { client, local }))
}

/// Two addresses of `N` bytes and two ports.
fn split<const N: usize>(rest: &[u8]) -> Option<([u8; N], [u8; N], [u16; 2])> {
    let (from, rest) = rest.split_first_chunk::<N>()?;
    let (to, rest) = rest.split_first_chunk::<N>()?;
    let (from_port, rest) = rest.split_first_chunk::<2>()?;
    let (to_port, _) = rest.split_first_chunk::<2>()?;
    Some((*from, *to, [u16::from_be_bytes(*from_port), u16::from_be_bytes(*to_port)]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn addrs(client: &str, local: &str) -> Option<ConnectionAddrs> {
        let parse = |text: &str| text.parse().expect("an address");
        Some(ConnectionAddrs { client: parse(client), local: parse(local) })
    }

    fn version2(command: u8, kind: u8, rest: &[u8]) -> Vec<u8> {
        let length = u16::try_from(rest.len()).expect("short").to_be_bytes();
        [SIGNATURE, &[command, kind], &length, rest].concat()
    }

    #[test]
    fn lines_are_read() {
        let four = addrs("192.0.2.1:56324", "192.0.2.2:443");
        let six = addrs("[2001:db8::1]:1", "[2001:db8::2]:65535");
        for (text, wanted) in [
            ("PROXY TCP4 192.0.2.1 192.0.2.2 56324 443\r\n", Some(four)),
            ("PROXY TCP6 2001:db8::1 2001:db8::2 1 65535\r\n", Some(six)),
            ("PROXY UNKNOWN\r\n", Some(None)),
            ("PROXY UNKNOWN ffff::1 ffff::2 1 2\r\n", Some(None)),
            ("PROXY TCP4 192.0.2.1 192.0.2.2 56324\r\n", None),
            ("PROXY TCP4 192.0.2.1 192.0.2.2 56324 443 1\r\n", None),
            ("PROXY TCP4 192.0.2.1 192.0.2.2 56324 65536\r\n", None),
            ("PROXY TCP4 192.0.2.1 192.0.2.2 +1 443\r\n", None),
            ("PROXY TCP4 ::1 ::2 1 2\r\n", None),
            ("PROXY TCP6 192.0.2.1 192.0.2.2 1 2\r\n", None),
            ("PROXY UDP4 192.0.2.1 192.0.2.2 1 2\r\n", None),
            ("PROXY TCP4  192.0.2.1 192.0.2.2 1 2\r\n", None),
            ("PROXY UNKNOWN\n", None),
            ("PROXY UNKNOWN\rx\r\n", None),
            ("GET / HTTP/1.1\r\n", None),
        ] {
            let found = read_proxy_header(text.as_bytes());
            let wanted = wanted.map(|addrs| Some(ProxyHeader { length: text.len(), addrs }));
            assert_eq!(found, wanted.ok_or(InvalidProxyHeader), "{text:?}");
        }
        let long = format!("PROXY UNKNOWN {}", "x".repeat(V1_MAX_LEN));
        assert_eq!(read_proxy_header(long.as_bytes()), Err(InvalidProxyHeader));
    }

    #[test]
    fn binary_headers_are_read() {
        let mut four = vec![192, 0, 2, 1, 192, 0, 2, 2, 0xdc, 4, 1, 0xbb];
        let wanted = addrs("192.0.2.1:56324", "192.0.2.2:443");
        let mut six = [0; 36];
        (six[15], six[31], six[33], six[35]) = (1, 2, 80, 81);
        for (command, kind, rest, wanted) in [
            (0x21, 0x11, &four[..], Some(wanted)),
            (0x21, 0x21, &six[..], Some(addrs("[::1]:80", "[::2]:81"))),
            (0x20, 0x11, &four[..], Some(None)),
            (0x20, 0x00, &[][..], Some(None)),
            (0x21, 0x00, &[1, 2, 3][..], Some(None)),
            (0x21, 0x31, &[0; 216][..], Some(None)),
            (0x21, 0x31, &[0; 215][..], None),
            (0x21, 0x11, &four[..11], None),
            (0x21, 0x21, &four[..], None),
            (0x22, 0x11, &four[..], None),
            (0x11, 0x11, &four[..], None),
            (0x21, 0x41, &four[..], None),
            (0x21, 0x13, &four[..], None),
            (0x21, 0x11, &[0; V2_MAX_LEN][..], None),
        ] {
            let bytes = version2(command, kind, rest);
            let wanted = wanted.map(|addrs| Some(ProxyHeader { length: bytes.len(), addrs }));
            let found = read_proxy_header(&bytes);
            assert_eq!(found, wanted.ok_or(InvalidProxyHeader), "{command:x} {kind:x} {rest:?}");
        }
        // A TLV after the addresses.
        four.extend([4, 0, 1, 0]);
        let found = read_proxy_header(&version2(0x21, 0x11, &four));
        assert_eq!(found, Ok(Some(ProxyHeader { length: 32, addrs: wanted })));
    }

    fn header() -> impl Strategy<Value = Vec<u8>> {
        let four = (any::<[u8; 4]>(), any::<[u8; 4]>(), any::<u16>(), any::<u16>());
        let text = four.prop_map(|(from, to, one, two)| {
            let from = Ipv4Addr::from(from);
            let to = Ipv4Addr::from(to);
            format!("PROXY TCP4 {from} {to} {one} {two}\r\n").into_bytes()
        });
        let rest = prop::collection::vec(any::<u8>(), 36..200);
        let kind = prop::sample::select(vec![0x00, 0x11, 0x12, 0x21, 0x22]);
        let command = prop::sample::select(vec![0x20, 0x21]);
        let binary =
            (command, kind, rest).prop_map(|(command, kind, rest)| version2(command, kind, &rest));
        prop_oneof![text, binary]
    }

    proptest! {
        #[test]
        fn arbitrary_input_does_not_panic(
            bytes in prop::collection::vec(any::<u8>(), 0..300),
            begin in 0..3,
        ) {
            let begin = [&b""[..], V1_PREFIX, SIGNATURE][begin as usize];
            let bytes = [begin, &bytes].concat();
            if let Ok(Some(found)) = read_proxy_header(&bytes) {
                prop_assert!(found.length <= bytes.len());
            }
        }

        #[test]
        fn a_header_is_complete_with_its_last_byte_and_not_before(
            header in header(),
            rest in prop::collection::vec(any::<u8>(), 0..20),
        ) {
            for end in 0..header.len() {
                prop_assert_eq!(read_proxy_header(&header[..end]), Ok(None));
            }
            let found = read_proxy_header(&header).expect("a header").expect("all of it");
            prop_assert_eq!(found.length, header.len());
            let more = [&header[..], &rest].concat();
            prop_assert_eq!(read_proxy_header(&more), Ok(Some(found)));
        }
    }
}
