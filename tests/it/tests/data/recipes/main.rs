//! The manual's recipes for databases, each added to a real server that already has rows.
//! `cargo xtask test --recipes` runs these tests.

mod manual;
mod mysql;
mod postgres;
mod promotions;
mod redis;
mod server;
mod shop;
mod sqlite;
