//! The standbys of six databases under load are sound, and have all that they promise.
//! `cargo xtask test --standby` runs these tests. The variable `SEED` chooses other moments, and
//! `DATABASES` only some services, such as `postgres18,redis`.

#![expect(clippy::print_stdout, reason = "a long test shows its progress")]

mod branches;
mod cuts;
mod losses;
