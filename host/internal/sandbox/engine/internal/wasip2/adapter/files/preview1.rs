//! The functions of preview 1 for files. Each returns an error number.

use crate::host::Span;

/// What preview 1 knows about a file.
#[repr(C)]
#[derive(Default)]
pub struct Filestat {
    pub device: u64,
    pub inode: u64,
    pub kind: u8,
    pub links: u64,
    pub size: u64,
    pub accessed: u64,
    pub modified: u64,
    pub changed: u64,
}

// Paths are addresses in the guest's memory.
#[link(wasm_import_module = "wasi_snapshot_preview1")]
extern "C" {
    pub fn fd_advise(fd: u32, offset: u64, length: u64, advice: u32) -> u32;
    pub fn fd_datasync(fd: u32) -> u32;
    pub fn fd_filestat_get(fd: u32, stat: *mut Filestat) -> u32;
    pub fn fd_filestat_set_size(fd: u32, size: u64) -> u32;
    pub fn fd_filestat_set_times(fd: u32, accessed: u64, modified: u64, which: u32) -> u32;
    pub fn fd_pread(fd: u32, spans: *const Span, count: usize, offset: u64, got: *mut usize) -> u32;
    pub fn fd_pwrite(fd: u32, spans: *const Span, count: usize, offset: u64, written: *mut usize) -> u32;
    pub fn fd_readdir(fd: u32, to: *mut u8, size: usize, cookie: u64, used: *mut usize) -> u32;
    pub fn fd_sync(fd: u32) -> u32;
    pub fn path_create_directory(fd: u32, path: usize, length: usize) -> u32;
    pub fn path_filestat_get(fd: u32, follow: u32, path: usize, length: usize, stat: *mut Filestat) -> u32;
    pub fn path_filestat_set_times(
        fd: u32,
        follow: u32,
        path: usize,
        length: usize,
        accessed: u64,
        modified: u64,
        which: u32,
    ) -> u32;
    pub fn path_link(fd: u32, follow: u32, old: usize, old_len: usize, new_fd: u32, new: usize, new_len: usize) -> u32;
    pub fn path_open(
        fd: u32,
        follow: u32,
        path: usize,
        length: usize,
        how: u32,
        rights: u64,
        inherited: u64,
        flags: u32,
        opened: *mut u32,
    ) -> u32;
    pub fn path_readlink(fd: u32, path: usize, length: usize, to: *mut u8, size: usize, used: *mut usize) -> u32;
    pub fn path_remove_directory(fd: u32, path: usize, length: usize) -> u32;
    pub fn path_rename(fd: u32, old: usize, old_len: usize, new_fd: u32, new: usize, new_len: usize) -> u32;
    pub fn path_symlink(old: usize, old_len: usize, fd: u32, new: usize, new_len: usize) -> u32;
    pub fn path_unlink_file(fd: u32, path: usize, length: usize) -> u32;
}

/// Returns the descriptor-type for a file type of preview 1.
pub fn descriptor_type(kind: u8) -> u8 {
    match kind {
        1..=3 => kind, // block device, character device, directory
        4 => 6,        // regular file
        5 | 6 => 7,    // socket
        7 => 5,        // symbolic link
        _ => 0,
    }
}
