//! The guide, run as it is written: in one terminal on a user's machine, with bare hosts.
//!
//! `directions.md` has the order of the pages, and what the test does besides their commands.
//! The page with a site's first year has a smaller lab, and `first-year-directions.md`. All of these
//! files are read at run time. Three variables help whoever edits them:
//!
//! - `GUIDE_KEEP_GOING=1` goes on after a step has failed, so that one run shows all differences.
//! - `GUIDE_PAGES=PAGE,PAGE` leaves out all other pages.
//! - `GUIDE_STOP_BEFORE=PAGE` runs the earlier pages, and then keeps the lab for trials by hand.

mod accepted_files;
mod coverage;
mod directions;
mod excerpt;
mod images;
mod markdown;
mod output;
mod reader;
mod steps;
mod terminal;

use std::io::{self, Write};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use jaco_it::install::site::Site;
use jaco_it::keep_for_trials;
use jaco_lab::{Lab, LabOptions, Pebble, PebbleOptions, Program};

use self::directions::Course;
use self::reader::{OnFailure, Reader};
use self::terminal::Terminal;

const PAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guide");

/// The directory of this test, with its scripts and images.
const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/manual/guide");

/// Three hosts for the cluster, a spare one, and the user's machine.
const HOSTS: u8 = 5;

#[test]
fn the_guide_runs_as_it_is_written() -> Result<()> {
    let lab = Lab::up(LabOptions::new("guide", HOSTS))?;
    let site = Site::of(&lab)?;
    images::import(&lab)?;
    run(&site, directions::STORY)?;
    lab.down()
}

#[test]
#[ignore = "needs micromamba"]
fn a_first_year_runs_as_it_is_written() -> Result<()> {
    // One host, and the user's machine.
    let lab = Lab::up(LabOptions::new("first-year", 2))?;
    let site = Site::of(&lab)?;
    images::import_for_first_year(&lab)?;
    let plug_ins = site.servers[0].path("/usr/local/lib/docker/cli-plugins");
    fs::create_dir_all(&plug_ins)?;
    symlink(Program::compose()?.path(), plug_ins.join("docker-compose"))?;
    run(&site, directions::FIRST_YEAR)?;
    lab.down()
}

fn run(site: &Site<'_>, directions: &'static str) -> Result<()> {
    let pebble = Pebble::start(site.laptop.host(), &PebbleOptions::default())?;
    let outcome = follow_the_course(site, &pebble, directions);
    if outcome.is_err() {
        writeln!(io::stdout(), "--- the logs of the daemons\n{}", site.logs())?;
    }
    outcome
}

fn follow_the_course(site: &Site<'_>, pebble: &Pebble, directions: &'static str) -> Result<()> {
    let course = read_course(directions)?;
    let keeps_going = env::var_os("GUIDE_KEEP_GOING").is_some();
    let on_failure = if keeps_going { OnFailure::KeepGoing } else { OnFailure::Stop };
    let last_page = env::var("GUIDE_STOP_BEFORE").ok();
    let chosen = env::var("GUIDE_PAGES").ok();
    let terminal = open_terminal(site, pebble)?;
    let mut reader = Reader::new(terminal, &course, on_failure);
    reader.set_up()?;
    for page in &course.pages {
        if last_page.as_ref() == Some(&page.name) {
            keep_for_trials(site.laptop.host())?;
            break;
        }
        if chosen.as_ref().is_some_and(|names| !names.split(',').any(|name| name == page.name)) {
            continue;
        }
        reader.follow(page, &read_page(&page.name)?)?;
    }
    let failures = reader.failures();
    ensure!(failures.is_empty(), "{} steps failed:\n{}", failures.len(), failures.join("\n"));
    Ok(())
}

/// Opens a terminal on the user's machine, whose variables describe the lab to `set-up.sh`.
fn open_terminal(site: &Site<'_>, pebble: &Pebble) -> Result<Terminal> {
    let root = fs::read_to_string(pebble.server_root())?;
    let servers = site.servers.iter().map(|host| format!("{}={}", host.name(), host.address()));
    let hosts = site.laptop.host().run_dir().parent().context("the lab has no directory")?;
    let mut shell = site.laptop.command("bash");
    shell.arg(Path::new(FILES).join("terminal.sh"));
    shell.env("LAB_FILES", FILES).env("LAB_JACO", &site.jaco).env("LAB_RUN", hosts);
    shell.env("LAB_SERVERS", servers.collect::<Vec<_>>().join(" "));
    shell.env("LAB_ADDRESS", site.laptop.host().address().to_string());
    shell.env("LAB_ACME", pebble.directory()).env("LAB_ACME_ROOT", root);
    shell.env("LAB_ISSUER", pebble.issuing_root()?);
    shell.env("LAB_DNS", pebble.names().server().to_string());
    shell.env("LAB_DNS_API", pebble.names().management());
    Terminal::open(site.laptop.host(), shell)
}

fn read_course(file: &'static str) -> Result<Course> {
    let text = fs::read_to_string(Path::new(FILES).join(file))?;
    Course::parse(file, &text).context(file)
}

fn read_page(name: &str) -> Result<String> {
    fs::read_to_string(Path::new(PAGES).join(name)).with_context(|| format!("no page {name}"))
}
