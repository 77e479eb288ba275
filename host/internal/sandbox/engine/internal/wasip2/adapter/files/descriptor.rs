//! Open files and directories.

// SAFETY, for the whole file: the host writes only to the local variables that it is given.

use alloc::rc::Rc;
use alloc::vec;

use super::error::check;
use super::preview1::{self, Filestat};
use super::{Done, Error};
use crate::canon::{List, Out};
use crate::clocks::{datetime, Datetime, SECOND};
use crate::host;
use crate::table::{self, Handle};
use crate::text::Text;

/// This number means `/` only at the start of a path. In other calls, it is the id of a request.
const ROOT: u32 = 3;

// The bits of descriptor-flags.
pub const READ: u8 = 1;
pub const WRITE: u8 = 2;
const FILE_SYNC: u8 = 4;
const DATA_SYNC: u8 = 8;
const READ_SYNC: u8 = 16;
const MUTATE_DIRECTORY: u8 = 32;

pub struct Descriptor {
    pub fd: u32,
    pub flags: u8,
    /// The directory and the path of a file that may be written.
    origin: Option<(Rc<Descriptor>, Text)>,
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        if self.fd != ROOT {
            // WASI 0.2 cannot report an error here. The host buffers nothing, and may have closed it with a message.
            unsafe { host::fd_close(self.fd) };
        }
    }
}

impl Descriptor {
    /// `how` is open-flags, whose bits are those of preview 1.
    pub fn open(from: Rc<Descriptor>, follow: u32, path: &[u8], how: u32, flags: u8) -> Result<Rc<Descriptor>, Error> {
        let flags = if flags & (READ | WRITE) == 0 { flags | READ } else { flags };
        let mut file = from.open_at(follow, path, how, flags, fd_flags(flags))?;
        file.origin = (flags & WRITE != 0).then(|| (from, path.to_vec()));
        Ok(Rc::new(file))
    }

    fn open_at(&self, follow: u32, path: &[u8], how: u32, flags: u8, fd_flags: u32) -> Result<Descriptor, Error> {
        const RIGHT_TO_READ: u64 = 1 << 1;
        const RIGHT_TO_WRITE: u64 = 1 << 6;
        let right = |flag, right| if flags & flag != 0 { right } else { 0 };
        let rights = right(READ, RIGHT_TO_READ) | right(WRITE, RIGHT_TO_WRITE);
        let (address, mut fd) = (path.as_ptr() as usize, 0);
        check(unsafe { preview1::path_open(self.fd, follow, address, path.len(), how, rights, 0, fd_flags, &mut fd) })?;
        Ok(Descriptor { fd, flags, origin: None })
    }

    /// Opens the file again, because the host decides at that moment whether writes append. It returns nothing if the
    /// path no longer leads to this file.
    pub fn reopen_to_append(&self) -> Option<Descriptor> {
        const FOLLOW: u32 = 1;
        const APPEND: u32 = 1;
        let (from, path) = self.origin.as_ref()?;
        let again = from.open_at(FOLLOW, path, 0, WRITE, fd_flags(self.flags) | APPEND).ok()?;
        self.is_same(&again).then_some(again)
    }

    fn is_same(&self, other: &Descriptor) -> bool {
        matches!((self.stat().map(hash_of), other.stat().map(hash_of)), (Ok(a), Ok(b)) if a == b)
    }

    pub fn stat(&self) -> Result<Filestat, Error> {
        let mut stat = Filestat::default();
        check(unsafe { preview1::fd_filestat_get(self.fd, &mut stat) })?;
        Ok(stat)
    }
}

/// Returns preview 1's flags for descriptor-flags.
fn fd_flags(flags: u8) -> u32 {
    let bit = |flag, bit| if flags & flag != 0 { bit } else { 0 };
    bit(DATA_SYNC, 2) | bit(READ_SYNC, 8) | bit(FILE_SYNC, 16)
}

/// Returns a descriptor for functions without a path. For the root, that is a new one.
pub fn opened(this: Handle) -> Result<Rc<Descriptor>, Error> {
    const DIRECTORY: u32 = 2;
    let descriptor: Rc<Descriptor> = table::get(this);
    match descriptor.fd {
        ROOT => Descriptor::open(descriptor, 0, b".", DIRECTORY, READ),
        _ => Ok(descriptor),
    }
}

