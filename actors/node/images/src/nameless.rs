//! Rewrites the archive of an untrusted caller, so that loading it only adds one unnamed image.
//!
//! An archive can name images in three files, and its OCI index can refer to an image that the
//! engine already has. Checking those would depend on parsing them exactly as each engine does.
//! Instead, the files are numbered, and the only metadata is a new `manifest.json`.

use jaco_model::name::normalise_path;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use tar::{Archive, Builder, EntryType, Header};

const MANIFEST: &str = "manifest.json";
const MANIFEST_MAX: u64 = 1 << 20;
/// Bounds the memory for names. An image has at most 128 layers for each platform.
const ENTRIES_MAX: usize = 4096;
/// Bytes that may precede a file. The reader keeps long names and extended headers in memory.
const HEADERS_MAX: u64 = 16 << 10;

/// An entry of `manifest.json`, without its tags and foreign layers.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Image {
    config: String,
    layers: Option<Vec<String>>,
}

/// Copies the first image of an archive in the format of `docker save`.
///
/// # Errors
/// `InvalidData` if the archive has no such image, or lacks one of its files.
pub(crate) fn rewrite(input: &mut dyn Read, output: &mut dyn Write) -> io::Result<()> {
    let budget = Cell::new(HEADERS_MAX);
    let mut archive = Archive::new(Limited { input, budget: &budget });
    let mut builder = Builder::new(output);
    let mut manifest = Vec::new();
    // The new name of each file, and the target of each link to a repeated layer.
    let mut files = BTreeMap::new();
    let mut links = BTreeMap::new();
    for (index, entry) in archive.entries()?.enumerate() {
        let mut entry = entry.map_err(|error| invalid(&format!("is no tar file: {error}")))?;
        let path = absolute(&String::from_utf8_lossy(&entry.path_bytes()));
        let size = entry.size();
        budget.set(size);
        match entry.header().entry_type() {
            _ if index == ENTRIES_MAX => return Err(invalid("has too many files")),
            EntryType::Regular if path == absolute(MANIFEST) => {
                manifest.clear();
                entry.take(MANIFEST_MAX).read_to_end(&mut manifest)?;
            }
            EntryType::Regular => {
                append(&mut builder, &index.to_string(), size, &mut entry)?;
                files.insert(path, index.to_string());
            }
            EntryType::Symlink => {
                let target = entry.link_name_bytes().unwrap_or_default();
                let target = absolute(&format!("{path}/../{}", String::from_utf8_lossy(&target)));
                links.insert(path, target);
            }
            _ => {}
        }
        budget.set(HEADERS_MAX);
    }
    let images: Vec<Image> = serde_json::from_slice(&manifest).unwrap_or_default();
    let image = images.first().ok_or_else(|| invalid(&format!("has no readable {MANIFEST}")))?;
    let renamed = |name: &String| {
        let path = absolute(name);
        let found = files.get(links.get(&path).unwrap_or(&path)).cloned();
        found.ok_or_else(|| invalid(&format!("lacks {name}")))
    };
    let layers = image.layers.iter().flatten().map(renamed).collect::<io::Result<_>>()?;
    let text =
        serde_json::to_vec(&[Image { config: renamed(&image.config)?, layers: Some(layers) }])?;
    append(&mut builder, MANIFEST, text.len() as u64, &mut text.as_slice())?;
    builder.finish()
}

fn append(
    builder: &mut Builder<&mut dyn Write>,
    name: &str,
    size: u64,
    content: &mut dyn Read,
) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    let mut content = content.take(size);
    builder.append_data(&mut header, name, &mut content)?;
    // After a short file, the engine would read the next one's content as headers.
    if content.limit() == 0 { Ok(()) } else { Err(invalid("ends early")) }
}

/// A reader that fails once its budget is used up.
struct Limited<'a> {
    input: &'a mut dyn Read,
    budget: &'a Cell<u64>,
}

impl Read for Limited<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        let left = self.budget.get().checked_sub(count as u64);
        self.budget.set(left.ok_or_else(|| invalid("has an oversized header"))?);
        Ok(count)
    }
}

fn absolute(path: &str) -> String {
    normalise_path(&format!("/{path}"))
}

fn invalid(flaw: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the image's archive {flaw}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTED: &str = r#"[{"Config":"c.json","RepoTags":["blog:1"],"LayerSources":{},
        "Layers":["a/layer.tar","b/layer.tar"]}, {"Config":"c.json","RepoTags":["blog:2"]}]"#;
    const FILES: [(&str, &str); 5] = [
        ("./c.json", "config"),
        ("a/layer.tar", "layer"),
        ("index.json", "names"),
        ("oci-layout", "layout"),
        (MANIFEST, LISTED),
    ];

    fn archive(files: &[(&str, &str)]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut builder = Builder::new(&mut bytes as &mut dyn Write);
        for (name, text) in files {
            append(&mut builder, name, text.len() as u64, &mut text.as_bytes()).unwrap();
        }
        let mut link = Header::new_gnu();
        link.set_entry_type(EntryType::Symlink);
        link.set_size(0);
        builder.append_link(&mut link, "b/layer.tar", "../a/layer.tar").unwrap();
        drop(builder);
        bytes
    }

    fn rewritten(mut archive: &[u8]) -> Result<Vec<String>, String> {
        let mut output = Vec::new();
        rewrite(&mut archive, &mut output).map_err(|error| error.to_string())?;
        let describe = |entry: io::Result<tar::Entry<'_, &[u8]>>| {
            let entry = entry.unwrap();
            let name = entry.path().unwrap().display().to_string();
            format!("{name} {}", io::read_to_string(entry).unwrap())
        };
        Ok(Archive::new(output.as_slice()).entries().unwrap().map(describe).collect())
    }

    #[test]
    fn no_file_that_names_an_image_keeps_its_meaning() {
        let manifest = r#"manifest.json [{"Config":"0","Layers":["1","1"]}]"#;
        let expected = ["0 config", "1 layer", "2 names", "3 layout", manifest];
        assert_eq!(rewritten(&archive(&FILES)).unwrap(), expected);
    }

    #[test]
    fn a_flawed_archive_is_rejected() {
        let long_name = "n".repeat(HEADERS_MAX as usize);
        for (archive, flaw) in [
            (archive(&FILES[1..]), "lacks c.json"),
            (archive(&FILES[..4]), "has no readable manifest.json"),
            (archive(&FILES)[..515].to_vec(), "ends early"),
            (archive(&[(&long_name, "")]), "oversized header"),
            (archive(&[("a", ""); ENTRIES_MAX]), "too many files"),
            (vec![b'x'; 1024], "is no tar file"),
        ] {
            let error = rewritten(&archive).unwrap_err();
            assert!(error.contains(flaw), "{error}");
        }
    }
}
