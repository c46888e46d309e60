//! The daemon's unsafe code: inherited file descriptors, the settings of glibc, and `adjtimex`.

use std::os::fd::{FromRawFd, OwnedFd};

/// The first descriptor that systemd passes (`SD_LISTEN_FDS_START`).
const FIRST: i32 = 3;

/// Adopts `count` inherited descriptors in order and sets close-on-exec. A descriptor that is not
/// open yields `None`. Must be called at most once.
#[expect(unsafe_code, reason = "descriptors come by number; see the module doc")]
pub(crate) fn listen_fds(count: usize) -> Vec<Option<OwnedFd>> {
    let numbers = (FIRST..).take(count);
    let take = |number| {
        // SAFETY: `fcntl` changes a flag of the descriptor and nothing else.
        let inherited = unsafe { rustix::fd::BorrowedFd::borrow_raw(number) };
        rustix::io::fcntl_setfd(inherited, rustix::io::FdFlags::CLOEXEC).ok()?;
        // SAFETY: systemd passes the descriptors to this process alone (LISTEN_PID was compared),
        // and this function is called once, so nothing else owns them.
        Some(unsafe { OwnedFd::from_raw_fd(number) })
    };
    numbers.map(take).collect()
}

/// Makes the allocator return large blocks to the kernel when they are freed.
///
/// By default glibc raises its threshold for this up to 32 MiB as large blocks are freed, and then
/// keeps the buffers of earlier snapshots in its heaps.
#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "no crate here has a safe call; see the module doc")]
pub(crate) fn release_large_blocks() {
    use nix::libc::{M_MMAP_THRESHOLD, M_TRIM_THRESHOLD, mallopt};
    // Above the ingress's largest buffer, so that requests cause no system calls for memory.
    const LARGE_BYTES: i32 = 512 << 10;
    // SAFETY: the calls take only numbers, and change tuning parameters under malloc's own lock.
    unsafe {
        mallopt(M_MMAP_THRESHOLD, LARGE_BYTES);
        mallopt(M_TRIM_THRESHOLD, 2 * LARGE_BYTES);
    }
}

/// Returns the version of the linked glibc, such as `2.36`.
#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "no crate here has a safe call; see the module doc")]
pub(crate) fn glibc_version() -> String {
    // SAFETY: the call returns a constant string that ends with a zero.
    let version = unsafe { std::ffi::CStr::from_ptr(nix::libc::gnu_get_libc_version()) };
    version.to_string_lossy().into_owned()
}

/// Replaces a line of nsswitch.conf(5) for this process, which must have only one thread.
#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "no crate here has a safe call; see the module doc")]
pub(crate) fn set_lookup_sources(database: &std::ffi::CStr, sources: &std::ffi::CStr) {
    use std::ffi::{c_char, c_int};
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }
    // SAFETY: nss.h declares the function in this form. It only reads the two strings.
    unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
}

/// A variable set by units whose seccomp filter allows `adjtimex`. Under any other filter, the call
/// could kill the daemon.
const ADJTIMEX_ALLOWED: &str = "ADJTIMEX";

/// The kernel's cap on `maxerror`, in microseconds. It is reached after some hours without
/// synchronisation, or immediately when the clock is set.
const ERROR_MAX: i64 = 16_000_000;

/// Queries the kernel for the synchronisation status of the wall clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KernelClock {
    may_query: bool,
}

impl KernelClock {
    /// Detects whether `adjtimex` is safe to call.
    pub(crate) fn new() -> KernelClock {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let filter = status.lines().find_map(|line| line.strip_prefix("Seccomp:"));
        let is_free = filter.is_some_and(|filter| filter.trim() == "0");
        KernelClock { may_query: is_free || std::env::var_os(ADJTIMEX_ALLOWED).is_some() }
    }

    /// Returns true if the clock is synchronised, for example by NTP. Like systemd, this checks
    /// `maxerror`, because some time daemons leave `STA_UNSYNC` set.
    #[expect(unsafe_code, reason = "no crate here has a safe call; see the module doc")]
    pub(crate) fn is_synchronised(self) -> bool {
        if !self.may_query {
            return false;
        }
        // SAFETY: `timex` holds only integers, for which zero is valid.
        let mut clock: nix::libc::timex = unsafe { std::mem::zeroed() };
        // SAFETY: without `modes` the call changes nothing and fills the structure.
        let state = unsafe { nix::libc::adjtimex(&raw mut clock) };
        state >= 0 && clock.maxerror < ERROR_MAX
    }
}
