//! Gives raft-rs its protobuf types without a protobuf compiler.
//!
//! The build script of raft-rs calls `prost-build` 0.11, which runs `protoc`, so `cargo install`
//! would fail on a machine without it. This crate takes its place and has the three functions that
//! the script calls. It hands over code that is checked in, and that
//! `proto/wire/tests/generated_code.rs` keeps current.

#![forbid(unsafe_code)]

use std::path::{Path, PathBuf};
use std::{fs, io};

/// Options of the generator.
#[derive(Debug, Default)]
pub struct Config {
    out_dir: PathBuf,
}

impl Config {
    pub fn new() -> Config {
        Config::default()
    }

    /// Sets the directory of the generated files.
    pub fn out_dir(&mut self, path: impl Into<PathBuf>) -> &mut Config {
        self.out_dir = path.into();
        self
    }

    /// Writes the types of `eraftpb.proto`, and fails for any other file.
    pub fn compile_protos(
        &mut self,
        files: &[impl AsRef<Path>],
        _includes: &[impl AsRef<Path>],
    ) -> io::Result<()> {
        for file in files.iter().map(AsRef::as_ref) {
            if !file.ends_with("eraftpb.proto") {
                let message = format!("proto/codegen has no code for {}", file.display());
                return Err(io::Error::other(message));
            }
        }
        fs::write(self.out_dir.join("eraftpb.rs"), include_str!("../generated/eraftpb.rs"))
    }
}
