//! Labs of jobs, runs, schedules, and commands in containers.

mod disruptions;
mod migrations;
mod runs;
mod sessions;
