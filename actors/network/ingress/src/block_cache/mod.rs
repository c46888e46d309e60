//! Keeps the memory blocks that a worker frees, for its next requests.
//!
//! Each request allocates blocks of the same few sizes, most of them inside hyper and tokio. glibc
//! caches only seven blocks of a size, and none above 1 KiB. The cache takes effect in a program
//! whose global allocator is [`CachingAllocator`].

mod sys;

pub use sys::CachingAllocator;

use std::alloc::Layout;
use std::cell::{Cell, RefCell};
use sys::Block;

/// The size of hyper's read buffer, and of its tables of header fields.
const BLOCK_BYTES_MAX: usize = 8 << 10;
/// The limit of one thread. A cache that exceeds it is emptied, which also removes unused sizes.
const BYTES_MAX: usize = 1 << 20;
/// A prime, so that multiples of an alignment spread over all lists.
const LISTS: usize = 509;

thread_local! {
    /// It has no destructor, because registering one could allocate.
    static CACHE: Cell<Option<&'static RefCell<Cache>>> = const { Cell::new(None) };
}

/// Gives this thread a cache. Its table is never freed.
pub(crate) fn enable() {
    CACHE.set(Some(Box::leak(Box::new(RefCell::new(Cache::EMPTY)))));
}

/// Frees the cached blocks of this thread.
pub(crate) fn clear() {
    with_cache(Cache::clear);
}

/// Returns `None` if this thread has no cache, or if the cache itself is the caller.
fn with_cache<T>(change: impl FnOnce(&mut Cache) -> T) -> Option<T> {
    let mut cache = CACHE.get()?.try_borrow_mut().ok()?;
    Some(change(&mut cache))
}

struct Cache {
    lists: [Vec<Block>; LISTS],
    bytes: usize,
}

impl Cache {
    const EMPTY: Cache = Cache { lists: [const { Vec::new() }; LISTS], bytes: 0 };

    /// Returns the block that was freed last. One of another layout is dropped, to uncover the next.
    fn take(&mut self, layout: Layout) -> Option<Block> {
        let block = self.list(layout).pop()?;
        self.bytes -= bytes_of(&block);
        (block.layout() == layout).then_some(block)
    }

    fn put(&mut self, block: Block) {
        if block.layout().size() > BLOCK_BYTES_MAX {
            return;
        }
        self.bytes += bytes_of(&block);
        self.list(block.layout()).push(block);
        if self.bytes > BYTES_MAX {
            self.clear();
        }
    }

    #[cold]
    fn clear(&mut self) {
        self.lists.fill_with(Vec::new);
        self.bytes = 0;
    }

    fn list(&mut self, layout: Layout) -> &mut Vec<Block> {
        &mut self.lists[(layout.size() + layout.align().ilog2() as usize) % LISTS]
    }
}

/// Includes the entry in the list.
fn bytes_of(block: &Block) -> usize {
    block.layout().size() + size_of::<Block>()
}
