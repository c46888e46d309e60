//! The frames of a session, which are the same in both directions.
//!
//! A frame is its length and its channel, as four big-endian bytes each, and then that many bytes.
//! The highest channel carries [`Control`] messages, as JSON.

use crate::bad_request;
use jaco_model::{ErrorCode, Fault};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The channel of a command's input, and of an archive that is copied in.
pub const STDIN: u32 = 0;
/// The channel of a command's output, and of an archive that is copied out.
pub const STDOUT: u32 = 1;
/// The channel of a command's messages.
pub const STDERR: u32 = 2;
/// The channel of the first answer to a copy, which is JSON.
pub const COPY_PLAN: u32 = 3;
const CONTROL: u32 = u32::MAX;

/// The most bytes in a frame.
pub const FRAME_MAX: usize = 1 << 20;
/// The size in which senders read bulk data.
pub const READ_SIZE: usize = 128 << 10;

const HEADER: usize = 8;

/// Bytes of one channel, or a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// At most [`FRAME_MAX`] bytes.
    Data(u32, Vec<u8>),
    Control(Control),
}

/// A message in a session. A frame is its length and its channel, as four big-endian bytes each,
/// and then its bytes. Messages have the channel 4294967295.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Control {
    /// Both ends send it when they have had nothing to send for two seconds. The session begins
    /// with the client's first frame after the response.
    Ping,
    /// The sender's data on this channel is whole.
    End { channel: u32 },
    /// The client's terminal has a new size.
    Resize(Size),
    /// The client has received a signal.
    Signal { signal: Signal },
    /// The client opens a channel to a port of the container.
    Connect { channel: u32, port: u16 },
    /// The receiver has passed on this many bytes of a connection, and takes as many more.
    Credit { channel: u32, bytes: u32 },
    /// A connection has failed.
    Reset { channel: u32, reason: Option<String> },
    /// The instance is on its way out, so new connections belong in a new session.
    Leaving,
    /// A line for the user.
    Notice { message: String },
    /// The last frame of a session that is whole.
    Exit { code: u8 },
    /// The last frame of a session that has failed.
    Failed { error: Fault },
    /// A message of a newer version, which is ignored.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Size {
    pub columns: u16,
    pub rows: u16,
}

/// A signal that is passed on to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Signal {
    Interrupt,
    Terminate,
    Quit,
}

impl From<Control> for Frame {
    fn from(control: Control) -> Frame {
        Frame::Control(control)
    }
}

impl Frame {
    /// Appends the encoded frame to `out`.
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        match self {
            Frame::Data(channel, bytes) => encode(*channel, bytes, out),
            Frame::Control(control) => encode(CONTROL, &crate::Body::encode(control), out),
        }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode_into(&mut out);
        out
    }
}

fn encode(channel: u32, bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(HEADER + bytes.len());
    out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    out.extend_from_slice(&channel.to_be_bytes());
    out.extend_from_slice(bytes);
}

/// Finds the frames in bytes that arrive in pieces of any size.
#[derive(Debug, Default)]
pub struct Decoder {
    buffer: Vec<u8>,
    decoded: usize,
}

impl Decoder {
    /// Returns the bytes that are not decoded yet, for the caller to append to.
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        self.buffer.drain(..std::mem::take(&mut self.decoded));
        &mut self.buffer
    }

    /// Returns the next frame, or `None` if it has not arrived whole.
    pub fn frame(&mut self) -> Result<Option<Frame>, Fault> {
        Ok(match self.raw_frame()? {
            Some((CONTROL, json)) => {
                let control = serde_json::from_slice(json);
                Some(Frame::Control(control.map_err(|error| bad_request("frame", &error))?))
            }
            Some((channel, bytes)) => Some(Frame::Data(channel, bytes.to_vec())),
            None => None,
        })
    }

    fn raw_frame(&mut self) -> Result<Option<(u32, &[u8])>, Fault> {
        let Some((header, rest)) = self.buffer[self.decoded..].split_first_chunk::<HEADER>() else {
            return Ok(None);
        };
        let header = u64::from_be_bytes(*header);
        let length = (header >> 32) as usize;
        let channel = header as u32;
        if length > FRAME_MAX {
            let fault = Fault::new(ErrorCode::LimitExceeded, "a frame of the session is too large");
            return Err(fault.with("limit", FRAME_MAX));
        }
        let Some(bytes) = rest.get(..length) else { return Ok(None) };
        self.decoded += HEADER + length;
        Ok(Some((channel, bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8], piece: usize) -> Result<Vec<Frame>, Fault> {
        let mut decoder = Decoder::default();
        let mut frames = Vec::new();
        for piece in bytes.chunks(piece) {
            decoder.buffer().extend_from_slice(piece);
            while let Some(frame) = decoder.frame()? {
                frames.push(frame);
            }
        }
        Ok(frames)
    }

    #[test]
    fn frames_are_the_same_however_they_are_split_and_a_torn_one_is_missing() {
        let frames = [
            Frame::Data(STDIN, vec![0, 1, 2, 0xff]),
            Frame::Data(7, Vec::new()),
            Control::Resize(Size { columns: 80, rows: 24 }).into(),
            Control::End { channel: STDIN }.into(),
        ];
        let bytes: Vec<u8> = frames.iter().flat_map(Frame::to_bytes).collect();
        for piece in 1..=bytes.len() {
            assert_eq!(decode(&bytes, piece).unwrap(), frames, "{piece}");
        }
        assert_eq!(decode(&bytes[..bytes.len() - 1], 5).unwrap(), frames[..3]);
    }

    #[test]
    fn a_newer_message_is_ignored_and_a_huge_frame_is_refused_by_its_header() {
        let mut bytes = Vec::new();
        encode(CONTROL, br#"{"type":"newer","x":1}"#, &mut bytes);
        assert_eq!(decode(&bytes, 3).unwrap(), [Control::Unknown.into()]);
        assert_eq!(decode(&[0xff; 8], 8).unwrap_err().code, ErrorCode::LimitExceeded);
    }
}
