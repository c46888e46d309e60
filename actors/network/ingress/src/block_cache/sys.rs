//! The unsafe part of the block cache: the allocator, and the ownership of a free block.

#![expect(unsafe_code, reason = "an allocator handles raw memory")]

use super::with_cache;
use std::alloc::{GlobalAlloc, Layout, System};
use std::mem::ManuallyDrop;
use std::ptr::NonNull;

/// The system's allocator, with a cache of freed blocks on the proxy's worker threads.
#[derive(Debug)]
pub struct CachingAllocator;

// SAFETY: every block comes from `System`, and is reused only for the layout that it was made for.
// The cache does not panic, and its own allocations bypass it.
unsafe impl GlobalAlloc for CachingAllocator {
    // A copy in each caller would enlarge the binary.
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match with_cache(|cache| cache.take(layout)).flatten() {
            Some(block) => ManuallyDrop::new(block).start.as_ptr(),
            // SAFETY: the caller meets the same contract.
            None => unsafe { System.alloc(layout) },
        }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, start: *mut u8, layout: Layout) {
        let Some(start) = NonNull::new(start) else { return };
        let block = Block { start, layout };
        // Without a cache, the block is dropped.
        with_cache(|cache| cache.put(block));
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller meets the same contract.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, start: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller meets the same contract, and the block comes from `System`.
        unsafe { System.realloc(start, layout, size) }
    }
}

/// An unused allocation of `System`, owned by this value.
pub(super) struct Block {
    start: NonNull<u8>,
    layout: Layout,
}

impl Block {
    pub(super) fn layout(&self) -> Layout {
        self.layout
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        // SAFETY: `System` made the block with this layout, and nothing else refers to it.
        unsafe { System.dealloc(self.start.as_ptr(), self.layout) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BLOCK_BYTES_MAX, BYTES_MAX, LISTS, clear, enable};
    use super::*;

    fn allocate(size: usize, align: usize) -> Block {
        let layout = Layout::from_size_align(size, align).expect("the layout is valid");
        // SAFETY: no test asks for zero bytes.
        let start = NonNull::new(unsafe { CachingAllocator.alloc(layout) });
        Block { start: start.expect("there is memory"), layout }
    }

    fn release(block: Block) -> NonNull<u8> {
        let Block { start, layout } = *ManuallyDrop::new(block);
        // SAFETY: the block comes from `allocate`.
        unsafe { CachingAllocator.dealloc(start.as_ptr(), layout) };
        start
    }

    fn cached_bytes() -> usize {
        with_cache(|cache| cache.bytes).expect("it is enabled")
    }

    #[test]
    fn the_last_freed_block_is_reused_first() {
        enable();
        let freed = [allocate(128, 8), allocate(128, 8)].map(release);
        let reused = [allocate(128, 8), allocate(128, 8)];
        assert_eq!(cached_bytes(), 0);
        assert_eq!(reused.map(release), [freed[1], freed[0]]);
        assert!(cached_bytes() >= 256);
        clear();
        assert_eq!(cached_bytes(), 0);
    }

    #[test]
    fn a_block_is_never_taken_for_another_layout() {
        enable();
        let own = Layout::new::<[u64; 16]>();
        for align in [1, 8, 128] {
            for size in 1..2 * LISTS {
                release(allocate(own.size(), own.align()));
                let layout = Layout::from_size_align(size, align).unwrap();
                let taken = with_cache(|cache| cache.take(layout)).unwrap();
                assert_eq!(taken.is_some(), layout == own, "{layout:?}");
            }
        }
        clear();
    }

    #[test]
    fn the_cache_keeps_its_limits() {
        enable();
        release(allocate(BLOCK_BYTES_MAX + 1, 1));
        assert_eq!(cached_bytes(), 0);
        let blocks = Vec::from_iter((0..BYTES_MAX / 1_000).map(|_| allocate(3_000, 1)));
        for block in blocks {
            release(block);
            assert!(cached_bytes() <= BYTES_MAX);
        }
        clear();
    }
}
