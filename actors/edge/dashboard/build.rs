//! Lists the files of `page/` for `src/files.rs`, each with its media type and entity tag.

use std::error::Error;
use std::hash::{DefaultHasher, Hasher};
use std::path::Path;
use std::{env, fs, io};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=page");
    let mut rows = Vec::new();
    for name in names_below(Path::new("page"))? {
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

/// Returns the paths of all files, relative to `directory`.
fn names_below(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') {
            continue;
        }
        if entry.file_type()?.is_dir() {
            names.extend(names_below(&entry.path())?.iter().map(|inner| format!("{name}/{inner}")));
        } else {
            names.push(name);
        }
    }
    Ok(names)
}

/// Returns `None` for a file that is no part of the page, such as an editor's backup.
fn media_type(name: &str) -> Option<&'static str> {
    let (_, extension) = name.rsplit_once('.')?;
    match extension {
        "html" => Some("text/html; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "js" => Some("text/javascript; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        _ => None,
    }
}
