//! The faults that several steps share.

use jaco_git_core::{Reason, printable};
use jaco_model::{ErrorCode, Fault};
use std::fmt::Display;
use std::io::{self, ErrorKind};

pub(crate) fn cut_off() -> Fault {
    Reason::Away.because("the connection ended before the answer was complete")
}

pub(crate) fn damaged(cause: impl Display) -> Fault {
    let cause = printable(cause.to_string().as_bytes());
    Reason::Damaged.because(format!("the fetched commit is damaged: {cause}"))
}

pub(crate) fn not_stored(error: io::Error) -> Fault {
    let code = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => ErrorCode::NoSpace,
        _ => ErrorCode::Internal,
    };
    Fault::new(code, format!("the node cannot store the commit: {error}"))
}
