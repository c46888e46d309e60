//! The standbys of six databases under load are sound, and have all that they promise.
//! `cargo xtask test --standby` runs these tests. The variable `SEED` chooses other moments, and
//! `DATABASES` only some services, such as `postgres18,redis`.

mod branches;
mod cuts;
mod losses;
