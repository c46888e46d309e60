//! Every table of the command line, on a terminal of 100 columns and in a pipe.
//!
//! A scripted daemon answers with the realistic responses in `tables/responses.json`, so no lab is
//! needed. `tables/cases.json` has the commands, each with the responses that only it gets.

use anyhow::{Context, Result, ensure};
use jaco_it::{files_below, jaco_binary, list};
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Command, Stdio};

const COLUMNS: usize = 100;

/// Headings that only scripts get.
const JARGON: [&str; 7] =
    ["SUFFRAGE", "GUARDS", "PAYLOAD", "LAST_HEALTH_AT", "REPLICA_ID", "NOT_AFTER", "LAST_TERM"];

/// The length from which a hexadecimal word counts as a long id.
const ID_LONG: usize = 32;

/// The files with a table that no case shows: the layout with its own tests, and the three short
/// columns of `cluster upgrade` and `cluster reboot`, which need hosts.
const WITHOUT_CASE: [&str; 3] = ["output/table.rs", "provision/reboot.rs", "provision/upgrade.rs"];

fn package() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read_json(name: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&fs::read(package().join("tests/observe/tables").join(name))?)?)
}

#[test]
fn every_table_fits_a_terminal_and_keeps_its_piped_columns() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let common = read_json("responses.json")?;
    let mut failures = Vec::new();
    for case in list(&read_json("cases.json")?)? {
        let mut responses = common.clone();
        for (path, response) in case["responses"].as_object().into_iter().flatten() {
            responses[path] = response.clone();
        }
        let socket = directory.path().join("jaco.sock");
        listen(&socket, responses)?;
        if let Err(error) = check(directory.path(), case) {
            failures.push(format!("{}: {error:#}", case["command"]));
        }
        fs::remove_file(socket)?;
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

#[test]
fn every_file_with_a_table_has_a_case() -> Result<()> {
    let cases = read_json("cases.json")?;
    let root = package().join("../../src");
    for file in [files_below(&root.join("cli"))?, files_below(&root.join("host"))?].concat() {
        let path = file.strip_prefix(&root)?;
        let name = path.strip_prefix("cli").unwrap_or(path).to_string_lossy().into_owned();
        let has_table = String::from_utf8_lossy(&fs::read(&file)?).contains("Table::of(");
        let has_case = list(&cases)?.iter().any(|case| case["source"] == name.as_str());
        ensure!(!has_table || has_case || WITHOUT_CASE.contains(&&*name), "no case for {name}");
    }
    Ok(())
}

fn listen(socket: &Path, responses: Value) -> Result<()> {
    let listener = UnixListener::bind(socket)?;
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let responses = responses.clone();
            std::thread::spawn(move || serve(stream, &responses));
        }
    });
    Ok(())
}

/// Answers each request of a connection with the response for its path. `null` stands for none.
fn serve(stream: UnixStream, responses: &Value) -> Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let lines = stream.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let path = head.first().and_then(|line| line.split([' ', '?']).nth(1)).context("closed")?;
        let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: "));
        stream.read_exact(&mut vec![0; length.unwrap_or("0").parse()?])?;
        let (status, body) = match responses.get(path).filter(|body| !body.is_null()) {
            Some(body) => (200, body.to_string()),
            None => (404, format!(r#"{{"error":{{"code":"not_found","message":"{path}"}}}}"#)),
        };
        let length = body.len();
        write!(stream.get_mut(), "HTTP/1.1 {status} X\r\nContent-Length: {length}\r\n\r\n{body}")?;
    }
}

/// Runs a case. Its `terminal` and `piped` list texts of the output, and `once` those that a
/// terminal must not repeat. Spaces between columns count as one.
fn check(directory: &Path, case: &Value) -> Result<()> {
    let command = case["command"].as_str().context("no command")?;
    let on_terminal = format!("stty columns {COLUMNS} rows 50; {command}");
    let screen = run(directory, &["script", "--quiet", "--command", &on_terminal, "/dev/null"])?;
    check_layout(&screen).with_context(|| format!("\n{screen}"))?;
    let piped = run(directory, &["sh", "-c", &format!("exec 2>&1; {command}")])?;
    for (key, output) in [("terminal", &screen), ("once", &screen), ("piped", &piped)] {
        let words = Vec::from_iter(output.split_whitespace()).join(" ");
        for text in case[key].as_array().into_iter().flatten().filter_map(Value::as_str) {
            let count = words.matches(text).count();
            ensure!(count > 0, "{key} lacks {text:?}:\n{output}");
            ensure!(count == 1 || key != "once", "{text:?} is repeated:\n{output}");
        }
    }
    Ok(())
}

fn check_layout(screen: &str) -> Result<()> {
    ensure!(screen.lines().all(|line| line.chars().count() <= COLUMNS), "a line is too long");
    ensure!(!screen.contains('…'), "a word is cut");
    for word in screen.split(|character: char| !character.is_alphanumeric() && character != '_') {
        let is_long_id = word.len() >= ID_LONG && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        ensure!(!is_long_id && !JARGON.contains(&word), "it shows {word}");
    }
    Ok(())
}

/// Returns the standard output of a program, whose shell finds the binary in `$JACO`.
fn run(directory: &Path, words: &[&str]) -> Result<String> {
    let output = Command::new(words[0])
        .args(&words[1..])
        .current_dir(directory)
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap_or_default())
        .env("JACO", jaco_binary()?)
        .env("JACO_SOCKET", directory.join("jaco.sock"))
        .env("JACO_CONFIG_DIR", directory.join("config"))
        .env("JACO_DOCKER_HOST", format!("unix://{}", directory.join("none.sock").display()))
        .env("FILES", package().join("tests/observe/tables"))
        .env("NO_COLOR", "1")
        .stdin(Stdio::null())
        .output()?;
    Ok(String::from_utf8(output.stdout)?.replace('\r', ""))
}
