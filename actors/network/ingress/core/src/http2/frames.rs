//! Incremental scanner of HTTP/2 frame headers (RFC 9113, 4.1). Payloads are not parsed.

/// Length of the client's connection preface (3.4).
pub(crate) const PREFACE_LEN: u32 = 24;
/// Length of a frame header.
pub(crate) const HEAD_LEN: usize = 9;

/// Frame types (6).
pub(crate) mod kind {
    pub(crate) const DATA: u8 = 0;
    pub(crate) const HEADERS: u8 = 1;
    pub(crate) const RST_STREAM: u8 = 3;
    pub(crate) const SETTINGS: u8 = 4;
    pub(crate) const PING: u8 = 6;
    pub(crate) const GOAWAY: u8 = 7;
    pub(crate) const WINDOW_UPDATE: u8 = 8;
    pub(crate) const CONTINUATION: u8 = 9;
}

/// `END_STREAM` of a DATA frame.
pub(crate) const END_STREAM: u8 = 1;

/// The header of one frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameHead {
    /// Payload length in bytes.
    pub(crate) length: u32,
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
}

/// An item produced by the scanner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part<'a> {
    Head(FrameHead),
    /// A fragment of the current frame's payload, or of the preface.
    Payload(&'a [u8]),
}

/// Scans one direction of a connection.
#[derive(Debug)]
pub(crate) struct FrameScanner {
    /// Bytes remaining until the next frame header.
    skip: u32,
    head: [u8; HEAD_LEN],
    have: usize,
}

impl FrameScanner {
    pub(crate) fn of_client() -> FrameScanner {
        FrameScanner { skip: PREFACE_LEN, head: [0; HEAD_LEN], have: 0 }
    }

    pub(crate) fn of_server() -> FrameScanner {
        FrameScanner { skip: 0, head: [0; HEAD_LEN], have: 0 }
    }

    /// Returns true if the next byte starts a frame.
    pub(crate) fn is_at_boundary(&self) -> bool {
        self.skip == 0 && self.have == 0
    }

    /// Calls `each` for every complete frame header and every payload fragment.
    pub(crate) fn feed(&mut self, mut bytes: &[u8], mut each: impl FnMut(Part<'_>)) {
        loop {
            let here = u32::try_from(bytes.len()).unwrap_or(u32::MAX).min(self.skip);
            self.skip -= here;
            let (payload, rest) = bytes.split_at(here as usize);
            each(Part::Payload(payload));
            bytes = rest;
            let Some(head) = self.take_head(&mut bytes) else { return };
            let head = parse(head);
            self.skip = head.length;
            each(Part::Head(head));
        }
    }

    /// The next header; `None` until it is complete.
    fn take_head(&mut self, bytes: &mut &[u8]) -> Option<[u8; HEAD_LEN]> {
        // Fast path: the header is not split across reads.
        if self.have == 0
            && let Some((head, rest)) = bytes.split_first_chunk()
        {
            *bytes = rest;
            return Some(*head);
        }
        let here = bytes.len().min(HEAD_LEN - self.have);
        self.head[self.have..self.have + here].copy_from_slice(&bytes[..here]);
        self.have += here;
        *bytes = &bytes[here..];
        if self.have < HEAD_LEN {
            return None;
        }
        self.have = 0;
        Some(self.head)
    }
}

pub(crate) fn parse([a, b, c, kind, flags, d, e, f, g]: [u8; HEAD_LEN]) -> FrameHead {
    let length = u32::from_be_bytes([0, a, b, c]);
    // The highest bit is reserved.
    let stream = u32::from_be_bytes([d, e, f, g]) & 0x7fff_ffff;
    FrameHead { length, kind, flags, stream }
}

/// Encodes a GOAWAY frame (6.8).
pub(crate) fn go_away(last_stream: u32, code: u32) -> [u8; HEAD_LEN + 8] {
    let mut frame = [0; HEAD_LEN + 8];
    (frame[2], frame[3]) = (8, kind::GOAWAY);
    frame[HEAD_LEN..HEAD_LEN + 4].copy_from_slice(&last_stream.to_be_bytes());
    frame[HEAD_LEN + 4..].copy_from_slice(&code.to_be_bytes());
    frame
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn heads(parts: &[&[u8]]) -> (Vec<FrameHead>, bool) {
        heads_of(FrameScanner::of_client(), parts)
    }

    fn heads_of(mut frames: FrameScanner, parts: &[&[u8]]) -> (Vec<FrameHead>, bool) {
        let mut heads = Vec::new();
        for part in parts {
            frames.feed(part, |part| match part {
                Part::Head(head) => heads.push(head),
                Part::Payload(_) => {}
            });
        }
        (heads, frames.is_at_boundary())
    }

    proptest! {
        #[test]
        fn frames_are_seen_however_they_are_cut(
            wanted in prop::collection::vec((0_u32..40, any::<u8>(), any::<u8>(), any::<u32>()), 0..9),
            piece in 1_usize..60,
        ) {
            let mut bytes = vec![b'p'; PREFACE_LEN as usize];
            let mut all = Vec::new();
            for (length, kind, flags, stream) in wanted {
                bytes.extend(&length.to_be_bytes()[1..]);
                bytes.extend([kind, flags]);
                bytes.extend(stream.to_be_bytes());
                bytes.extend(vec![0xff; length as usize]);
                all.push(FrameHead { length, kind, flags, stream: stream & 0x7fff_ffff });
            }
            let parts: Vec<&[u8]> = bytes.chunks(piece).collect();
            prop_assert_eq!(heads(&parts), (all, true));
        }

        #[test]
        fn arbitrary_input_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let singles: Vec<&[u8]> = bytes.chunks(1).collect();
            prop_assert_eq!(heads(&[&bytes]), heads(&singles));
        }
    }

    #[test]
    fn goaway_is_a_valid_frame() {
        let head = FrameHead { length: 8, kind: kind::GOAWAY, flags: 0, stream: 0 };
        assert_eq!(heads_of(FrameScanner::of_server(), &[&go_away(7, 11)]), (vec![head], true));
    }
}
