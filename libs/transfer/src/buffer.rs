//! A pool of packet buffers. Allocating fresh memory for a packet costs more than filling it.

use std::sync::Arc;

use bytes::Bytes;
use nonpoison::Mutex;

/// A pool of buffers of one capacity. Clones share the pool.
#[derive(Debug, Clone)]
pub struct Buffers {
    pool: Arc<BufferFreeList>,
}

#[derive(Debug)]
struct BufferFreeList {
    capacity: usize,
    max_idle: usize,
    free_list: Mutex<Vec<Vec<u8>>>,
}

impl Buffers {
    /// Creates a pool for buffers of `capacity` bytes that retains at most `max_idle` unused ones.
    pub fn new(capacity: usize, max_idle: usize) -> Self {
        Self { pool: Arc::new(BufferFreeList { capacity, max_idle, free_list: Mutex::default() }) }
    }

    /// Returns an empty buffer.
    pub fn take(&self) -> Buffer {
        let mut buffer = self.take_used();
        buffer.bytes.clear();
        buffer
    }

    /// Returns an empty buffer for up to `length` bytes. It is allocated separately if it would use at most half of a
    /// pooled one.
    pub fn take_for(&self, length: usize) -> Buffer {
        if length > self.pool.capacity / 2 {
            return self.take();
        }
        Buffer { bytes: Vec::with_capacity(length), pool: Arc::clone(&self.pool) }
    }

    /// Returns a buffer of `length` bytes, which the caller must overwrite: it may hold data from an earlier use.
    pub fn take_filled(&self, length: usize) -> Buffer {
        let mut buffer = if length > self.pool.capacity / 2 { self.take_used() } else { self.take_for(length) };
        buffer.bytes.resize(length, 0);
        buffer
    }

    fn take_used(&self) -> Buffer {
        let pooled_buffer = self.pool.free_list.lock().pop();
        let bytes = pooled_buffer.unwrap_or_else(|| Vec::with_capacity(self.pool.capacity));
        Buffer { bytes, pool: Arc::clone(&self.pool) }
    }
}

/// A growable buffer that returns to its pool when it and every [`Bytes`] derived from it are dropped.
#[derive(Debug)]
pub struct Buffer {
    bytes: Vec<u8>,
    pool: Arc<BufferFreeList>,
}

impl Buffer {
    /// Returns the vector to fill. A buffer that grows beyond its capacity is not reused.
    pub fn bytes_mut(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Converts the buffer into shared bytes without copying.
    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        &mut self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        let mut free_list = self.pool.free_list.lock();
        if free_list.len() < self.pool.max_idle && bytes.capacity() == self.pool.capacity {
            free_list.push(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_is_reused_after_last_slice_is_dropped() {
        let buffers = Buffers::new(64, 1);
        let mut buffer = buffers.take();
        buffer.bytes_mut().extend_from_slice(b"abc");
        let address = buffer.as_ref().as_ptr();
        let bytes = buffer.freeze();
        let part = bytes.slice(1..);
        drop(bytes);
        assert!(buffers.pool.free_list.lock().is_empty());
        assert_eq!(&part[..], b"bc");
        drop(part);
        let reused_buffer = buffers.take();
        assert!(reused_buffer.is_empty());
        assert_eq!(reused_buffer.as_ref().as_ptr(), address);
        drop(reused_buffer);
        assert!(buffers.take_for(5).bytes.capacity() < 64, "a short packet must not use a pooled buffer");
        assert_eq!(buffers.take_for(64).as_ref().as_ptr(), address);
        assert!(buffers.take_filled(5).bytes.capacity() < 64, "a short read must not use a pooled buffer");
        let filled_buffer = buffers.take_filled(40);
        assert_eq!((filled_buffer.as_ref().as_ptr(), filled_buffer.len()), (address, 40));
    }
}
