//! Whole, cut and damaged messages. The tests of the agent have the exchanges with a real server.

use super::client::tagged;
use super::*;
use jaco_wire::agent::WalChunk;

fn wal(start: u64) -> Vec<u8> {
    tagged(
        b'd',
        &[&b"w"[..], &start.to_be_bytes(), &99_u64.to_be_bytes(), &[0; 8], b"log"].concat(),
    )
}

fn samples() -> [(Vec<u8>, ServerMessage); 4] {
    let row = ServerMessage::Row(vec![String::new(), "on".to_owned()]);
    let error = ServerMessage::Error { code: "28000".to_owned(), message: "a b [0m".to_owned() };
    [
        (tagged(b'R', b"\0\0\0\x0aSCRAM-SHA-256\0\0"), ServerMessage::PasswordRequest),
        (tagged(b'D', b"\0\x02\xff\xff\xff\xff\0\0\0\x02on"), row),
        (tagged(b'E', b"SFATAL\0C28000\0Ma\nb\x1b[0m\0\0"), error),
        (wal(7), ServerMessage::Wal(WalChunk { start: 7, written: 99 }, b"log".to_vec())),
    ]
}

#[test]
fn a_message_is_decoded_once_it_is_whole() {
    for (bytes, message) in samples() {
        for cut in 0..bytes.len() {
            assert_eq!(ServerMessage::decode(&bytes[..cut]), Ok(None));
        }
        assert_eq!(ServerMessage::decode(&bytes.repeat(2)), Ok(Some((message, bytes.len()))));
    }
}

#[test]
fn malformed_and_oversized_messages_are_refused() {
    for bytes in [
        b"d\x7f\xff\xff\xff".to_vec(),
        b"Z\0\0\0\x03".to_vec(),
        tagged(b'?', b""),
        tagged(b'D', b"\0\x01\0\0\0\x09short"),
        tagged(b'D', b"\0\x01\xff\xff\xff\xfe"),
        tagged(b'd', b"w\0"),
        wal(u64::MAX),
    ] {
        assert_eq!(ServerMessage::decode(&bytes), Err(malformed()), "{bytes:?}");
    }
}

#[test]
fn no_damaged_byte_makes_the_decoder_stall_or_read_too_far() {
    for (bytes, _) in samples() {
        for place in 0..bytes.len() {
            let mut damaged = bytes.clone();
            for value in 0..=u8::MAX {
                damaged[place] = value;
                if let Ok(Some((_, length))) = ServerMessage::decode(&damaged) {
                    assert!((5..=bytes.len()).contains(&length), "{damaged:?}");
                }
            }
        }
    }
}

#[test]
fn positions_and_sizes_are_checked() {
    assert_eq!(position_text(0x16_0374_D848), "16/374D848");
    assert_eq!(parse_position("16/374D848"), Ok(0x16_0374_D848));
    assert_eq!(["8192", "16MB", "1GB"].map(parse_size), [Ok(8192), Ok(16 << 20), Ok(1 << 30)]);
    for text in ["", "0", "3MB", "2GB", "1/", "1/100000000"] {
        assert!(parse_position(text).is_err() && parse_size(text).is_err(), "{text}");
    }
}

#[test]
fn the_name_of_a_user_adds_no_parameter() {
    let login =
        |user: &str| Login { user: user.to_owned(), version: 13, kind: SessionKind::Checks };
    assert!(login("o'neil -c x").encode().is_ok());
    assert!(login("a\0options\0-c x").encode().is_err());
}
