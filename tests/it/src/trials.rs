//! Keeps a lab that a test has prepared, for trials by hand.

use std::fs;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::Result;
use jaco_lab::{Host, until_true};

const LIMIT: Duration = Duration::from_hours(4);

/// Says how to enter a host, and waits until somebody removes a file, whose name it prints.
pub fn keep_for_trials(host: &Host) -> Result<()> {
    let marker = host.run_dir().join("kept");
    fs::write(&marker, "")?;
    writeln!(io::stdout(), "Enter the lab: nsenter -t {} -m -n -u bash", host.engine_pid()?)?;
    writeln!(io::stdout(), "End it: rm {}", marker.display())?;
    until_true("the end of the trials", LIMIT, || Ok(!marker.is_file()))
}
