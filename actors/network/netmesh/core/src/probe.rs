//! Defines the probe packet that nodes send to each other through the tunnel twice a second.
//!
//! Each probe acknowledges the latest sequence number received from the peer, so both ends learn
//! the state of both directions without separate replies.

/// UDP port of the probes on each mesh address.
pub const PROBE_PORT: u16 = 7001;

/// Bytes of IPv4 and UDP headers around a probe.
const HEADERS: u16 = 28;

const MAGIC: [u8; 4] = *b"JMP1";
const LENGTH: usize = 36;

/// A probe. Sequence numbers start at any value and increase by one; 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Probe {
    pub sequence: u64,
    /// Latest `sequence` received from the peer.
    pub ack: u64,
    /// Identifies an MTU probe, and is otherwise 0. Only the sender interprets it.
    pub mtu_sequence: u64,
    /// Latest non-zero `mtu_sequence` received from the peer.
    pub mtu_ack: u64,
}

impl Probe {
    /// Makes this an MTU probe, whose acknowledgement gives its sequence number and its size.
    pub(crate) fn of_size(self, size: u16) -> Probe {
        Probe { mtu_sequence: (self.sequence << u16::BITS) | u64::from(size), ..self }
    }

    /// Returns the sequence number and the size of the MTU probe that this one acknowledges.
    pub(crate) fn acknowledged_size(&self) -> (u64, u16) {
        (self.mtu_ack >> u16::BITS, self.mtu_ack as u16)
    }

    /// Encodes the probe in 36 bytes. With `size`, pads it to an IP packet of that many bytes.
    pub fn to_bytes(&self, size: Option<u16>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(LENGTH);
        bytes.extend(MAGIC);
        for number in [self.sequence, self.ack, self.mtu_sequence, self.mtu_ack] {
            bytes.extend(number.to_be_bytes());
        }
        if let Some(size) = size {
            bytes.resize(usize::from(size.saturating_sub(HEADERS)).max(LENGTH), 0);
        }
        bytes
    }

    /// Decodes a packet; `None` if it is not a probe.
    pub fn from_bytes(bytes: &[u8]) -> Option<Probe> {
        let mut numbers = bytes.strip_prefix(&MAGIC)?.as_chunks().0.iter();
        let mut next = || numbers.next().copied().map(u64::from_be_bytes);
        Some(Probe { sequence: next()?, ack: next()?, mtu_sequence: next()?, mtu_ack: next()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_comes_back_at_any_size() {
        let probe = Probe { sequence: 1, ack: u64::MAX, mtu_sequence: 3, mtu_ack: 4 };
        assert_eq!(Probe::from_bytes(&probe.to_bytes(None)), Some(probe));
        let padded = probe.to_bytes(Some(1420));
        assert_eq!(padded.len(), 1392);
        assert_eq!(Probe::from_bytes(&padded), Some(probe));
    }

    #[test]
    fn other_packets_are_not_probes() {
        let bytes = Probe::default().to_bytes(None);
        for end in 0..bytes.len() {
            assert_eq!(Probe::from_bytes(&bytes[..end]), None);
        }
        assert_eq!(Probe::from_bytes(&[0; 64]), None);
    }
}
