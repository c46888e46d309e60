//! A file that is mapped into memory, for the test of a file system.

#![expect(unsafe_code, reason = "the enabled features of the libraries have no mmap")]

use std::ffi::{c_int, c_void};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

const PROT_READ_WRITE: c_int = 3;
const MAP_SHARED: c_int = 1;

unsafe extern "C" {
    fn mmap(
        address: *mut c_void,
        length: usize,
        protection: c_int,
        flags: c_int,
        fd: c_int,
        offset: i64,
    ) -> *mut c_void;
    fn munmap(address: *mut c_void, length: usize) -> c_int;
}

/// The first byte of a file that is not empty, and that no other process uses.
pub(super) struct MappedByte(*mut c_void);

impl MappedByte {
    pub(super) fn of(file: &File) -> io::Result<MappedByte> {
        let anywhere = std::ptr::null_mut();
        // SAFETY: the kernel chooses the address, so no memory in use is replaced.
        let address =
            unsafe { mmap(anywhere, 1, PROT_READ_WRITE, MAP_SHARED, file.as_raw_fd(), 0) };
        if address.addr() == usize::MAX {
            return Err(io::Error::last_os_error());
        }
        Ok(MappedByte(address))
    }

    pub(super) fn write(&mut self, value: u8) {
        // SAFETY: the byte is mapped writable until the drop, and no reference to it exists.
        unsafe { self.0.cast::<u8>().write_volatile(value) }
    }
}

impl Drop for MappedByte {
    fn drop(&mut self) {
        // SAFETY: this is the mapping that `of` has made, and it is not used again.
        unsafe { munmap(self.0, 1) };
    }
}
