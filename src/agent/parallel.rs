//! Performs a list of jobs on several threads.

use crate::backend::locked;
use jaco_model::Fault;
use std::panic::resume_unwind;
use std::sync::Mutex;

/// Performs the jobs on at most `threads_max` threads. After a failure no further job begins.
pub(crate) fn in_parallel<T: Send>(
    threads_max: usize,
    jobs: Vec<T>,
    perform: impl Fn(T) -> Result<(), Fault> + Sync,
) -> Result<(), Fault> {
    let count = threads_max.min(jobs.len());
    let queue = Mutex::new(jobs.into_iter());
    let next = || locked(&queue).next();
    let work = || {
        while let Some(job) = next() {
            if let Err(fault) = perform(job) {
                *locked(&queue) = Vec::new().into_iter();
                return Err(fault);
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..count).map(|_| scope.spawn(work)));
        for thread in threads {
            thread.join().unwrap_or_else(|panic| resume_unwind(panic))?;
        }
        Ok(())
    })
}

pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}
