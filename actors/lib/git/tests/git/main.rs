//! The client against `git http-backend` and OpenSSH, which needs root, and the reader of packs.

#![cfg(test)]

mod http;
mod pack_writer;
mod packs;
#[path = "../sample/mod.rs"]
mod sample;
mod ssh;
