//! The entries of a directory.

use alloc::rc::Rc;
use alloc::vec;

use super::descriptor::opened;
use super::error::check;
use super::{preview1, Descriptor, Done, Error};
use crate::buffer::Buffer;
use crate::canon::Out;
use crate::global::{shared, Shared};
use crate::table::{self, Handle};
use crate::text::Text;

/// Many entries fit, because a name has at most 255 bytes.
const BATCH_SIZE: usize = 8 << 10;

/// The bytes before an entry's name: the cookie for the next entry, the inode, the name's length and the type.
const HEADER_SIZE: usize = 24;

pub struct Listing {
    directory: Rc<Descriptor>,
    cookie: u64,
    batch: Buffer,
    is_last_batch: bool,
}

/// The type and the name.
type Entry = (u8, Text);

impl Listing {
    fn open(directory: Rc<Descriptor>) -> Result<Listing, Error> {
        let mut listing = Listing { directory, cookie: 0, batch: Buffer::default(), is_last_batch: false };
        listing.fetch()?; // so that read-directory has the error
        Ok(listing)
    }

    fn fetch(&mut self) -> Done {
        let (mut batch, mut used) = (vec![0; BATCH_SIZE], 0);
        // SAFETY: the batch has that size.
        check(unsafe {
            preview1::fd_readdir(self.directory.fd, batch.as_mut_ptr(), BATCH_SIZE, self.cookie, &mut used)
        })?;
        batch.truncate(used);
        self.batch = batch.into();
        self.is_last_batch = used < BATCH_SIZE;
        Ok(())
    }

    /// Returns nothing at the end of the batch, whose last entry may be cut off.
    fn next_of_batch(&mut self) -> Option<Entry> {
        let (header, rest) = self.batch.waiting().split_first_chunk::<HEADER_SIZE>()?;
        let length = u32::from_le_bytes(*header[16..].first_chunk()?) as usize;
        let entry = (preview1::descriptor_type(header[20]), rest.get(..length)?.to_vec());
        self.cookie = u64::from_le_bytes(*header.first_chunk()?);
        self.batch.take(HEADER_SIZE + length);
        Some(entry)
    }

    fn next(&mut self) -> Result<Option<Entry>, Error> {
        loop {
            match self.next_of_batch() {
                Some((_, name)) if name == b"." || name == b".." => {}
                Some((_, name)) if core::str::from_utf8(&name).is_err() => return Err(Error::ILLEGAL_BYTES),
                Some(entry) => return Ok(Some(entry)),
                None if self.is_last_batch => return Ok(None),
                None => self.fetch()?,
            }
        }
    }
}

#[export_name = "wasi:filesystem/types#[method]descriptor.read-directory"]
extern "C" fn read_directory(this: Handle, out: Out<Result<Handle, Error>>) {
    out.put(opened(this).and_then(Listing::open).map(|listing| table::add(shared(listing))));
}

#[export_name = "wasi:filesystem/types#[method]directory-entry-stream.read-directory-entry"]
extern "C" fn read_directory_entry(this: Handle, out: Out<Result<Option<Entry>, Error>>) {
    out.put(table::get::<Shared<Listing>>(this).borrow_mut().next());
}
