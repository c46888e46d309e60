//! Tests of ports and the entry.

mod entry;
mod ports;
