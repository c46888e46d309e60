//! The writes that an application has, and their comparison with those that it has acknowledged.

use std::collections::BTreeMap;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};

use super::Application;
use crate::ledger::{Commit, Entries};

/// The numbers of the writes that have a row in the application's database.
#[derive(Clone, Debug)]
pub struct Rows {
    application: Application,
    whole: Entries,
    /// The rows whose files or captions are missing or wrong, with the application's answer.
    broken: BTreeMap<u64, String>,
}

/// The effect of a promotion or a restore on the writes of one writer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// The last acknowledged writes, which are missing or broken.
    pub lost: Vec<Commit>,
    /// The application's answer for each row without its file.
    pub without_file: Vec<String>,
    /// The repositories whose creation was interrupted. Gitea commits the row before it makes the
    /// files, so a power cut leaves such a row on a single disk too.
    pub half_created: Vec<u64>,
}

impl Rows {
    /// Reads the output of the user's verb `list`.
    pub(super) fn parse(application: Application, listing: &str) -> Result<Rows> {
        let mut whole = Vec::<u64>::new();
        let mut broken = BTreeMap::new();
        for line in listing.lines() {
            if let Some((number, answer)) = line.split_once(' ') {
                broken.insert(number.parse()?, answer.to_owned());
            } else {
                whole.push(line.parse()?);
            }
        }
        Ok(Rows { application, whole: Entries::from_iter(whole), broken })
    }

    /// Returns the numbers of those writes that lack their row or their files.
    #[must_use]
    pub fn missing(&self, writes: &[Commit]) -> Vec<u64> {
        self.whole.missing(writes).iter().map(|write| write.number).collect()
    }

    /// Fails unless each of these writes has its row and its files.
    pub fn check_all(&self, writes: &[Commit]) -> Result<()> {
        let missing = self.missing(writes);
        ensure!(missing.is_empty(), "the writes {missing:?} are lost; broken: {:#?}", self.broken);
        Ok(())
    }

    /// Fails unless exactly these writes have a row, and each damaged one has the `symptom`.
    pub fn check_exactly(&self, whole: &[u64], damaged: &[u64], symptom: &str) -> Result<()> {
        let is_expected = self.whole == Entries::from_iter(whole.iter().copied())
            && self.broken.len() == damaged.len()
            && damaged.iter().all(|number| {
                self.broken.get(number).is_some_and(|answer| answer.contains(symptom))
            });
        ensure!(
            is_expected,
            "{whole:?} should be whole and {damaged:?} have {symptom:?}, but the site has {self:?}"
        );
        Ok(())
    }

    /// Fails unless the whole writes are a prefix of `writes`, with all from before `time`.
    pub fn compare(&self, writes: &[Commit], time: SystemTime) -> Result<Findings> {
        let first = writes.first().context("no write was acknowledged")?;
        let lost = self.whole.check_until(writes, time);
        let lost = lost.with_context(|| format!("broken rows: {:#?}", self.broken))?;
        let mut findings = Findings { lost: lost.to_vec(), ..Findings::default() };
        for (number, answer) in self.broken.range(first.number..) {
            let follows_lost_write = lost.iter().any(|write| write.number < *number);
            if self.application.creates_repository(*number) && !follows_lost_write {
                findings.half_created.push(*number);
            } else {
                findings.without_file.push(answer.clone());
            }
        }
        Ok(findings)
    }
}

impl Findings {
    /// Fails if a row lacks its file.
    pub fn check_files(&self) -> Result<()> {
        let count = self.without_file.len();
        ensure!(count == 0, "{count} rows lack their file:\n{}", self.without_file.join("\n"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    /// Counts the lost writes of 8 to 11, the rows without a file, and the half created repositories.
    fn counts(application: Application, listing: &str) -> Option<[usize; 3]> {
        let write = |number| Commit { number, time: Duration::ZERO, acknowledged_at: UNIX_EPOCH };
        let rows = Rows::parse(application, listing).unwrap();
        let found = rows.compare(&[8, 9, 10, 11].map(write), UNIX_EPOCH).ok()?;
        Some([found.lost.len(), found.without_file.len(), found.half_created.len()])
    }

    #[test]
    fn a_row_needs_its_file_even_if_it_was_never_acknowledged() {
        let wordpress = |listing| counts(Application::WordPress, listing);
        assert_eq!(wordpress("8\n9"), Some([2, 0, 0]));
        assert_eq!(wordpress("8\n9\n10 gone"), Some([2, 1, 0]));
        assert_eq!(wordpress("8\n9\n10\n11\n12 gone"), Some([0, 1, 0]));
        assert_eq!(wordpress("8\n10"), None);
    }

    #[test]
    fn only_the_interrupted_repository_may_lack_its_files() {
        let gitea = |listing| counts(Application::GiteaWithPostgres, listing);
        assert_eq!(gitea("8\n9\n10 gone"), Some([2, 0, 1]));
        assert_eq!(gitea("8\n9\n10 gone\n11 gone"), Some([2, 1, 1]));
        assert_eq!(gitea("8\n10 gone"), Some([3, 1, 0]));
        assert_eq!(gitea("8\n9\n10 gone\n11"), None);
    }
}
