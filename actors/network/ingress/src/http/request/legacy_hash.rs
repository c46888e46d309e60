//! Verifies the older hashes of `htpasswd`: `$apr1$`, which is based on MD5, and `{SHA}`.
//!
//! Both are fast to guess. They are accepted because other proxies' password lists contain them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

/// The limit of `htpasswd`. It also bounds the work, which is 2,000 passes over the password.
const PASSWORD_MAX: usize = 255;
const APR1: &str = "$apr1$";
const DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// The table T of RFC 1321, 3.4.
const SINES: [u32; 64] = [
    0xd76a_a478,
    0xe8c7_b756,
    0x2420_70db,
    0xc1bd_ceee,
    0xf57c_0faf,
    0x4787_c62a,
    0xa830_4613,
    0xfd46_9501,
    0x6980_98d8,
    0x8b44_f7af,
    0xffff_5bb1,
    0x895c_d7be,
    0x6b90_1122,
    0xfd98_7193,
    0xa679_438e,
    0x49b4_0821,
    0xf61e_2562,
    0xc040_b340,
    0x265e_5a51,
    0xe9b6_c7aa,
    0xd62f_105d,
    0x0244_1453,
    0xd8a1_e681,
    0xe7d3_fbc8,
    0x21e1_cde6,
    0xc337_07d6,
    0xf4d5_0d87,
    0x455a_14ed,
    0xa9e3_e905,
    0xfcef_a3f8,
    0x676f_02d9,
    0x8d2a_4c8a,
    0xfffa_3942,
    0x8771_f681,
    0x6d9d_6122,
    0xfde5_380c,
    0xa4be_ea44,
    0x4bde_cfa9,
    0xf6bb_4b60,
    0xbebf_bc70,
    0x289b_7ec6,
    0xeaa1_27fa,
    0xd4ef_3085,
    0x0488_1d05,
    0xd9d4_d039,
    0xe6db_99e5,
    0x1fa2_7cf8,
    0xc4ac_5665,
    0xf429_2244,
    0x432a_ff97,
    0xab94_23a7,
    0xfc93_a039,
    0x655b_59c3,
    0x8f0c_cc92,
    0xffef_f47d,
    0x8584_5dd1,
    0x6fa8_7e4f,
    0xfe2c_e6e0,
    0xa301_4314,
    0x4e08_11a1,
    0xf753_7e82,
    0xbd3a_f235,
    0x2ad7_d2bb,
    0xeb86_d391,
];

/// Returns true if `hash` has one of the two forms and belongs to `password`.
pub(super) fn verify(hash: &str, password: &[u8]) -> bool {
    let computed = match hash.strip_prefix(APR1).and_then(|rest| rest.split_once('$')) {
        _ if password.len() > PASSWORD_MAX => return false,
        Some((salt, _)) => format!("{APR1}{salt}${}", apr1(password, salt.as_bytes())),
        None => format!("{{SHA}}{}", STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, password))),
    };
    // BLAKE3 hashes are compared in constant time.
    blake3::hash(computed.as_bytes()) == blake3::hash(hash.as_bytes())
}

/// Computes the last field of an MD5-crypt hash with Apache's prefix.
fn apr1(password: &[u8], salt: &[u8]) -> String {
    let mut input = [password, APR1.as_bytes(), salt].concat();
    input.extend(md5([password, salt, password].concat()).iter().cycle().take(password.len()));
    let mut bits = password.len();
    while bits > 0 {
        input.push(if bits & 1 == 1 { 0 } else { password[0] });
        bits >>= 1;
    }
    let mut sum = md5(input);
    for round in 0..1000_u32 {
        let (first, last) =
            if round & 1 == 1 { (password, &sum[..]) } else { (&sum[..], password) };
        let unless = |divisor, part| if round.is_multiple_of(divisor) { &[][..] } else { part };
        sum = md5([first, unless(3, salt), unless(7, password), last].concat());
    }
    let mut text = String::new();
    for group in [&[0, 6, 12][..], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]] {
        let value = group.iter().fold(0, |value, at: &usize| (value << 8) | usize::from(sum[*at]));
        text.extend((0..=group.len()).map(|digit| char::from(DIGITS[(value >> (6 * digit)) & 63])));
    }
    text
}

/// MD5 (RFC 1321).
fn md5(mut message: Vec<u8>) -> [u8; 16] {
    const SHIFTS: [[u32; 4]; 4] =
        [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];
    let bits = message.len() as u64 * 8;
    message.push(0x80);
    message.resize((message.len() + 8).next_multiple_of(64) - 8, 0);
    message.extend(bits.to_le_bytes());
    let mut state: [u32; 4] = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];
    for block in message.as_chunks::<4>().0.chunks(16) {
        let [mut a, mut b, mut c, mut d] = state;
        for (step, sine) in SINES.iter().enumerate() {
            let (mixed, word) = match step / 16 {
                0 => ((b & c) | (!b & d), step),
                1 => ((b & d) | (c & !d), 5 * step + 1),
                2 => (b ^ c ^ d, 3 * step + 5),
                _ => (c ^ (b | !d), 7 * step),
            };
            let word = u32::from_le_bytes(block[word % 16]);
            let sum = a.wrapping_add(mixed).wrapping_add(word).wrapping_add(*sine);
            [a, b, c, d] = [d, b.wrapping_add(sum.rotate_left(SHIFTS[step / 16][step % 4])), b, c];
        }
        for (total, part) in state.iter_mut().zip([a, b, c, d]) {
            *total = total.wrapping_add(part);
        }
    }
    std::array::from_fn(|at| state[at / 4].to_le_bytes()[at % 4])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hashes are the output of OpenSSL.
    #[test]
    fn a_hash_accepts_only_its_password() {
        let long = "a long password of more than thirty-two bytes, and more than one block";
        for (hash, password) in [
            ("$apr1$Zx81.q/e$S3D4OnDjEEjdFfbk7Ckbb.", "secret"),
            ("$apr1$a$lsAcX0kKaMIVmrCtUuk5b0", ""),
            ("$apr1$saltsalt$IRHkKwwoz37dhvJZ6q/K70", long),
            ("{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=", "secret"),
        ] {
            assert!(verify(hash, password.as_bytes()), "{hash}");
            assert!(!verify(hash, format!("{password}x").as_bytes()), "{hash}");
            assert!(!verify(&hash[..hash.len() - 1], password.as_bytes()), "{hash}");
        }
    }
}
