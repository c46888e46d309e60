//! Ends a dry run whose result nobody waits for.

use jaco_model::{ErrorCode, Fault};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A flag that another thread sets. Its clones share it. The default is never set.
#[derive(Clone, Debug, Default)]
pub struct Cancellation(Arc<AtomicBool>);

impl Cancellation {
    pub fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Fails once the flag is set.
    ///
    /// # Errors
    /// Returns [`Cancellation::fault`].
    pub fn check(&self) -> Result<(), Fault> {
        if self.0.load(Ordering::Relaxed) { Err(Cancellation::fault()) } else { Ok(()) }
    }

    /// Returns the response for a client that has closed only its side of the connection.
    pub fn fault() -> Fault {
        let message = "the request has ended without a change, because its connection was closed";
        Fault::new(ErrorCode::Canceled, message)
    }
}
