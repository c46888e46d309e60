//! Shows the handles of a server to `russh-sftp` in hex.
//!
//! A handle is any bytes, such as AsyncSSH's counter. The library keeps it as text, and replaces
//! the bytes that are no UTF-8.

use jaco_kit::task;
use russh_sftp::extensions::FSYNC;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};

/// The limit of OpenSSH and of the library.
const PACKET_MAX: u32 = 256 << 10;

/// A packet begins with its type and the id of its request.
const HEAD_BYTES: usize = 5;

/// `SSH_FXP_CLOSE`, `READ`, `WRITE`, `FSTAT`, `FSETSTAT` and `READDIR`, which begin with a handle.
const REQUESTS_WITH_HANDLE: [u8; 6] = [4, 5, 6, 8, 10, 12];
const SSH_FXP_HANDLE: u8 = 102;
const SSH_FXP_EXTENDED: u8 = 200;

/// Returns the stream for the library. It ends with `server`, and `server` with it.
pub(super) fn in_hex(server: impl AsyncRead + AsyncWrite + Send + 'static) -> DuplexStream {
    let (outer, inner) = tokio::io::duplex(PACKET_MAX as usize);
    let (requests, to_client) = tokio::io::split(inner);
    let (replies, to_server) = tokio::io::split(server);
    tokio::spawn(task::isolated("sftp-handles", async move {
        // The library reports the end as a lost connection.
        tokio::select! {
            _ = relay(requests, to_server, translate_request) => {}
            _ = relay(replies, to_client, translate_reply) => {}
        }
    }));
    outer
}

/// Copies packets until an error. `translate` returns `None` for one that stays as it is.
async fn relay(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    translate: fn(&[u8]) -> Option<Vec<u8>>,
) -> io::Result<()> {
    loop {
        let length = from.read_u32().await?;
        if length > PACKET_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut packet = vec![0; length as usize];
        from.read_exact(&mut packet).await?;
        to.write_all(&with_length(&translate(&packet).unwrap_or(packet))).await?;
    }
}

fn translate_request(packet: &[u8]) -> Option<Vec<u8>> {
    let kind = *packet.first()?;
    let mut fields = packet.get(HEAD_BYTES..)?;
    if kind == SSH_FXP_EXTENDED {
        fields = fields.strip_prefix(with_length(FSYNC.as_bytes()).as_slice())?;
    } else if !REQUESTS_WITH_HANDLE.contains(&kind) {
        return None;
    }
    let before = &packet[..packet.len() - fields.len()];
    let (handle, after) = split_string(fields)?;
    Some([before, &with_length(&hex::decode(handle).ok()?), after].concat())
}

fn translate_reply(packet: &[u8]) -> Option<Vec<u8>> {
    let (head, fields) = packet.split_at_checked(HEAD_BYTES)?;
    if head[0] != SSH_FXP_HANDLE {
        return None;
    }
    let (handle, after) = split_string(fields)?;
    Some([head, &with_length(hex::encode(handle).as_bytes()), after].concat())
}

/// Splits fields into their first string and the rest.
fn split_string(fields: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = fields.split_first_chunk()?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}

/// Encodes a string or a packet.
fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(kind: u8, strings: &[&[u8]]) -> Vec<u8> {
        let fields = strings.iter().flat_map(|string| with_length(string));
        [kind, 0, 0, 0, 7].into_iter().chain(fields).collect()
    }

    #[test]
    fn the_server_gets_back_the_bytes_of_its_handle() {
        let (binary, text, fsync) = (&[0, 0x80][..], &b"0080"[..], FSYNC.as_bytes());
        assert_eq!(translate_reply(&packet(102, &[binary])), Some(packet(102, &[text])));
        assert_eq!(translate_request(&packet(6, &[text, text])), Some(packet(6, &[binary, text])));
        let synced = translate_request(&packet(200, &[fsync, text]));
        assert_eq!(synced, Some(packet(200, &[fsync, binary])));
    }

    #[test]
    fn paths_data_and_cut_packets_stay_as_they_are() {
        assert_eq!(translate_request(&packet(3, &[b"0080"])), None);
        assert_eq!(translate_request(&packet(200, &[b"statvfs@openssh.com", b"0080"])), None);
        assert_eq!(translate_reply(&packet(103, &[b"data"])), None);
        let whole = packet(102, &[b"handle"]);
        assert!((0..whole.len()).all(|length| translate_reply(&whole[..length]).is_none()));
    }
}
