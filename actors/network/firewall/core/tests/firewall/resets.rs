//! Tests of the packets that reset a client.

use jaco_firewall_core::{Resets, TcpConnection};
use proptest::prelude::*;
use std::net::SocketAddrV4;

const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;

fn connection(client_port: u16) -> TcpConnection {
    let client = SocketAddrV4::new([10, 81, 0, 2].into(), client_port);
    TcpConnection { client, server: "10.95.0.66:5432".parse().unwrap() }
}

/// Builds a client's segment, with `option_words` of IP options.
fn from_client(of: TcpConnection, flags: u8, acknowledged: u32, option_words: u8) -> Vec<u8> {
    let mut packet = vec![0x45 + option_words, 0, 0, 0, 0, 0, 0x40, 0, 64, 6, 0, 0];
    packet.extend(of.client.ip().octets());
    packet.extend(of.server.ip().octets());
    packet.extend(vec![1; usize::from(option_words) * 4]);
    packet.extend(of.client.port().to_be_bytes());
    packet.extend(of.server.port().to_be_bytes());
    packet.extend([0; 4]);
    packet.extend(acknowledged.to_be_bytes());
    packet.extend([0x50, flags, 0, 0, 0, 0, 0, 0]);
    packet
}

/// Verifies the TCP checksum as a receiver does: all words sum to a multiple of 0xffff.
fn has_valid_checksum(packet: &[u8]) -> bool {
    let word = |pair: &[u8; 2]| u32::from(u16::from_be_bytes(*pair));
    let sum: u32 = packet[12..].as_chunks().0.iter().map(word).sum();
    (sum + 6 + 20).is_multiple_of(0xffff)
}

#[test]
fn only_the_first_answer_of_a_listed_client_gets_a_reset() {
    let mut resets = Resets::new([connection(1), connection(2), connection(3)].into());
    assert_eq!(resets.answer(&from_client(connection(4), ACK, 7, 0)), None);
    assert_eq!(resets.answer(&from_client(connection(1), SYN, 0, 0)), None);
    assert_eq!(resets.probes().len(), 3);
    assert!(resets.answer(&from_client(connection(1), ACK, 7, 0)).is_some());
    assert_eq!(resets.answer(&from_client(connection(1), ACK, 7, 0)), None);
    // This client has no such socket any more.
    assert_eq!(resets.answer(&from_client(connection(2), RST, 0, 0)), None);
    assert_eq!(resets.remaining(), 1);
}

proptest! {
    #[test]
    fn a_reset_has_the_number_that_its_client_expects(
        port in any::<u16>(),
        expected in any::<u32>(),
        option_words in 0..=10_u8,
    ) {
        let open = connection(port);
        let mut resets = Resets::new([open].into());
        let probe = resets.probes().remove(0);
        let reset = resets.answer(&from_client(open, ACK, expected, option_words)).unwrap();
        prop_assert_eq!((probe.bytes[33], reset.bytes[33]), (SYN | ACK, RST));
        prop_assert_eq!(&reset.bytes[24..28], &expected.to_be_bytes()[..]);
        let reversed = TcpConnection { client: open.server, server: open.client };
        for packet in [probe, reset] {
            prop_assert_eq!(packet.to, *open.client.ip());
            prop_assert_eq!(packet.bytes.len(), 40);
            prop_assert_eq!(&packet.bytes[12..24], &from_client(reversed, 0, 0, 0)[12..24]);
            prop_assert!(has_valid_checksum(&packet.bytes));
        }
    }

    #[test]
    fn a_truncated_answer_is_ignored(len in 0..44_usize) {
        let mut resets = Resets::new([connection(1)].into());
        prop_assert_eq!(resets.answer(&from_client(connection(1), ACK, 7, 1)[..len]), None);
        prop_assert_eq!(resets.remaining(), 1);
    }
}
