//! The adapter's own heap. The guest's allocator may be in the middle of a call, or have only one buffer to give.
//!
//! Small blocks have a free list for each size. Larger ones share a list in the order of their addresses, so that
//! neighbours merge. The first blocks come from a static area, so that a simple handler does not grow its memory.

use core::alloc::{GlobalAlloc, Layout};
use core::arch::wasm32::memory_grow;
use core::cell::UnsafeCell;
use core::ptr::null_mut;

use crate::trap::trap;

const PAGE: usize = 64 << 10;
/// All sizes and addresses are multiples of this. No type of the adapter needs a larger alignment.
const GRAIN: usize = 16;
const SMALL_SIZES: usize = 16;
const FIRST_AREA: usize = 4 << 10;

/// The beginning of a free block.
struct Free {
    next: *mut Free,
    size: usize,
}

#[repr(align(16))]
struct Area([u8; FIRST_AREA]);

/// The area is last, so that a simple handler writes to few pages. The host restores each of them after a message.
#[repr(C)]
struct Heap {
    first_used: usize,
    small: [*mut Free; SMALL_SIZES],
    large: *mut Free,
    first_area: Area,
}

impl Heap {
    unsafe fn take(&mut self, size: usize) -> *mut u8 {
        if let Some(list) = self.small.get_mut(size / GRAIN - 1) {
            let block = *list;
            if !block.is_null() {
                *list = (*block).next;
                return block.cast();
            }
        }
        loop {
            if let Some(block) = self.take_large(size) {
                return block;
            }
            if size <= FIRST_AREA - self.first_used {
                self.first_used += size;
                return (&raw mut self.first_area.0).cast::<u8>().add(self.first_used - size);
            }
            let pages = size.div_ceil(PAGE);
            match memory_grow(0, pages) {
                usize::MAX => trap("the adapter for WASI 0.2 is out of memory"),
                first => self.give_large((first * PAGE) as *mut Free, pages * PAGE),
            }
        }
    }

    /// Takes the beginning of the first block that is large enough.
    unsafe fn take_large(&mut self, size: usize) -> Option<*mut u8> {
        let mut link = &raw mut self.large;
        while (*link).as_ref()?.size < size {
            link = &raw mut (**link).next;
        }
        let block = *link;
        *link = (*block).next;
        if (*block).size > size {
            let rest = block.byte_add(size);
            rest.write(Free { next: (*block).next, size: (*block).size - size });
            *link = rest;
        }
        Some(block.cast())
    }

    unsafe fn give(&mut self, block: *mut Free, size: usize) {
        match self.small.get_mut(size / GRAIN - 1) {
            Some(list) => {
                (*block).next = *list;
                *list = block;
            }
            None => self.give_large(block, size),
        }
    }

    unsafe fn give_large(&mut self, block: *mut Free, size: usize) {
        let mut before: *mut Free = null_mut();
        let mut link = &raw mut self.large;
        while !(*link).is_null() && *link < block {
            before = *link;
            link = &raw mut (*before).next;
        }
        block.write(Free { next: *link, size });
        *link = block;
        merge_with_next(block);
        if !before.is_null() {
            merge_with_next(before);
        }
    }
}

unsafe fn merge_with_next(block: *mut Free) {
    let next = (*block).next;
    if !next.is_null() && block.wrapping_byte_add((*block).size) == next {
        (*block).size += (*next).size;
        (*block).next = (*next).next;
    }
}

struct Allocator(UnsafeCell<Heap>);

// SAFETY: an instance has one thread.
unsafe impl Sync for Allocator {}

// SAFETY: a block is either in one free list or has one owner, and Rust asks for no empty block.
unsafe impl GlobalAlloc for Allocator {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        (*self.0.get()).take(layout.size().next_multiple_of(GRAIN))
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        (*self.0.get()).give(block.cast(), layout.size().next_multiple_of(GRAIN));
    }
}

#[global_allocator]
static ALLOCATOR: Allocator = Allocator(UnsafeCell::new(Heap {
    first_used: 0,
    small: [null_mut(); SMALL_SIZES],
    large: null_mut(),
    first_area: Area([0; FIRST_AREA]),
}));

/// The compiler expects this from a C library, which the adapter does not have.
#[no_mangle]
unsafe extern "C" fn memcmp(a: *const core::ffi::c_void, b: *const core::ffi::c_void, size: usize) -> i32 {
    for at in 0..size {
        // Without volatile reads, the compiler would turn this loop into a call of memcmp.
        let (x, y) = (a.cast::<u8>().add(at).read_volatile(), b.cast::<u8>().add(at).read_volatile());
        if x != y {
            return i32::from(x) - i32::from(y);
        }
    }
    0
}