fn filestat(this: Handle) -> Result<Filestat, Error> {
    opened(this)?.stat()
}

fn change(this: Handle, call: impl FnOnce(u32) -> u32) -> Done {
    check(call(opened(this)?.fd))
}

/// The record descriptor-stat.
pub type Stat = (u8, u64, u64, Option<Datetime>, Option<Datetime>, Option<Datetime>);

pub fn stat_of(file: Filestat) -> Stat {
    let time = |nanoseconds| Some(datetime(nanoseconds));
    let kind = preview1::descriptor_type(file.kind);
    (kind, file.links, file.size, time(file.accessed), time(file.modified), time(file.changed))
}

/// C libraries use the first half as the inode.
pub fn hash_of(file: Filestat) -> [u64; 2] {
    [file.inode, file.device]
}

/// Returns preview 1's time and its two flags for a new-timestamp.
pub fn new_time(case: u32, seconds: u64, nanoseconds: u32) -> Result<(u64, u32), Error> {
    const GIVEN: u32 = 1;
    const NOW: u32 = 2;
    match case {
        0 => Ok((0, 0)),
        1 => Ok((0, NOW)),
        _ => {
            let time = seconds.checked_mul(SECOND).and_then(|whole| whole.checked_add(nanoseconds.into()));
            Ok((time.filter(|&time| time <= i64::MAX as u64).ok_or(Error::OVERFLOW)?, GIVEN))
        }
    }
}

#[export_name = "wasi:filesystem/preopens#get-directories"]
extern "C" fn get_directories(out: Out<List<(Handle, &[u8])>>) {
    let root = table::add(Rc::new(Descriptor { fd: ROOT, flags: READ | MUTATE_DIRECTORY, origin: None }));
    out.put(List(vec![(root, b"/")]));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.advise"]
extern "C" fn advise(this: Handle, offset: u64, length: u64, advice: u32, out: Out<Done>) {
    out.put(change(this, |fd| unsafe { preview1::fd_advise(fd, offset, length, advice) }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.sync-data"]
extern "C" fn sync_data(this: Handle, out: Out<Done>) {
    out.put(change(this, |fd| unsafe { preview1::fd_datasync(fd) }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.sync"]
extern "C" fn sync(this: Handle, out: Out<Done>) {
    out.put(change(this, |fd| unsafe { preview1::fd_sync(fd) }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.get-flags"]
extern "C" fn get_flags(this: Handle, out: Out<Result<u8, Error>>) {
    out.put(Ok(table::get::<Rc<Descriptor>>(this).flags));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.get-type"]
extern "C" fn get_type(this: Handle, out: Out<Result<u8, Error>>) {
    out.put(filestat(this).map(|file| preview1::descriptor_type(file.kind)));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.set-size"]
extern "C" fn set_size(this: Handle, size: u64, out: Out<Done>) {
    out.put(change(this, |fd| unsafe { preview1::fd_filestat_set_size(fd, size) }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.set-times"]
extern "C" fn set_times(
    this: Handle,
    access: u32,
    access_seconds: u64,
    access_nanoseconds: u32,
    change_case: u32,
    change_seconds: u64,
    change_nanoseconds: u32,
    out: Out<Done>,
) {
    out.put(new_time(access, access_seconds, access_nanoseconds).and_then(|(accessed, first)| {
        let (modified, second) = new_time(change_case, change_seconds, change_nanoseconds)?;
        change(this, |fd| unsafe { preview1::fd_filestat_set_times(fd, accessed, modified, first | second << 2) })
    }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.stat"]
extern "C" fn stat(this: Handle, out: Out<Result<Stat, Error>>) {
    out.put(filestat(this).map(stat_of));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.metadata-hash"]
extern "C" fn metadata_hash(this: Handle, out: Out<Result<[u64; 2], Error>>) {
    out.put(filestat(this).map(hash_of));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.is-same-object"]
extern "C" fn is_same_object(this: Handle, other: Handle) -> bool {
    matches!((opened(this), opened(other)), (Ok(a), Ok(b)) if a.is_same(&b))
}
