//! Operation ids, which match an asynchronous effect to the input that carries its result.

/// Identifies a pending operation. Unique for the lifetime of a core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId(pub u64);

/// Allocates [`OpId`]s sequentially, so that a replay gets the same ids.
#[derive(Debug, Default)]
pub struct OpIds {
    last: u64,
}

impl OpIds {
    /// Starts a separate id range per epoch, so that a rebuilt core cannot mistake late replies to
    /// its predecessor for its own.
    pub fn of_epoch(epoch: u32) -> OpIds {
        OpIds { last: u64::from(epoch) << 32 }
    }

    /// Returns the next id, starting at 1.
    pub fn next_id(&mut self) -> OpId {
        self.last += 1;
        OpId(self.last)
    }
}
