//! The files that a setting names: on this host, or stored with a setting of the cluster.

use jaco_model::spec::SecretText;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::{fmt, io};

/// The value of a key that ends in `_file`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamedFile {
    OnHost(PathBuf),
    Stored { key: String, content: SecretText },
}

impl NamedFile {
    /// Returns the present content. It may block.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        match self {
            NamedFile::OnHost(path) => File::open(path).and_then(jaco_text::read_bytes),
            NamedFile::Stored { content, .. } => Ok(content.reveal().into()),
        }
    }
}

/// Shows the path, or else the key.
impl fmt::Display for NamedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NamedFile::OnHost(path) => write!(f, "{}", path.display()),
            NamedFile::Stored { key, .. } => f.write_str(key),
        }
    }
}

/// The place of all files of one setting.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Files<'a> {
    OnHost,
    /// The contents by key. A path that a caller has sent is never opened.
    Stored(&'a BTreeMap<String, SecretText>),
}

impl Files<'_> {
    pub(crate) fn find(self, key: &str, path: &str) -> Result<NamedFile, &'static str> {
        match self {
            Files::OnHost if path.starts_with('/') => Ok(NamedFile::OnHost(path.into())),
            Files::OnHost => Err("expected an absolute path"),
            Files::Stored(files) => {
                let content = files.get(key).ok_or("the content of the file was not sent")?;
                Ok(NamedFile::Stored { key: key.to_owned(), content: content.clone() })
            }
        }
    }
}
