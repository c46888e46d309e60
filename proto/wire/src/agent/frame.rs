//! A frame: the lengths of a message and a payload, the message as JSON, and the payload.

use serde::Serialize;
use std::io;

/// The most bytes of a payload, and so of a file in a target.
pub const PAYLOAD_MAX: usize = 256 << 20;

const MESSAGE_MAX: usize = 64 << 20;

/// The start of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lengths {
    pub message: usize,
    pub payload: usize,
}

impl Lengths {
    pub fn decode(start: [u8; 8]) -> io::Result<Lengths> {
        let (fields, _) = start.as_chunks();
        let message = u32::from_be_bytes(fields[0]) as usize;
        let payload = u32::from_be_bytes(fields[1]) as usize;
        Lengths { message, payload }.checked()
    }

    fn checked(self) -> io::Result<Lengths> {
        if self.message > MESSAGE_MAX || self.payload > PAYLOAD_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a frame is too large"));
        }
        Ok(self)
    }
}

/// Returns a frame up to its payload, which has `payload` bytes.
pub fn encode(message: &impl Serialize, payload: usize) -> io::Result<Vec<u8>> {
    let message = serde_json::to_vec(message)?;
    let lengths = Lengths { message: message.len(), payload }.checked()?;
    let lengths = [lengths.message, lengths.payload].map(|length| (length as u32).to_be_bytes());
    Ok([lengths.as_flattened(), &message].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_read_back_and_limited() {
        let frame = encode(&"ab", 7).unwrap();
        let lengths = Lengths::decode(*frame.first_chunk().unwrap()).unwrap();
        assert_eq!((lengths, &frame[8..]), (Lengths { message: 4, payload: 7 }, &b"\"ab\""[..]));
        assert!(encode(&(), PAYLOAD_MAX + 1).is_err());
        assert!(Lengths::decode([0xff; 8]).is_err());
    }
}
