//! The only place where the daemon draws randomness: seeds, ids and secrets.

use std::io;

/// The ids of this boot and this PID namespace. Two processes with the same ones run on one host, and
/// neither is in a container of its own.
pub fn host_id() -> String {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    format!(
        "{} {}",
        boot.trim(),
        std::fs::read_link("/proc/self/ns/pid").unwrap_or_default().display()
    )
}

/// Draws from the kernel.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seeds;

impl Seeds {
    /// A 64-bit seed for a core's own generator.
    ///
    /// # Errors
    /// When the kernel gives no randomness.
    pub fn seed(self) -> io::Result<u64> {
        Ok(u64::from_le_bytes(self.bytes()?))
    }

    /// 128 random bits, for ids.
    ///
    /// # Errors
    /// When the kernel gives no randomness.
    pub fn id(self) -> io::Result<u128> {
        Ok(u128::from_le_bytes(self.bytes()?))
    }

    /// `N` random bytes, for keys.
    ///
    /// # Errors
    /// When the kernel gives no randomness.
    pub fn bytes<const N: usize>(self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        let mut filled = 0;
        while filled < N {
            let flags = rustix::rand::GetRandomFlags::empty();
            filled += rustix::rand::getrandom(&mut bytes[filled..], flags)?;
        }
        Ok(bytes)
    }
}
