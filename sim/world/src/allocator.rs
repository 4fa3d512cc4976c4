//! An allocator for programs that run simulations: free lists for small blocks, one set a thread.
//!
//! A run allocates millions of small blocks on one thread, and glibc spends a tenth of the time on
//! them. mimalloc and jemalloc do not serve: they read the clock, which madsim intercepts.
//!
//! Memory of small blocks never returns to the system. A thread that ends leaves it to later ones.
#![expect(unsafe_code, reason = "an allocator")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr::{self, null_mut};
use std::sync::Mutex;
use std::sync::atomic::{Ordering, compiler_fence};

use crate::sync::lock;

/// Sizes of small blocks are multiples of this, and so are their addresses.
const GRAIN: usize = 16;
/// The number of sizes, so the largest small block has 8 KiB, as a buffer of hyper does.
const CLASSES: usize = 512;
/// Small blocks are cut from chunks of this layout.
const CHUNK: Layout = match Layout::from_size_align(256 << 10, GRAIN) {
    Ok(layout) => layout,
    Err(_) => panic!("the grain is a power of two"),
};

/// Use it as the `#[global_allocator]`.
#[derive(Debug)]
pub struct Allocator;

/// The small blocks of one thread. A free block begins with the address of the next one.
struct Heap {
    free: [Cell<*mut u8>; CLASSES],
    /// The unused part of the last chunk: its start and its length.
    rest: Cell<(*mut u8, usize)>,
}

/// The heap of a thread that has ended.
struct Left(Heap);

// SAFETY: only the holder of a heap touches its free blocks.
unsafe impl Send for Left {}

static LEFT: Mutex<[Option<Left>; 64]> = Mutex::new([const { None }; 64]);

/// Leaves the heap to a later thread when it is dropped.
struct Testament;

thread_local! {
    // It has no destructor, so other destructors can still use it.
    static HEAP: Heap = const { Heap::new() };
    static TESTAMENT: Testament = const { Testament };
    static IS_IN_SYSTEM: Cell<bool> = const { Cell::new(false) };
}

/// Lets a signal handler allocate that never returns to the code which it has interrupted. That
/// code may have left a free list half changed. False: it may hold a lock of `malloc`.
pub(crate) fn abandon_heap() -> bool {
    if IS_IN_SYSTEM.get() {
        return false;
    }
    HEAP.with(|heap| heap.swap(&Heap::new()));
    true
}

/// Makes a `call` of the system's allocator. The fences show the flag to a signal handler.
#[inline]
fn in_system<T>(call: impl FnOnce() -> T) -> T {
    IS_IN_SYSTEM.set(true);
    compiler_fence(Ordering::SeqCst);
    let result = call();
    compiler_fence(Ordering::SeqCst);
    IS_IN_SYSTEM.set(false);
    result
}

impl Heap {
    const fn new() -> Self {
        Self { free: [const { Cell::new(null_mut()) }; CLASSES], rest: Cell::new((null_mut(), 0)) }
    }

    fn swap(&self, other: &Self) {
        self.free.iter().zip(&other.free).for_each(|(own, theirs)| own.swap(theirs));
        self.rest.swap(&other.rest);
    }

    #[inline]
    fn take(&self, class: usize) -> *mut u8 {
        let block = self.free[class].get();
        if block.is_null() {
            return self.cut(class);
        }
        // SAFETY: `give` wrote the link, and the block has been free since.
        self.free[class].set(unsafe { block.cast::<*mut u8>().read() });
        block
    }

    /// # Safety
    /// `block` came from [`take`](Self::take) of any heap for this class, and is unused.
    #[inline]
    unsafe fn give(&self, class: usize, block: *mut u8) {
        // SAFETY: a block is large and aligned enough for a pointer.
        unsafe { block.cast::<*mut u8>().write(self.free[class].replace(block)) };
    }

    #[cold]
    fn cut(&self, class: usize) -> *mut u8 {
        let (size, (mut start, mut length)) = ((class + 1) * GRAIN, self.rest.get());
        if start.is_null() && self.inherit() {
            return self.take(class);
        }
        if length < size {
            // SAFETY: the layout is not empty.
            (start, length) = (unsafe { in_system(|| System.alloc(CHUNK)) }, CHUNK.size());
            if start.is_null() {
                return start;
            }
        }
        self.rest.set((start.wrapping_add(size), length - size));
        start
    }

