//! Measures the write outage after the leader is killed.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use jaco_lab::until_every;

use crate::measure::{sleep, stopwatch};

/// Timeout for the first write after a kill.
const LIMIT: Duration = Duration::from_secs(60);

/// Delay after a rejected write.
const PAUSE: Duration = Duration::from_millis(5);

/// Timeout for the cluster to become healthy again.
const RETURN_LIMIT: Duration = Duration::from_secs(120);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A cluster whose leader can be killed; members are counted from 0.
pub(super) trait Cluster: Sync {
    /// Number of members.
    fn size(&self) -> usize;
    /// Returns the leader if all members are healthy.
    fn healthy_leader(&self) -> Option<usize>;
    /// Kills a member's daemon with SIGKILL.
    fn kill(&mut self, member: usize) -> Result<()>;
    /// Tries to make one durable change at a member.
    fn write(&self, member: usize) -> Result<()>;
    /// Starts a killed member again.
    fn restore(&mut self, member: usize) -> Result<()>;
}

/// Kills the leader `times` times and returns each delay until another member accepted a write.
/// Fails if the cluster does not recover between kills.
pub(super) fn failovers(cluster: &mut impl Cluster, times: u32) -> Result<Vec<Duration>> {
    let mut lost = Vec::new();
    for time in 1..=times {
        let took = failover(cluster).with_context(|| format!("loss {time} of {times}"))?;
        eprintln!("loss {time} of {times}: {:.3} s", took.as_secs_f64());
        lost.push(took);
    }
    Ok(lost)
}

fn failover(cluster: &mut impl Cluster) -> Result<Duration> {
    let leader = until_every("a healthy cluster", RETURN_LIMIT, POLL_INTERVAL, || {
        Ok(cluster.healthy_leader())
    })?;
    let survivors: Vec<usize> = (0..cluster.size()).filter(|member| *member != leader).collect();
    ensure!(!survivors.is_empty(), "failover needs more than one member");
    // Warm up the survivors' connections and caches.
    survivors.iter().try_for_each(|member| cluster.write(*member))?;
    let since = stopwatch();
    cluster.kill(leader)?;
    let first = first_write(cluster, &survivors, &since);
    cluster.restore(leader)?;
    first
}

/// Retries writes on all survivors concurrently and returns the time of the first success.
fn first_write(
    cluster: &impl Cluster,
    survivors: &[usize],
    since: &(impl Fn() -> Duration + Sync),
) -> Result<Duration> {
    let (first, last_error) = (Mutex::new(None), Mutex::new(None));
    let done = AtomicBool::new(false);
    let retry_write = |member: usize| {
        while !done.load(Ordering::Relaxed) && since() < LIMIT {
            match cluster.write(member) {
                Ok(()) => {
                    done.store(true, Ordering::Relaxed);
                    let now = since();
                    if let Ok(mut first) = first.lock() {
                        *first = Some(first.map_or(now, |earlier: Duration| earlier.min(now)));
                    }
                }
                Err(error) => {
                    if let Ok(mut last) = last_error.lock() {
                        *last = Some(error);
                    }
                    sleep(PAUSE);
                }
            }
        }
    };
    thread::scope(|scope| survivors.iter().for_each(|one| drop(scope.spawn(|| retry_write(*one)))));
    let first = first.into_inner().map_err(|_| anyhow!("a client panicked"))?;
    first.with_context(|| {
        let last = last_error.into_inner().ok().flatten();
        format!("no write within {} s: {last:?}", LIMIT.as_secs())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicUsize;

    /// A cluster of three whose first three writes after a kill fail.
    #[derive(Default)]
    struct Fake {
        killed: Vec<usize>,
        restored: usize,
        refuse: AtomicUsize,
    }

    impl Cluster for Fake {
        fn size(&self) -> usize {
            3
        }
        fn healthy_leader(&self) -> Option<usize> {
            (self.killed.len() == self.restored).then_some(self.restored % 3)
        }
        fn kill(&mut self, member: usize) -> Result<()> {
            self.killed.push(member);
            self.refuse.store(3, Ordering::SeqCst);
            Ok(())
        }
        fn write(&self, member: usize) -> Result<()> {
            ensure!(self.healthy_leader() != Some(member) || self.killed.len() == self.restored);
            let left = self.refuse.load(Ordering::SeqCst);
            self.refuse.store(left.saturating_sub(1), Ordering::SeqCst);
            ensure!(left == 0, "no leader");
            Ok(())
        }
        fn restore(&mut self, _member: usize) -> Result<()> {
            self.restored += 1;
            Ok(())
        }
    }

    #[test]
    fn each_time_the_leader_is_killed_and_comes_back() {
        let mut fake = Fake::default();
        let lost = failovers(&mut fake, 4).unwrap();
        assert_eq!(lost.len(), 4);
        assert!(lost.iter().all(|lost| *lost >= PAUSE), "{lost:?}");
        assert_eq!(fake.killed, [0, 1, 2, 0]);
    }
}
