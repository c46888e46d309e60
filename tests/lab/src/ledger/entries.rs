//! The entries that a server has, and their comparison with those that it has acknowledged.

use std::collections::BTreeSet;
use std::time::SystemTime;

use anyhow::{Context, Result, bail, ensure};

use super::Commit;

/// Prints the difference between the balances and the entries, and then each entry.
pub(super) const QUERY: &str =
    "SELECT sum(balance) - (SELECT count(*) FROM entries) FROM accounts;\nSELECT n FROM entries";

/// The numbers of the entries of a server whose balances agree with them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entries(BTreeSet<u64>);

impl Entries {
    /// Reads the output of [`QUERY`].
    pub(super) fn parse(rows: &str) -> Result<Entries> {
        let mut lines = rows.lines();
        let surplus = lines.next().context("no rows")?;
        ensure!(surplus == "0", "the balances differ from the entries by {surplus}");
        Ok(Entries(lines.map(str::parse).collect::<Result<_, _>>()?))
    }

    #[must_use]
    pub fn missing(&self, acknowledged: &[Commit]) -> Vec<Commit> {
        acknowledged.iter().filter(|commit| !self.0.contains(&commit.number)).copied().collect()
    }

    /// Checks that the commits of one client, oldest first, have no gap, and that all are there
    /// that were acknowledged before `time`. Returns the last ones, which are missing.
    pub fn check_until<'a>(&self, commits: &'a [Commit], time: SystemTime) -> Result<&'a [Commit]> {
        let is_stored = |commit: &&Commit| self.0.contains(&commit.number);
        let (_, lost) = commits.split_at(commits.iter().take_while(is_stored).count());
        let Some(first_lost) = lost.first() else { return Ok(lost) };
        if let Some(later) = lost.iter().find(is_stored) {
            bail!("there is a gap: {first_lost:?} is missing, but not {later:?}");
        }
        let early = Commit::before(lost, time).len();
        ensure!(early == 0, "{early} rows from before {time:?} are lost, first {first_lost:?}");
        Ok(lost)
    }
}

impl FromIterator<u64> for Entries {
    fn from_iter<Numbers: IntoIterator<Item = u64>>(numbers: Numbers) -> Entries {
        Entries(BTreeSet::from_iter(numbers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    #[test]
    fn only_the_last_commits_after_the_time_may_be_missing() {
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let commit = |number| Commit { number, time: Duration::ZERO, acknowledged_at: at(number) };
        let commits = [10, 20, 30].map(commit);
        let lost = |rows, seconds| {
            let entries = Entries::parse(rows).ok()?;
            entries.check_until(&commits, at(seconds)).ok().map(<[Commit]>::len)
        };
        assert_eq!(lost("0\n10\n20\n30\n31\n", 40), Some(0));
        assert_eq!(lost("0\n10\n", 20), Some(2));
        assert_eq!(lost("0\n10\n", 21), None);
        assert_eq!(lost("0\n10\n30\n", 5), None);
        assert_eq!(lost("1\n10\n20\n30\n", 40), None);
    }
}
