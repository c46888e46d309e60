//! Async building blocks: executor, timer, wake flag and write batch.

pub(super) mod executor;
pub(super) mod lazy_timer;
pub(super) mod wake_flag;
pub(super) mod write_batch;
