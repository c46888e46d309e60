//! Runs `collector.py` on a lab host, and reads what it has received.

use std::fs::{self, File};

use anyhow::{Context, Result};
use jaco_it::Node;
use jaco_lab::{ChildGuard, receiver_packages, until};
use serde_json::Value;
use tempfile::TempDir;

use super::TIMEOUT;

/// The API key that the collector requires.
pub(crate) const KEY: &str = "s3cret-of-the-collector";

pub(crate) struct Collector {
    _child: ChildGuard,
    dir: TempDir,
    address: String,
}

impl Collector {
    pub(crate) fn start(node: &Node) -> Result<Collector> {
        let (dir, address) = (tempfile::tempdir()?, node.host().address().to_string());
        let mut python = node.host().command("/usr/bin/python3");
        python.args(["-B", "-u", "-c", include_str!("collector.py"), &address, KEY]);
        python.arg(dir.path().join("hang")).env("PYTHONPATH", receiver_packages()?);
        let child = python.stdout(File::create(dir.path().join("lines"))?).spawn()?;
        let collector = Collector { _child: ChildGuard(child), dir, address };
        collector.wait_for("the collector", |line| line["listening"] == true)?;
        Ok(collector)
    }

    /// Returns the variables that make a process export to this collector.
    pub(crate) fn variables(&self) -> [(&'static str, String); 2] {
        [
            ("JACO_OTLP_ENDPOINT", format!("http://{}:4318", self.address)),
            ("OTEL_EXPORTER_OTLP_HEADERS", format!("x-api-key={KEY}")),
        ]
    }

    pub(crate) fn set_hanging(&self, hangs: bool) -> Result<()> {
        let file = self.dir.path().join("hang");
        Ok(if hangs { fs::write(file, "") } else { fs::remove_file(file) }?)
    }

    pub(crate) fn text(&self) -> Result<String> {
        Ok(fs::read_to_string(self.dir.path().join("lines"))?)
    }

    /// Returns the spans and metrics that match.
    pub(crate) fn all(&self, is_meant: impl Fn(&Value) -> bool) -> Result<Vec<Value>> {
        let text = self.text()?;
        // The last line may be incomplete.
        Ok(text
            .lines()
            .filter_map(|line| serde_json::from_str(line).ok())
            .filter(is_meant)
            .collect())
    }

    pub(crate) fn wait_for(&self, what: &str, is_meant: impl Fn(&Value) -> bool) -> Result<Value> {
        until(what, TIMEOUT, || Ok(self.all(&is_meant)?.pop()))
    }

    /// Waits until a trace has `count` spans named `name` and all of their ancestors up to `root`.
    /// Returns the path from each of them to `root`.
    pub(crate) fn paths(&self, root: &Value, name: &str, count: usize) -> Result<Vec<Vec<Value>>> {
        let spans = || self.all(|span| span["trace"] == root["trace"]);
        until(&format!("{count} of {name}"), TIMEOUT, || {
            let spans = spans()?;
            let path = |leaf| {
                let parent =
                    |span: &&Value| spans.iter().find(|other| other["id"] == span["parent"]);
                let path = Vec::from_iter(std::iter::successors(Some(leaf), parent).cloned());
                (path.last() == Some(root)).then_some(path)
            };
            let paths = spans.iter().filter(|span| span["span"] == name).map(path);
            Ok(paths.collect::<Option<Vec<_>>>().filter(|paths| paths.len() == count))
        })
        .with_context(|| format!("{:#}", Value::from(spans().unwrap_or_default())))
    }
}
