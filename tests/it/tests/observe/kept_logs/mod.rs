//! The logs of removed containers, and the log drivers of hosts.

mod drivers;
mod faults;
mod following;
mod full_disk;
mod history;
mod shop;
