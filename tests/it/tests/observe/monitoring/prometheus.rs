//! Debian's Prometheus with the shipped configuration, and checks of queries against its series.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, list};
use jaco_lab::{Host, Program, Server};
use serde_json::Value;

const CONFIG: &str = include_str!("../../../../../dist/monitoring/prometheus.yml");
pub(crate) const RULES: &str = include_str!("../../../../../dist/monitoring/rules.yml");
const PORT: u16 = 9090;

pub(crate) struct Prometheus {
    host: Host,
    _server: Server,
}

impl Prometheus {
    /// Runs on the host of `node`. Only the addresses and the waits differ from the shipped files.
    pub(crate) fn start(c: &Cluster, node: &Node) -> Result<Prometheus> {
        let (host, dir) = (node.host().clone(), node.host().data_dir().join("prometheus"));
        let mut config = CONFIG.replace("15s", "2s");
        for (number, node) in (1..).zip(c.nodes()) {
            config = config
                .replace(&format!("10.0.0.{number}:"), &format!("{}:", node.host().address()));
        }
        fs::create_dir(&dir)?;
        fs::write(dir.join("prometheus.yml"), config)?;
        fs::write(dir.join("rules.yml"), RULES.replace("for: 1m", "for: 6s"))?;
        fs::write(dir.join("jaco.token"), node.issue_token("prometheus", &["--scope", "read"])?)?;
        fs::write(dir.join("jaco-ca.crt"), node.jaco(&["ca", "show", "--pem"])?.exits(0)?.stdout)?;
        let mut command = host.command(Program::prometheus()?.path());
        command.arg("--config.file").arg(dir.join("prometheus.yml"));
        command.arg("--storage.tsdb.path").arg(dir.join("data"));
        command.arg(format!("--web.listen-address=127.0.0.1:{PORT}"));
        Ok(Prometheus { _server: Server::spawn(&host, &mut command, PORT)?, host })
    }

    /// Calls the HTTP API and returns the `data` of its reply.
    pub(crate) fn get(&self, path: &str, parameters: &[String]) -> Result<Value> {
        let mut curl = self.host.command("curl");
        curl.args(["-sS", "--fail-with-body", "--retry", "10", "--noproxy", "*", "--get"]);
        curl.args(parameters.iter().flat_map(|parameter| ["--data-urlencode", parameter]));
        let run = Run::of(curl.arg(format!("http://127.0.0.1:{PORT}/api/v1/{path}")))?.exits(0)?;
        // The replies to earlier attempts come first, while the server starts.
        let reply = &run.stdout[run.stdout.find('{').context("no JSON")?..];
        Ok(serde_json::from_str::<Value>(reply)?["data"].take())
    }

    /// Returns the labels of each series that an instant query yields.
    pub(crate) fn query(&self, query: &str) -> Result<Vec<Value>> {
        let data = self.get("query", &[format!("query={query}")]).context(query.to_owned())?;
        Ok(list(&data["result"])?.iter().map(|series| series["metric"].clone()).collect())
    }

    /// Returns the label names of all series so far that match `selector`.
    pub(crate) fn labels_of(&self, selector: &str) -> Result<BTreeSet<String>> {
        let series = self.get("series", &[format!("match[]={selector}")])?;
        let all = list(&series)?.iter().filter_map(Value::as_object);
        Ok(all.flat_map(|labels| labels.keys().cloned()).collect())
    }

    /// Checks that a query runs, that each of its metrics has been scraped, and that these have
    /// the labels that it matches or groups by, and those that `template` shows.
    pub(crate) fn check(&self, query: &str, template: &str) -> Result<()> {
        self.query(query)?;
        let mut known = BTreeSet::new();
        let mut used: Vec<&str> = Vec::new();
        let unquoted: String = query.split('"').step_by(2).collect();
        let mut rest = unquoted.as_str();
        while let Some(word) = words(rest).next() {
            rest = rest.split_once(word).map_or("", |(_, rest)| rest);
            if word == "up" || word.contains('_') && !rest.starts_with('(') {
                let labels = self.labels_of(word)?;
                ensure!(!labels.is_empty(), "no node has served {word}, which is in {query}");
                for label in enclosed(rest, '{', '}') {
                    ensure!(labels.contains(label), "{word} has no label {label}: {query}");
                }
                known.extend(labels);
            } else if ["by", "without", "on", "ignoring"].contains(&word) {
                used.extend(enclosed(rest.trim_start(), '(', ')'));
            }
        }
        let shown = template.split("{{").skip(1).filter_map(|rest| Some(rest.split_once("}}")?.0));
        used.extend(shown.flat_map(words).filter(|word| !["labels", "value"].contains(word)));
        let unknown = Vec::from_iter(used.into_iter().filter(|name| !known.contains(*name)));
        ensure!(!known.is_empty() && unknown.is_empty(), "no labels {unknown:?} in {query}");
        Ok(())
    }
}

pub(crate) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_ascii_alphanumeric() && !"_:".contains(character))
        .filter(|word| !word.is_empty())
}

/// Returns the words in the brackets with which `text` starts, if it does.
fn enclosed(text: &str, open: char, close: char) -> impl Iterator<Item = &str> {
    words(text.strip_prefix(open).and_then(|rest| rest.split(close).next()).unwrap_or_default())
}
