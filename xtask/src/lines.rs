//! `cargo xtask lines`: counts the lines of product code.

use std::collections::BTreeMap;
use std::process::{Command, ExitCode};

use anyhow::Result;
use argh::FromArgs;
use jaco_lab::output;

use crate::workspace::root;

/// Count the product's lines of code in each crate, without tests, comments and blank lines.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "lines")]
pub(crate) struct Lines {
    /// the commits to count, one column each (default: HEAD)
    #[argh(positional)]
    commits: Vec<String>,
}

/// Files and directories below `src` that only tests compile.
const TEST_MODULES: [&str; 5] = ["tests", "testing", "interface", "interface_test", "releases"];

impl Lines {
    pub(crate) fn run(mut self) -> Result<ExitCode> {
        if self.commits.is_empty() {
            self.commits.push("HEAD".to_owned());
        }
        let mut rows = BTreeMap::<String, Vec<usize>>::new();
        for (column, commit) in self.commits.iter().enumerate() {
            let paths = git(&["ls-tree", "-r", "--name-only", commit, "src", "actors", "proto"])?;
            for path in paths.lines().filter(|path| is_product(path)) {
                let count = code_lines(&git(&["show", &format!("{commit}:{path}")])?);
                let part = path.split('/').take(2).collect::<Vec<_>>().join("/");
                for row in [part, "total".to_owned()] {
                    rows.entry(row).or_insert_with(|| vec![0; self.commits.len()])[column] += count;
                }
            }
        }
        print_row("", &self.commits);
        rows.iter().for_each(|(part, counts)| print_row(part, counts));
        Ok(ExitCode::SUCCESS)
    }
}

fn git(args: &[&str]) -> Result<String> {
    output(Command::new("git").current_dir(root()?).args(args))
}

fn is_product(path: &str) -> bool {
    // A `*_doc` module is a test that generates a page of the manual.
    let is_test = |name: &str| TEST_MODULES.contains(&name) || name.ends_with("_doc");
    path.strip_suffix(".rs").is_some_and(|path| !path.split('/').any(is_test))
}

fn code_lines(text: &str) -> usize {
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text);
    code.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("//")).count()
}

fn print_row(title: &str, cells: &[impl ToString]) {
    let cells: String = cells.iter().map(|cell| format!("{:>10}", cell.to_string())).collect();
    println!("{title:<20}{cells}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_product_code_counts() {
        assert!(is_product("actors/network/dns/src/udp.rs"));
        for path in
            ["actors/network/dns/tests/udp.rs", "src/cli/args/tests.rs", "proto/wire/log.proto"]
        {
            assert!(!is_product(path), "{path}");
        }
        let text = "//! Header.\n\nfn one() {\n    // Why.\n}\n\n#[cfg(test)]\nmod tests {\n}\n";
        assert_eq!(code_lines(text), 2);
    }
}
