//! Lists the files of `page/` for `src/files.rs`, each with its media type and entity tag.

use std::error::Error;
use std::hash::{DefaultHasher, Hasher};
use std::path::Path;
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=page");
    let mut rows = Vec::new();
    for entry in fs::read_dir("page")? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let Some(media_type) = media_type(&name) else { continue };
        let mut hasher = DefaultHasher::new();
        hasher.write(&fs::read(Path::new("page").join(&name))?);
        let etag = format!("\"{:016x}\"", hasher.finish());
        let bytes =
            format!(r#"include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/page/{name}"))"#);
        rows.push(format!(
            "({name:?}, File {{ bytes: {bytes}, media_type: {media_type:?}, etag: {etag:?} }}),\n"
        ));
    }
    // The order of a directory differs between machines.
    rows.sort();
    let table = format!("&[\n{}]", rows.concat());
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("files.rs"), table)?)
}

/// Returns `None` for a file that is no part of the page, such as an editor's backup.
fn media_type(name: &str) -> Option<&'static str> {
    if name.starts_with('.') {
        return None;
    }
    let (_, extension) = name.rsplit_once('.')?;
    match extension {
        "html" => Some("text/html; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "js" => Some("text/javascript; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        _ => None,
    }
}
