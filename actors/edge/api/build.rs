//! Compresses the OpenAPI document, which is large and rarely asked for.

use flate2::Compression;
use flate2::read::DeflateEncoder;
use std::fs::File;
use std::path::Path;
use std::{env, io};

const DOCUMENT: &str = "../../../proto/endpoints/openapi.json";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={DOCUMENT}");
    let directory = env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?;
    let mut compressed = DeflateEncoder::new(File::open(DOCUMENT)?, Compression::best());
    let mut file = File::create(Path::new(&directory).join("openapi.deflate"))?;
    io::copy(&mut compressed, &mut file).map(drop)
}
