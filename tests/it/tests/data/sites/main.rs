//! Real applications with one line for the project: lost hosts, backups and an upgrade.

#![expect(clippy::print_stdout, reason = "the tests report what each loss has cost")]

mod backups;
mod losses;
mod only_host;
mod upgrade;
