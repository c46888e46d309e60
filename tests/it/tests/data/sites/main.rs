//! Real applications with one line for the project: lost hosts, backups and an upgrade.

mod backups;
mod losses;
mod only_host;
mod upgrade;
