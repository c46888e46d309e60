//! The contract and the bad days of the stores that need no S3 server. Those with sshd need root.

#![cfg(test)]

#[path = "../contract/mod.rs"]
mod contract;
mod file_systems;
mod owner;
mod s3_answers;
mod sftp;
mod ssh_keys;
