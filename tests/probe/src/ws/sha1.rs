//! SHA-1 (FIPS 180-4), required by the WebSocket handshake. Not for security.

const BLOCK_BYTES: usize = 64;

const INITIAL_STATE: [u32; 5] = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476, 0xc3d2_e1f0];

pub(super) fn digest(message: &[u8]) -> Vec<u8> {
    let mut padded = [message, &[0x80]].concat();
    while padded.len() % BLOCK_BYTES != BLOCK_BYTES - 8 {
        padded.push(0);
    }
    let bits = message.len() as u64 * 8;
    padded.extend(bits.to_be_bytes());
    let (blocks, _) = padded.as_chunks::<BLOCK_BYTES>();
    let state = blocks.iter().fold(INITIAL_STATE, compress);
    state.into_iter().flat_map(u32::to_be_bytes).collect()
}

fn compress(state: [u32; 5], block: &[u8; BLOCK_BYTES]) -> [u32; 5] {
    let mut words = [0_u32; 80];
    for (word, bytes) in words.iter_mut().zip(block.chunks(4)) {
        *word = bytes.iter().fold(0, |word, byte| word << 8 | u32::from(*byte));
    }
    for at in 16..80 {
        words[at] =
            (words[at - 3] ^ words[at - 8] ^ words[at - 14] ^ words[at - 16]).rotate_left(1);
    }
    let [mut a, mut b, mut c, mut d, mut e] = state;
    for (round, word) in words.iter().enumerate() {
        let (mix, constant) = match round {
            0..20 => (b & c | !b & d, 0x5a82_7999),
            20..40 => (b ^ c ^ d, 0x6ed9_eba1),
            40..60 => (b & c | b & d | c & d, 0x8f1b_bcdc),
            _ => (b ^ c ^ d, 0xca62_c1d6_u32),
        };
        let next = a
            .rotate_left(5)
            .wrapping_add(mix)
            .wrapping_add(e)
            .wrapping_add(constant)
            .wrapping_add(*word);
        (a, b, c, d, e) = (next, a, b.rotate_left(30), c, d);
    }
    let [h0, h1, h2, h3, h4] = state;
    [
        h0.wrapping_add(a),
        h1.wrapping_add(b),
        h2.wrapping_add(c),
        h3.wrapping_add(d),
        h4.wrapping_add(e),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ws::base64;

    #[test]
    fn the_known_vectors_hold() {
        let in_base64 = |message: &str| base64::encode(&digest(message.as_bytes()));
        assert_eq!(in_base64(""), "2jmj7l5rSw0yVb/vlWAYkK/YBwk=");
        assert_eq!(in_base64("abc"), "qZk+NkcGgWq6PiVxeFDCbJzQ2J0=");
        assert_eq!(in_base64(&"a".repeat(1_000_000)), "NKqXPNTE2qT2Husr260nMWU0AW8=");
    }
}
