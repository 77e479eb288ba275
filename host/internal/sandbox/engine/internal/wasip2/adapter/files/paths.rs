//! The functions of a directory that take a path.

// SAFETY, for the whole file: the host only reads paths, and writes only to the local variables that it is given.

use alloc::rc::Rc;
use alloc::vec;

use super::descriptor::{hash_of, new_time, stat_of, Stat};
use super::error::check;
use super::preview1::{self, Filestat};
use super::{Descriptor, Done, Error};
use crate::canon::{self, Out};
use crate::table::{self, Handle};
use crate::text::Text;

/// Returns the descriptor at which a path begins. WASI 0.2 has no absolute paths.
fn start(this: Handle, path: usize, length: usize) -> Result<u32, Error> {
    let directory: Rc<Descriptor> = table::get(this);
    match canon::bytes(path, length) {
        [b'/', ..] => Err(Error::NOT_PERMITTED),
        _ => Ok(directory.fd),
    }
}

fn change(this: Handle, path: usize, length: usize, call: impl FnOnce(u32) -> u32) -> Done {
    check(call(start(this, path, length)?))
}

fn filestat(this: Handle, follow: u32, path: usize, length: usize) -> Result<Filestat, Error> {
    let mut stat = Filestat::default();
    change(this, path, length, |fd| unsafe { preview1::path_filestat_get(fd, follow, path, length, &mut stat) })?;
    Ok(stat)
}

#[export_name = "wasi:filesystem/types#[method]descriptor.open-at"]
extern "C" fn open_at(
    this: Handle,
    follow: u32,
    path: usize,
    length: usize,
    how: u32,
    flags: u32,
    out: Out<Result<Handle, Error>>,
) {
    let open = |_| Descriptor::open(table::get(this), follow, canon::bytes(path, length), how, flags as u8);
    out.put(start(this, path, length).and_then(open).map(table::add));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.stat-at"]
extern "C" fn stat_at(this: Handle, follow: u32, path: usize, length: usize, out: Out<Result<Stat, Error>>) {
    out.put(filestat(this, follow, path, length).map(stat_of));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.metadata-hash-at"]
extern "C" fn metadata_hash_at(
    this: Handle,
    follow: u32,
    path: usize,
    length: usize,
    out: Out<Result<[u64; 2], Error>>,
) {
    out.put(filestat(this, follow, path, length).map(hash_of));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.set-times-at"]
extern "C" fn set_times_at(
    this: Handle,
    follow: u32,
    path: usize,
    length: usize,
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
        change(this, path, length, |fd| unsafe {
            preview1::path_filestat_set_times(fd, follow, path, length, accessed, modified, first | second << 2)
        })
    }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.create-directory-at"]
extern "C" fn create_directory_at(this: Handle, path: usize, length: usize, out: Out<Done>) {
    out.put(change(this, path, length, |fd| unsafe { preview1::path_create_directory(fd, path, length) }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.remove-directory-at"]
extern "C" fn remove_directory_at(this: Handle, path: usize, length: usize, out: Out<Done>) {
    out.put(change(this, path, length, |fd| unsafe { preview1::path_remove_directory(fd, path, length) }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.unlink-file-at"]
extern "C" fn unlink_file_at(this: Handle, path: usize, length: usize, out: Out<Done>) {
    out.put(change(this, path, length, |fd| unsafe { preview1::path_unlink_file(fd, path, length) }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.rename-at"]
extern "C" fn rename_at(
    this: Handle,
    old: usize,
    old_len: usize,
    to: Handle,
    new: usize,
    new_len: usize,
    out: Out<Done>,
) {
    out.put(start(to, new, new_len).and_then(|to| {
        change(this, old, old_len, |fd| unsafe { preview1::path_rename(fd, old, old_len, to, new, new_len) })
    }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.link-at"]
extern "C" fn link_at(
    this: Handle,
    follow: u32,
    old: usize,
    old_len: usize,
    to: Handle,
    new: usize,
    new_len: usize,
    out: Out<Done>,
) {
    out.put(start(to, new, new_len).and_then(|to| {
        change(this, old, old_len, |fd| unsafe { preview1::path_link(fd, follow, old, old_len, to, new, new_len) })
    }));
}

#[export_name = "wasi:filesystem/types#[method]descriptor.symlink-at"]
extern "C" fn symlink_at(this: Handle, old: usize, old_len: usize, new: usize, new_len: usize, out: Out<Done>) {
    out.put(change(this, new, new_len, |fd| unsafe { preview1::path_symlink(old, old_len, fd, new, new_len) }));
}

fn read_link(this: Handle, path: usize, length: usize) -> Result<Text, Error> {
    const LONGEST: usize = 4096;
    let (mut target, mut used) = (vec![0; LONGEST], 0);
    let to = target.as_mut_ptr();
    change(this, path, length, |fd| unsafe { preview1::path_readlink(fd, path, length, to, LONGEST, &mut used) })?;
    if used == LONGEST {
        return Err(Error::NAME_TOO_LONG);
    }
    target.truncate(used);
    core::str::from_utf8(&target).map_err(|_| Error::ILLEGAL_BYTES)?;
    Ok(target)
}

#[export_name = "wasi:filesystem/types#[method]descriptor.readlink-at"]
extern "C" fn readlink_at(this: Handle, path: usize, length: usize, out: Out<Result<Text, Error>>) {
    out.put(read_link(this, path, length));
}
