//! Runs each verb that waits against a daemon that restarts during the wait.

mod daemon;
mod deployments;
mod home;
mod parts;
mod table;

use crate::args::{self, Parsed};
use crate::connect::client::Client;
use crate::connect::server::Server;
use crate::help::entry::Entry;
use crate::{Outcome, verbs};
use daemon::Daemon;
use jaco_model::ErrorCode;
use parts::Part;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use table::{FILES_WITHOUT_ROW, rows};

/// A verb with one of these flags waits.
const FLAGS: [&str; 6] = ["--deadline", "--detach", "--follow", "--timeout", "--wait", "--watch"];

#[test]
fn each_verb_that_waits_outlasts_a_restart_and_returns_a_final_error_at_once() {
    if !home::is_entered() {
        home::run_test_inside();
        return;
    }
    let mut wrong = Vec::new();
    for row in rows() {
        let line = format!("{} {}", row.verb, row.arguments);
        let daemon = Daemon::start(row.wait.route, row.answers);
        let outcome = run(&line, row.part, daemon.socket());
        let is_refused = outcome.as_ref().is_err_and(|failure| failure.is(ErrorCode::TokenRevoked));
        let refusals = daemon.stop();
        if !is_refused || refusals != 1 {
            wrong.push(format!("{line}: {outcome:?} after {refusals} refusals"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn each_verb_with_a_flag_of_a_wait_is_in_the_table() {
    let listed = BTreeSet::from_iter(rows().iter().map(|row| row.verb));
    for entry in Entry::root().descendants() {
        let waits = entry.info.flags.iter().any(|flag| FLAGS.contains(&flag.long));
        assert!(!waits || listed.contains(entry.name.as_str()), "{} needs a row", entry.name);
    }
}

#[test]
fn each_file_that_begins_a_wait_is_in_the_table() {
    let mut listed = BTreeSet::from_iter(rows().iter().map(|row| row.wait.file));
    listed.extend(FILES_WITHOUT_ROW);
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut files = files_with_waiter(package);
    files.extend(files_with_waiter(&package.join("../host")));
    for file in &files {
        assert!(listed.iter().any(|end| file.ends_with(end)), "{} needs a row", file.display());
    }
    assert_eq!(files.len(), listed.len(), "{files:#?} {listed:#?}");
}

fn run(line: &str, part: Option<Part>, socket: PathBuf) -> Outcome {
    let words = Vec::from_iter(line.split_whitespace().map(str::to_owned));
    let parsed = args::parse(&words).map_err(|(failure, _)| failure)?;
    let Parsed::Run(globals, verb) = parsed else { panic!("{line} runs nothing") };
    let mut globals = globals.with_server(Server::Socket(socket));
    globals.yes = true;
    globals.quiet = true;
    match part {
        Some(part) => part(&globals, &Client::new(&globals)?),
        None => verbs::run(&globals, *verb),
    }
}

fn files_with_waiter(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_with_waiter(&path));
        } else if !path.ends_with("tests.rs")
            && !path.ends_with("waiter.rs")
            && String::from_utf8_lossy(&std::fs::read(&path).unwrap()).contains("Waiter::")
        {
            files.push(path);
        }
    }
    files
}
