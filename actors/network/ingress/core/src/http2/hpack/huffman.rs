//! Huffman decoder of HPACK (RFC 7541, 5.2 and appendix B).
//!
//! The code is canonical (ordered by length, then by symbol), so all tables are derived from the
//! code lengths.

/// Code length in bits for each byte value.
#[rustfmt::skip]
const LENGTHS: [u8; 256] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28,
    28, 28, 28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5,
    6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
    7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5,
    6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23,
    23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20,
    22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22,
    22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26,
    27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25,
    25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
];

/// The codes of one length, left-aligned in 32 bits.
#[derive(Clone, Copy, Debug)]
struct Row {
    first: u32,
    /// The first code that is longer.
    end: u32,
    length: u8,
    /// Index of the row's first symbol in `TABLE.1`.
    offset: u8,
}

const EMPTY: Row = Row { first: 0, end: 0, length: 0, offset: 0 };
/// Number of distinct code lengths.
const ROWS: usize = 21;

/// All rows, and all bytes in the order of their codes.
const TABLE: ([Row; ROWS], [u8; 256]) = {
    let mut rows = [EMPTY; ROWS];
    let mut bytes = [0; 256];
    let mut row = 0;
    let mut offset = 0;
    let mut code = 0_u32;
    let mut length = 1;
    while length <= 30 {
        let first = code;
        let begin = offset;
        let mut byte = 0;
        while byte < 256 {
            if LENGTHS[byte] == length {
                bytes[offset] = byte as u8;
                offset += 1;
                code += 1 << (32 - length);
            }
            byte += 1;
        }
        if offset > begin {
            rows[row] = Row { first, end: code, length, offset: begin as u8 };
            row += 1;
        }
        length += 1;
    }
    (rows, bytes)
};

/// Symbol and code length for each 8-bit prefix. The length is 0 for codes longer than 8 bits.
static SHORT: [(u8, u8); 256] = {
    let mut short = [(0, 0); 256];
    let mut row = 0;
    while row < ROWS && TABLE.0[row].length <= 8 {
        let Row { first, end, length, offset } = TABLE.0[row];
        let mut bits = first >> 24;
        while bits < end >> 24 {
            let at = (bits - (first >> 24)) >> (8 - length);
            short[bits as usize] = (TABLE.1[offset as usize + at as usize], length);
            bits += 1;
        }
        row += 1;
    }
    short
};

/// Calls `each` for every decoded byte. Returns `None` if the input is invalid.
pub(super) fn decode(coded: &[u8], mut each: impl FnMut(u8)) -> Option<()> {
    static CODES: ([Row; ROWS], [u8; 256]) = TABLE;
    let (rows, bytes) = &CODES;
    // The bit buffer is left-aligned.
    let mut bits = 0_u64;
    let mut have = 0_u32;
    let mut rest = coded;
    loop {
        if have < 30 {
            if let Some((four, after)) = rest.split_first_chunk() {
                bits |= u64::from(u32::from_be_bytes(*four)) << (32 - have);
                (have, rest) = (have + 32, after);
            }
            while have < 30
                && let Some((byte, after)) = rest.split_first()
            {
                bits |= u64::from(*byte) << (56 - have);
                (have, rest) = (have + 8, after);
            }
        }
        let (byte, length) = SHORT[(bits >> 56) as usize];
        if length > 0 && u32::from(length) <= have {
            each(byte);
            bits <<= length;
            have -= u32::from(length);
            continue;
        }
        let next = (bits >> 32) as u32;
        let row = rows.iter().find(|row| next < row.end);
        let Some(row) = row.filter(|row| u32::from(row.length) <= have) else {
            // Valid padding is fewer than eight bits, all ones.
            let is_filled = have < 8 && bits.leading_ones() == have;
            return is_filled.then_some(());
        };
        let at = (next - row.first) >> (32 - row.length);
        each(bytes[usize::from(row.offset) + at as usize]);
        bits <<= row.length;
        have -= u32::from(row.length);
    }
}

/// Returns true if the input may encode a byte that needs percent-encoding.
///
/// All such codes start with seven ones. False positives come from other long codes, such as that
/// of `?`, and from runs of ones that span two codes.
pub(super) fn may_be_raw(coded: &[u8]) -> bool {
    let mut bits = 0_u32;
    coded.iter().any(|byte| {
        bits = (bits << 8 | u32::from(*byte)) & 0xffff;
        let two = bits & bits >> 1;
        let four = two & two >> 2;
        four & four >> 3 != 0
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use proptest::prelude::*;

    pub(crate) fn encode(text: &[u8]) -> Vec<u8> {
        let (rows, bytes) = &TABLE;
        let mut bits = String::new();
        for byte in text {
            let place = bytes.iter().position(|known| known == byte).expect("all are there");
            let row = rows.iter().rfind(|row| usize::from(row.offset) <= place).expect("a row");
            let length = usize::from(row.length);
            let code = (row.first >> (32 - length)) as usize + place - usize::from(row.offset);
            bits.push_str(&format!("{code:0length$b}"));
        }
        while !bits.len().is_multiple_of(8) {
            bits.push('1');
        }
        let byte = |at| u8::from_str_radix(&bits[at..at + 8], 2).expect("eight bits");
        (0..bits.len()).step_by(8).map(byte).collect()
    }

    fn decoded(coded: &[u8]) -> Option<Vec<u8>> {
        let mut text = Vec::new();
        decode(coded, |byte| text.push(byte)).map(|()| text)
    }

    /// RFC 7541, C.4 and C.6, and codes of appendix B.
    #[test]
    fn the_code_is_that_of_the_rfc() {
        for (text, coded) in [
            (&b"www.example.com"[..], &b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff"[..]),
            (b"no-cache", b"\xa8\xeb\x10\x64\x9c\xbf"),
            (b"private", b"\xae\xc3\x77\x1a\x4b"),
            (b"\"", b"\xfe\x7f"),
            (b"<", b"\xff\xf9"),
            (b"\n", b"\xff\xff\xff\xf3"),
            (b"\xff", b"\xff\xff\xfb\xbf"),
            (b"", b""),
        ] {
            assert_eq!(decoded(coded).as_deref(), Some(text), "{coded:x?}");
            assert_eq!(encode(text), coded, "{text:?}");
        }
        for wrong in [&b"\xff"[..], b"\xff\xff\xff\xff", b"\x00", b"\x1f\xff"] {
            assert_eq!(decoded(wrong), None, "{wrong:x?}");
        }
    }

    proptest! {
        #[test]
        fn encoding_round_trips(text in prop::collection::vec(any::<u8>(), 0..60)) {
            let coded = encode(&text);
            let has_raw = text.iter().any(|byte| b"\"<>`".contains(byte) || *byte > 0x7f);
            prop_assert!(!has_raw || may_be_raw(&coded));
            prop_assert_eq!(decoded(&coded), Some(text));
        }

        #[test]
        fn arbitrary_input_does_not_panic(coded in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = decoded(&coded);
        }
    }
}
