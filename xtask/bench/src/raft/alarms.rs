//! Collects the problems and defects that the nodes of a healthy cluster list.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::jaco::Jaco;
use crate::{Figure, Goal, Reporter};

/// The problems that load must not cause. `node_unfit` covers a failing disk and a failing proxy.
/// Others, such as `disk_full`, may be true.
const FALSE_KINDS: [&str; 3] = ["route_failing", "path_broken", "node_unfit"];

/// Everything that was listed at any poll.
#[derive(Debug, Default)]
pub(super) struct Alarms {
    /// The last summary for each kind and subject.
    problems: BTreeMap<(String, String), String>,
    /// The messages of the defects.
    defects: BTreeSet<String>,
}

impl Alarms {
    /// Adds the findings of one node about the whole cluster.
    pub(super) fn poll(&mut self, jaco: &Jaco, node: usize) -> Result<()> {
        let api = jaco.node(node).api();
        self.add_defects(&api.get("/v1/cluster")?)?;
        self.add_problems(&api.get("/v1/overview")?)
    }

    fn add_defects(&mut self, cluster: &Value) -> Result<()> {
        let rows = cluster["nodes"].as_array().context("the daemon lists no nodes")?;
        let defects = rows.iter().filter_map(|row| row["defects"].as_array()).flatten();
        self.defects.extend(defects.map(|defect| defect["message"].to_string()));
        Ok(())
    }

    fn add_problems(&mut self, overview: &Value) -> Result<()> {
        for problem in overview["problems"].as_array().context("no list of problems")? {
            let field =
                |name: &'static str| problem[name].as_str().map(str::to_owned).context(name);
            self.problems.insert((field("kind")?, field("subject")?), field("summary")?);
        }
        Ok(())
    }

    /// Records the number of defects, and that of the problems of each kind.
    pub(super) fn report(&self, reporter: &mut Reporter) -> Result<()> {
        let mut record = |name: String, count: usize, unit: &'static str, goal: Goal| {
            let value = count as f64;
            reporter.record(&Figure { name: name.into(), value, unit, peer: None, goal })
        };
        let name = "defects found in busy hosts".to_owned();
        record(name, self.defects.len(), "defects", Goal::AtMost(0.0))?;
        let mut kinds = BTreeSet::from(FALSE_KINDS);
        kinds.extend(self.problems.keys().map(|(kind, _)| kind.as_str()));
        for kind in kinds {
            let goal = if FALSE_KINDS.contains(&kind) { Goal::AtMost(0.0) } else { Goal::None };
            record(format!("problems of the kind {kind}"), self.count(kind), "problems", goal)?;
        }
        Ok(())
    }

    /// Fails if there was a false alarm.
    pub(super) fn check(&self) -> Result<()> {
        let has_false_problem = FALSE_KINDS.iter().any(|kind| self.count(kind) > 0);
        ensure!(
            self.defects.is_empty() && !has_false_problem,
            "a busy cluster was taken for a sick one: {self:#?}"
        );
        Ok(())
    }

    fn count(&self, kind: &str) -> usize {
        self.problems.keys().filter(|(listed, _)| listed == kind).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_problem_counts_once_and_also_after_its_end() {
        for (kind, is_false) in [
            ("route_failing", true),
            ("path_broken", true),
            ("node_unfit", true),
            ("disk_full", false),
        ] {
            let mut alarms = Alarms::default();
            let listed =
                |summary: &str| json!([{ "kind": kind, "subject": "a", "summary": summary }]);
            for problems in [listed("on one node"), listed("on two nodes"), json!([])] {
                alarms.add_problems(&json!({ "problems": problems })).unwrap();
            }
            assert_eq!(alarms.count(kind), 1, "{kind}");
            assert_eq!(alarms.check().is_err(), is_false, "{kind}");
        }
    }
}
