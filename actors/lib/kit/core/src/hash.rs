//! Non-cryptographic hashing (FNV-1a) and pseudo-random numbers (SplitMix64). The results are the
//! same on every node and in every version.

/// Advances a SplitMix64 generator (Steele, Lea, Flood 2014) and returns its next number.
pub fn splitmix64(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Hashes an integer with one round of SplitMix64, so that close inputs give unrelated outputs.
pub fn mix(mut number: u64) -> u64 {
    splitmix64(&mut number)
}

/// Returns the seeded 64-bit FNV-1a hash of `bytes`.
pub fn fnv(bytes: impl IntoIterator<Item = u8>, seed: u64) -> u64 {
    let mut hash = Fnv(Fnv::default().0 ^ seed);
    bytes.into_iter().for_each(|byte| hash.add(byte));
    hash.value()
}

/// Incremental FNV-1a, for callers that also need the hash of each prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fnv(u64);

impl Fnv {
    pub fn of(bytes: impl IntoIterator<Item = u8>) -> Fnv {
        Fnv(fnv(bytes, 0))
    }

    pub fn add(&mut self, byte: u8) {
        self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }

    pub fn value(self) -> u64 {
        self.0
    }
}

impl Default for Fnv {
    fn default() -> Fnv {
        Fnv(0xcbf2_9ce4_8422_2325)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_known_vectors_hold() {
        // Vectors from the reference implementations.
        assert_eq!(mix(0), 0xe220_a839_7b1d_cdaf);
        assert_eq!(fnv(*b"", 0), 0xcbf2_9ce4_8422_2325);
        assert_eq!(fnv(*b"a", 0), 0xaf63_dc4c_8601_ec8c);
    }
}
