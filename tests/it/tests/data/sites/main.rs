//! Real applications: lost hosts, backups and an upgrade with one line for the project, and undone
//! deploys and deletions with none. Planned work on them fails no request.

mod backups;
mod losses;
mod only_host;
mod planned_work;
mod undo;
mod upgrade;
