//! Real applications: lost hosts, backups and an upgrade with one line for the project, and undone
//! deploys and deletions with none.

mod backups;
mod losses;
mod only_host;
mod undo;
mod upgrade;
