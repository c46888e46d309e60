//! A client that writes numbers over HTTP, checks that none is lost, and measures the downtime.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{pause, repeat_during, unix_ms};
use jaco_lab::{Host, output, until_true};

const TIMEOUT: Duration = Duration::from_mins(2);

const INTERVAL: Duration = Duration::from_millis(100);

/// The number of complete rounds that shows that the application works.
const ROUNDS: usize = 5;

/// A client that sends each round's number to all of its URLs.
pub(crate) struct Customer {
    host: Host,
    curl_flags: Vec<String>,
    urls: Vec<String>,
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    /// The acknowledged writes, as URL and number.
    writes: Vec<(String, u64)>,
    /// The end of each round in which every write was acknowledged.
    rounds_ms: Vec<u64>,
}

impl Customer {
    pub(crate) fn new(host: &Host, curl_flags: Vec<String>, urls: Vec<String>) -> Customer {
        Customer { host: host.clone(), curl_flags, urls, record: Mutex::default() }
    }

    /// Waits until the application works, and writes throughout `work`.
    pub(crate) fn during(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let mut number = 0;
        let write = || {
            self.write(number);
            number += 1;
            pause(INTERVAL);
            Ok(())
        };
        repeat_during(write, || self.is_served().context("before the move").and_then(|()| work()))
    }

    /// Runs a step, checks that every write has outlasted it, and prints the longest time between
    /// two complete rounds.
    pub(crate) fn measure(&self, name: &str, step: impl FnOnce() -> Result<()>) -> Result<()> {
        let first = self.record().rounds_ms.len().saturating_sub(1);
        step().and_then(|()| self.is_served()).with_context(|| name.to_owned())?;
        let Record { writes, rounds_ms } = &*self.record();
        let gaps = rounds_ms[first..].windows(2).map(|pair| pair[1].saturating_sub(pair[0]));
        let downtime = Duration::from_millis(gaps.max().unwrap_or_default());
        println!("{name}: longest gap {downtime:.1?}, none of {} writes lost", writes.len());
        Ok(())
    }

    /// Waits for more complete rounds, and checks that the application has all acknowledged writes.
    fn is_served(&self) -> Result<()> {
        let enough = self.record().rounds_ms.len() + ROUNDS;
        until_true("acknowledged writes", TIMEOUT, || Ok(self.record().rounds_ms.len() >= enough))
            .with_context(|| {
                format!("{:?}", Vec::from_iter(self.urls.iter().map(|url| self.get(url))))
            })?;
        let writes = self.record().writes.clone();
        for url in &self.urls {
            let stored: BTreeSet<u64> =
                self.get(url)?.lines().map(str::parse).collect::<Result<_, _>>()?;
            let lost = writes.iter().filter(|(at, number)| at == url && !stored.contains(number));
            let lost = lost.count();
            ensure!(lost == 0, "{url} has lost {lost} acknowledged writes");
        }
        Ok(())
    }

    fn write(&self, number: u64) {
        let mut is_complete = true;
        for url in &self.urls {
            let target = format!("{url}/{number}");
            let status = self.curl(&["--request", "PUT", "--write-out", "%{http_code}", &target]);
            if status.is_ok_and(|status| status == "200") {
                self.record().writes.push((url.clone(), number));
            } else {
                is_complete = false;
            }
        }
        self.record().rounds_ms.extend(is_complete.then(unix_ms));
    }

    pub(crate) fn get(&self, url: &str) -> Result<String> {
        self.curl(&["--max-time", "30", "--retry", "4", "--retry-all-errors", url])
    }

    fn curl(&self, args: &[&str]) -> Result<String> {
        let mut curl = self.host.command("curl");
        curl.args(["--silent", "--show-error", "--fail", "--noproxy", "*", "--max-time", "3"]);
        output(curl.args(&self.curl_flags).args(args))
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
