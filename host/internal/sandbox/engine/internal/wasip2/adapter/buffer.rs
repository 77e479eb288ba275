//! Bytes that wait to be read or sent.

use alloc::vec::Vec;

#[derive(Default)]
pub struct Buffer {
    bytes: Vec<u8>,
    taken: usize,
}

impl From<Vec<u8>> for Buffer {
    fn from(bytes: Vec<u8>) -> Self {
        Buffer { bytes, taken: 0 }
    }
}

impl Buffer {
    pub fn waiting(&self) -> &[u8] {
        &self.bytes[self.taken..]
    }

    pub fn len(&self) -> usize {
        self.bytes.len() - self.taken
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn add(&mut self, bytes: &[u8]) {
        if self.taken >= self.len() {
            self.bytes.drain(..self.taken);
            self.taken = 0;
        }
        self.bytes.extend_from_slice(bytes);
    }

    /// Removes the first bytes and returns them.
    pub fn take(&mut self, most: usize) -> &[u8] {
        let from = self.taken;
        self.taken += most.min(self.len());
        &self.bytes[from..self.taken]
    }
}
