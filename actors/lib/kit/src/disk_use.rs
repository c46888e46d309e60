//! The used and the available bytes of a file system, as `df` counts them.

use rustix::fs::StatVfs;

/// Returns the used and the available bytes. The free blocks that are reserved for root count as neither.
pub fn disk_use(disk: &StatVfs) -> (u64, u64) {
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    (bytes(disk.f_blocks.saturating_sub(disk.f_bfree)), bytes(disk.f_bavail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_blocks_are_neither_used_nor_available() {
        let mut disk = rustix::fs::statvfs("/").unwrap();
        disk.f_frsize = 512;
        disk.f_blocks = 100;
        disk.f_bfree = 30;
        disk.f_bavail = 25;
        assert_eq!(disk_use(&disk), (70 * 512, 25 * 512));
    }
}
