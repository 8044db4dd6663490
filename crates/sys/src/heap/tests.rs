//! Tests that call the allocator directly, so that they run with any C library.
#![allow(clippy::unwrap_used)]

use super::*;

/// A block that is filled with one byte, and fails the test if that has changed when it is freed.
struct Block(*mut u8, Layout, u8);

impl Block {
    fn new(size: usize, align: usize, byte: u8) -> Block {
        let layout = Layout::from_size_align(size, align).unwrap();
        // SAFETY: no test asks for size 0.
        let block = Block(unsafe { HEAP.alloc(layout) }, layout, byte);
        block.fill_from(0);
        block
    }

    fn resize(&mut self, size: usize) {
        let kept = size.min(self.1.size());
        // SAFETY: the block has this layout.
        self.0 = unsafe { HEAP.realloc(self.0, self.1, size) };
        self.1 = Layout::from_size_align(size, self.1.align()).unwrap();
        self.fill_from(kept);
    }

    fn fill_from(&self, start: usize) {
        assert!(self.0.addr().is_multiple_of(self.1.align()));
        // SAFETY: the write from `start` to the block's size stays within the block.
        unsafe { self.0.add(start).write_bytes(self.2, self.1.size() - start) };
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        // SAFETY: the block has this layout and is filled.
        unsafe {
            assert_eq!(std::slice::from_raw_parts(self.0, self.1.size()), vec![self.2; self.1.size()]);
            HEAP.dealloc(self.0, self.1);
        }
    }
}

#[test]
fn blocks_of_every_size_keep_their_bytes_while_they_grow_and_shrink() {
    for align in [1, 8, 16, 64] {
        let mut blocks: Vec<Block> = (1..1200).map(|size| Block::new(size, align, size as u8)).collect();
        for step in [1, 17, 600] {
            blocks.iter_mut().for_each(|block| block.resize((block.1.size() + step) % 1200 + 1));
        }
    }
}

#[test]
fn freed_blocks_are_kept_up_to_the_budget_and_used_again() {
    let kept = || CACHE.with(|cache| cache.bytes.get());
    drop((0..1000).map(|_| Block::new(1000, 8, 1)).collect::<Vec<_>>());
    let full = kept();
    assert!((BUDGET - 1024..=BUDGET).contains(&full), "{full}");
    let _block = Block::new(999, 1, 2);
    assert!(kept() < full);
}
