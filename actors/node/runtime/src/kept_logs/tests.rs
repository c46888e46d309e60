//! Tests of kept logs on real files. This file has the node that they share.

mod reading;
mod saving;

use super::save::save;
use super::source::Source;
use super::{LineFilter, LogStore, format_time};
use crate::observe::json_log::LogFiles;
use crate::observe::logs::{LogItem, LogQuery};
use futures_util::StreamExt as _;
use jaco_model::WallMs;
use jaco_runtime_core::kept_logs::{GapCause, KeptLog};
use std::fs;
use std::ops::Range;
use std::sync::Arc;

const REMOVED_AT: WallMs = WallMs(1_000_000);

/// The texts and the causes of the gaps of a read.
type Output = (Vec<String>, Vec<GapCause>);

struct Node {
    root: tempfile::TempDir,
    store: LogStore,
}

impl Node {
    fn new() -> Node {
        let root = tempfile::tempdir().unwrap();
        let store = LogStore::new(root.path().join("kept"));
        Node { root, store }
    }

    /// Returns a node that has saved a log with these files.
    async fn with(files: &[String]) -> Node {
        let node = Node::new();
        save(&node.store, log(1), Ok(node.source(files))).await;
        node
    }

    /// Opens the files of an engine that keeps three, given oldest first, and removes them.
    fn source(&self, files: &[String]) -> Source {
        let engine = tempfile::tempdir_in(&self.root).unwrap();
        let path = engine.path().join("json.log").display().to_string();
        for (suffix, text) in ["", ".1", ".2"].iter().zip(files.iter().rev()) {
            fs::write(format!("{path}{suffix}"), text).unwrap();
        }
        Source::of_files(LogFiles::open(&path, 3).unwrap())
    }

    fn restart(&mut self) {
        self.store = LogStore::new(self.root.path().join("kept"));
    }

    async fn first_log(&self) -> Arc<KeptLog> {
        self.store.list(|_| true).await.remove(0)
    }

    async fn read_all(&self) -> Output {
        self.read(&LogQuery::default(), None).await
    }

    async fn read(&self, query: &LogQuery, pattern: Option<&str>) -> Output {
        let filter = pattern.map(|pattern| LineFilter::new(pattern).unwrap());
        let (mut texts, mut causes) = Output::default();
        for log in self.store.list(|_| true).await {
            let mut items = self.store.read(&log, query, filter.clone());
            while let Some(item) = items.next().await {
                match item {
                    LogItem::Line(line) => texts.push(line.line),
                    LogItem::Gap(gap) => causes.push(gap.cause),
                }
            }
        }
        (texts, causes)
    }
}

fn log(generation: u64) -> KeptLog {
    let instance = format!("shop-my_web-0.g{generation}").parse().unwrap();
    KeptLog {
        container: format!("c{generation}"),
        ..KeptLog::new(&"shop".into(), &"my_web".into(), instance, WallMs(0), REMOVED_AT)
    }
}

/// Returns lines that hardly compress, so that 2,000 of them fill a part.
fn texts(numbers: Range<u64>) -> Vec<String> {
    let text = |number: u64| {
        let mut noise = [0; 128];
        blake3::Hasher::new().update(&number.to_be_bytes()).finalize_xof().fill(&mut noise);
        format!("line {number} {}", hex::encode(noise))
    };
    numbers.map(text).collect()
}

/// Returns the engine's records of [`texts`]. The number of a line is its time in milliseconds.
fn records(numbers: Range<u64>) -> String {
    let lines = numbers.clone().zip(texts(numbers));
    lines.map(|(number, text)| record(number, "stdout", &(text + "\n"))).collect()
}

fn record(time_ms: u64, stream: &str, text: &str) -> String {
    let time = format_time(time_ms * 1_000_000);
    serde_json::json!({"log": text, "stream": stream, "time": time}).to_string() + "\n"
}
