//! The ACME client, which performs the calls of `jaco-acme-core`.

#![forbid(unsafe_code)]

mod account_binding;
mod ari;
mod ca_requests;
mod config;
mod csr;
mod driver;
mod exposed;
mod http;
mod jws;
mod preflight;
mod reachability;
mod recover_order;
mod spans;

pub use account_binding::AccountBinding;
pub use config::Config;
pub use driver::AcmeDriver;
pub use preflight::{addresses, caa_identities, check_caa};
pub use reachability::points_to_cluster;
