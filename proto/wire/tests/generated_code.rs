//! Checks that the protobuf types in the repository are those of their `.proto` files.
//! `UPDATE_GOLDEN=1` rewrites them.

#![cfg(test)]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use serde_json::Value;

#[test]
fn the_types_of_our_formats_are_current() {
    let wire = Path::new(env!("CARGO_MANIFEST_DIR"));
    for name in ["log", "peer", "snapshot"] {
        let checked_in = wire.join(format!("generated/jaco.{name}.v1.rs"));
        assert_current(&checked_in, &format!("{name}.proto"), &[wire.join("proto")]);
    }
}

#[test]
fn the_types_of_raft_are_current() {
    let checked_in = Path::new(env!("CARGO_MANIFEST_DIR")).join("../codegen/generated/eraftpb.rs");
    let [raft, builder] = source_directories(["raft-proto", "protobuf-build"]);
    assert_current(&checked_in, "eraftpb.proto", &[raft.join("proto"), builder.join("include")]);
}

fn assert_current(checked_in: &Path, source: &str, includes: &[PathBuf]) {
    let directory = tempfile::tempdir().unwrap();
    let descriptors = protox::compile([source], includes).unwrap();
    let mut generator = prost_generator::Config::new();
    generator.out_dir(directory.path()).disable_comments(["."]).compile_fds(descriptors).unwrap();
    let generated = fs::read(directory.path().join(checked_in.file_name().unwrap())).unwrap();
    // Cargo rebuilds the workspace after any write, even of the same bytes.
    if fs::read(checked_in).is_ok_and(|stored| stored == generated) {
        return;
    }
    assert!(
        env::var_os("UPDATE_GOLDEN").is_some(),
        "{} differs from {source}; run this test with UPDATE_GOLDEN=1",
        checked_in.display()
    );
    fs::write(checked_in, &generated).unwrap();
}

/// Returns the directories in which cargo keeps these dependencies.
fn source_directories<const N: usize>(names: [&str; N]) -> [PathBuf; N] {
    let args = ["metadata", "--format-version=1", "--locked", "--filter-platform=host-tuple"];
    let output = Command::new(env!("CARGO")).args(args).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let packages = metadata["packages"].as_array().unwrap();
    names.map(|name| {
        let package = packages.iter().find(|package| package["name"] == name).unwrap();
        Path::new(package["manifest_path"].as_str().unwrap()).parent().unwrap().to_owned()
    })
}