    /// Takes the heap of a thread that has ended. False: there is none.
    #[cold]
    fn inherit(&self) -> bool {
        // An error says that this thread is ending.
        if TESTAMENT.try_with(|_| ()).is_err() {
            return false;
        }
        let mut all = lock(&LEFT);
        let Some(Left(left)) = all.iter_mut().find_map(Option::take) else { return false };
        self.swap(&left);
        true
    }
}

impl Drop for Testament {
    fn drop(&mut self) {
        let mut all = lock(&LEFT);
        if let Some(place) = all.iter_mut().find(|place| place.is_none()) {
            HEAP.with(|heap| heap.swap(&place.insert(Left(Heap::new())).0));
        }
    }
}

/// The class of a small block; `None`: the system allocates it.
#[inline]
fn class_of(size: usize, layout: Layout) -> Option<usize> {
    let class = size.wrapping_sub(1) / GRAIN;
    (class < CLASSES && layout.align() <= GRAIN).then_some(class)
}

// SAFETY: a block's class follows from its layout, which the caller repeats when it frees it. So
// each block returns to where it came from. Nothing here allocates or unwinds.
//
// The methods are not `#[inline]`. The program's own crate is less optimized than this one, and
// would make three calls to reach the thread's heap.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match class_of(layout.size(), layout) {
            Some(class) => HEAP.with(|heap| heap.take(class)),
            // SAFETY: the caller's promise.
            None => unsafe { in_system(|| System.alloc(layout)) },
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller got `block` from `alloc` with this layout.
        unsafe {
            match class_of(layout.size(), layout) {
                Some(class) => HEAP.with(|heap| heap.give(class, block)),
                None => in_system(|| System.dealloc(block, layout)),
            }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promise; a block has the size of its layout at least.
        unsafe {
            if class_of(layout.size(), layout).is_none() {
                return in_system(|| System.alloc_zeroed(layout));
            }
            let block = self.alloc(layout);
            if !block.is_null() {
                block.write_bytes(0, layout.size());
            }
            block
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller promises that `size` makes a valid layout, and that `block` has
        // `layout`. A new block does not overlap it.
        unsafe {
            match (class_of(layout.size(), layout), class_of(size, layout)) {
                (None, None) => in_system(|| System.realloc(block, layout, size)),
                (old, new) if old == new => block,
                (_, _) => {
                    let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                    if !moved.is_null() {
                        ptr::copy_nonoverlapping(block, moved, size.min(layout.size()));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_keep_their_bytes_while_others_come_grow_and_go() {
        let mut blocks: Vec<(*mut u8, Layout, u8)> = Vec::new();
        for turn in 0..20_000_usize {
            let size = 1 + turn * 7_919 % 12_000;
            let mark = turn as u8;
            // SAFETY: each block is used with its own layout, and freed once.
            unsafe {
                let layout = Layout::from_size_align(size, 1 << (turn % 7)).unwrap();
                let block = Allocator.alloc_zeroed(layout);
                assert!(block.addr().is_multiple_of(layout.align()));
                assert!(std::slice::from_raw_parts(block, size).iter().all(|byte| *byte == 0));
                block.write_bytes(mark, size);
                blocks.push((block, layout, mark));
                if blocks.len() > 200 {
                    let (old, layout, mark) = blocks.swap_remove(turn * 31 % 200);
                    let moved = Allocator.realloc(old, layout, size);
                    let kept = std::slice::from_raw_parts(moved, size.min(layout.size()));
                    assert!(kept.iter().all(|byte| *byte == mark), "turn {turn}");
                    Allocator
                        .dealloc(moved, Layout::from_size_align(size, layout.align()).unwrap());
                }
            }
        }
    }

    #[test]
    fn threads_that_follow_each_other_share_their_memory() {
        let layout = Layout::new::<[u8; 1_000]>();
        // SAFETY: the block is freed once, with its layout.
        let address = move || unsafe {
            let block = Allocator.alloc(layout);
            Allocator.dealloc(block, layout);
            block.addr()
        };
        let threads = (0..100).map(|_| std::thread::spawn(address).join().unwrap());
        // The other test may take a heap, and leave one.
        assert!(threads.collect::<std::collections::BTreeSet<_>>().len() <= 3);
    }
}
