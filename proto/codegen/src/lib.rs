//! Generates Rust from `.proto` files without the `protoc` program.
//!
//! The build script of raft-rs calls `prost-build` 0.11, which runs `protoc`, so `cargo install`
//! would fail on a machine without it. This crate takes its place and has the three functions that
//! the script calls. It parses with `protox` and generates with the current `prost-build`.

#![forbid(unsafe_code)]

use std::io;
use std::path::{Path, PathBuf};

/// Options of the generator.
#[derive(Debug, Default)]
pub struct Config(prost_generator::Config);

impl Config {
    pub fn new() -> Config {
        Config::default()
    }

    /// Sets the directory of the generated files. The default is `OUT_DIR`.
    pub fn out_dir(&mut self, path: impl Into<PathBuf>) -> &mut Config {
        self.0.out_dir(path);
        self
    }

    /// Writes one Rust file for each protobuf package in `files` and their imports.
    pub fn compile_protos(
        &mut self,
        files: &[impl AsRef<Path>],
        includes: &[impl AsRef<Path>],
    ) -> io::Result<()> {
        self.0.compile_fds(protox::compile(files, includes).map_err(io::Error::other)?)
    }
}
