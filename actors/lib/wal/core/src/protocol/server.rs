//! Decodes the messages of a server, and the values in its rows.

use jaco_wire::agent::{WalChunk, WalReceiverObstacle};

/// The most characters of an error that are kept.
const ERROR_CHARS_MAX: usize = 300;

/// A message of the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerMessage {
    /// The server asks for any proof of the user's identity.
    PasswordRequest,
    /// The login or the query is complete.
    Ready,
    /// A null is an empty text.
    Row(Vec<String>),
    /// The code is an SQLSTATE. The message is one short line.
    Error {
        code: String,
        message: String,
    },
    StreamBegun,
    Wal(WalChunk, Vec<u8>),
    StreamEnded,
    /// A notice, a keepalive, or another message that needs no action.
    Other,
}

impl ServerMessage {
    /// Returns the first message and its length, or `None` if the bytes have only its start.
    pub fn decode(bytes: &[u8]) -> Result<Option<(ServerMessage, usize)>, WalReceiverObstacle> {
        let Some(&[tag, ref length @ ..]) = bytes.first_chunk::<5>() else { return Ok(None) };
        let length = u32::from_be_bytes(*length) as usize;
        if !(4..=WalChunk::BYTES_MAX).contains(&length) {
            return Err(malformed());
        }
        let Some(body) = bytes.get(5..=length) else { return Ok(None) };
        let message = Body(body).message(tag).ok_or_else(malformed)?;
        Ok(Some((message, 1 + length)))
    }
}

/// The unread bytes of a message.
struct Body<'a>(&'a [u8]);

impl Body<'_> {
    fn message(mut self, tag: u8) -> Option<ServerMessage> {
        match tag {
            b'R' if self.take()? == [0; 4] => Some(ServerMessage::Other),
            b'R' => Some(ServerMessage::PasswordRequest),
            b'Z' => Some(ServerMessage::Ready),
            b'D' => self.row(),
            b'E' => self.error(),
            b'W' => Some(ServerMessage::StreamBegun),
            b'd' => match &self.take()? {
                b"w" => self.wal(),
                b"k" => Some(ServerMessage::Other),
                _ => None,
            },
            b'c' => Some(ServerMessage::StreamEnded),
            b'C' | b'K' | b'N' | b'S' | b'T' => Some(ServerMessage::Other),
            _ => None,
        }
    }

    fn row(mut self) -> Option<ServerMessage> {
        let mut values = Vec::new();
        for _ in 0..u16::from_be_bytes(self.take()?) {
            let length = match i32::from_be_bytes(self.take()?) {
                -1 => 0,
                length => usize::try_from(length).ok()?,
            };
            values.push(String::from_utf8_lossy(self.0.split_off(..length)?).into_owned());
        }
        Some(ServerMessage::Row(values))
    }

    fn error(self) -> Option<ServerMessage> {
        let text = String::from_utf8_lossy(self.0);
        let field = |kind: char| text.split('\0').find_map(|field| field.strip_prefix(kind));
        let message = String::from_iter(field('M')?.chars().take(ERROR_CHARS_MAX));
        let message = message.replace(char::is_control, " ");
        Some(ServerMessage::Error { code: field('C')?.to_owned(), message })
    }

    fn wal(mut self) -> Option<ServerMessage> {
        let start = u64::from_be_bytes(self.take()?);
        let written = u64::from_be_bytes(self.take()?);
        let _time: [u8; 8] = self.take()?;
        let end = start.checked_add(self.0.len() as u64)?;
        Some(ServerMessage::Wal(WalChunk { start, written: written.max(end) }, self.0.to_vec()))
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }
}

/// Reads a position of the form `16/B374D848`.
pub fn parse_position(text: &str) -> Result<u64, WalReceiverObstacle> {
    let half = |digits| u32::from_str_radix(digits, 16).map(u64::from).map_err(|_| malformed());
    let (high, low) = text.split_once('/').ok_or_else(malformed)?;
    Ok((half(high)? << 32) | half(low)?)
}

/// Reads the size of a page or a segment, as `SHOW` prints it.
pub fn parse_size(text: &str) -> Result<u64, WalReceiverObstacle> {
    let in_unit = |(unit, shift): (&str, u32)| {
        let number: u32 = text.strip_suffix(unit)?.parse().ok()?;
        Some(u64::from(number) << shift)
    };
    match [("", 0), ("MB", 20), ("GB", 30)].into_iter().find_map(in_unit) {
        Some(bytes) if bytes.is_power_of_two() && (1 << 10..=1 << 30).contains(&bytes) => Ok(bytes),
        _ => Err(malformed()),
    }
}

pub fn malformed() -> WalReceiverObstacle {
    WalReceiverObstacle::Failed("PostgreSQL has sent a malformed or oversized message".to_owned())
}
