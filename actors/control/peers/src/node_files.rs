//! The identity of this node on disk: `node/{ca.crt,node.crt,node.key}` in the data directory.
//!
//! Each file is replaced atomically. To replace certificate and key together, the new key is first
//! written to `node.key.next` and renamed after the new certificate is in place. A reader uses the
//! key that matches the certificate.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::error::Error;
use crate::pki;
use crate::tls::Identity;

const DIRECTORY: &str = "node";
const ROOTS: &str = "ca.crt";
const CERTIFICATE: &str = "node.crt";
const KEY: &str = "node.key";
/// Holds the new key until its certificate is in place.
const NEXT_KEY: &str = "node.key.next";

/// The three files of a node's identity, in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct NodeFiles {
    /// Root certificates of the cluster CA.
    pub roots: String,
    pub certificate: String,
    pub key: Zeroizing<String>,
}

impl std::fmt::Debug for NodeFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeFiles").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

impl NodeFiles {
    /// Parses the files.
    ///
    /// # Errors
    /// As [`Identity::from_pem`].
    pub fn identity(&self) -> Result<Identity, Error> {
        Identity::from_pem(&self.roots, &self.certificate, &self.key)
    }

    /// Writes the three files durably, replacing any existing ones. A crash leaves either the old
    /// or the new identity.
    ///
    /// # Errors
    /// If key and certificate do not match, or on an I/O error.
    pub fn write(&self, data_dir: &Path) -> Result<(), Error> {
        self.identity()?;
        let directory = data_dir.join(DIRECTORY);
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.map_err(file_error("create", &directory))?;
        sync_directory(data_dir)?;
        for step in Self::steps() {
            step(self, &directory)?;
        }
        NodeFiles::publish_roots(data_dir)
    }

    /// Lets every user read `ca.crt`, for `curl --cacert`. They cannot list the directory, and each
    /// other file in it has mode 0600.
    ///
    /// # Errors
    /// If a mode cannot be set.
    pub fn publish_roots(data_dir: &Path) -> Result<(), Error> {
        let directory = data_dir.join(DIRECTORY);
        [(directory.join(ROOTS), 0o644), (directory, 0o711)].iter().try_for_each(|(path, mode)| {
            let set = fs::set_permissions(path, Permissions::from_mode(*mode));
            set.map_err(file_error("set the mode of", path))
        })
    }

    /// The steps of [`NodeFiles::write`], separate so that tests can simulate a crash between them.
    fn steps() -> [Step; 4] {
        [
            |files, directory| write_file(directory, ROOTS, &files.roots),
            |files, directory| write_file(directory, NEXT_KEY, &files.key),
            |files, directory| write_file(directory, CERTIFICATE, &files.certificate),
            |_, directory| promote_key(directory),
        ]
    }

    /// Reads the three files, or `None` if this node has no certificate.
    ///
    /// # Errors
    /// If a file is unreadable or damaged, or the certificate exists but another file is missing.
    pub fn read(data_dir: &Path) -> Result<Option<NodeFiles>, Error> {
        let directory = data_dir.join(DIRECTORY);
        let Some(certificate) = read_optional(&directory, CERTIFICATE)? else { return Ok(None) };
        let roots = read_optional(&directory, ROOTS)?.ok_or_else(|| missing(&directory, ROOTS))?;
        let mut files = NodeFiles { roots, certificate, key: Zeroizing::default() };
        // A write was interrupted. Complete it if the new certificate is already in place.
        if let Some(next) = read_optional(&directory, NEXT_KEY)? {
            files.key = next.into();
            if files.identity().is_ok() {
                promote_key(&directory)?;
                return Ok(Some(files));
            }
        }
        files.key = read_optional(&directory, KEY)?.ok_or_else(|| missing(&directory, KEY))?.into();
        match files.damaged_file() {
            Some(name) => Err(Error::Damaged { path: directory.join(name) }),
            None => Ok(Some(files)),
        }
    }

    /// Returns the path of the certificate.
    pub fn certificate_path(data_dir: &Path) -> PathBuf {
        data_dir.join(DIRECTORY).join(CERTIFICATE)
    }

    /// Returns the name of the file that keeps the three from being an identity.
    fn damaged_file(&self) -> Option<&'static str> {
        let error = self.identity().err()?;
        if pki::validity(&self.certificate).is_err() {
            return Some(CERTIFICATE);
        }
        match error {
            Error::Pki(pki::Error::Key { .. }) => Some(KEY),
            Error::Pki(_) if pki::spki_digest(&self.roots).is_ok() => Some(CERTIFICATE),
            _ => Some(ROOTS),
        }
    }
}

/// One atomic step of a write.
type Step = fn(&NodeFiles, &Path) -> Result<(), Error>;

fn write_file(directory: &Path, name: &str, text: &str) -> Result<(), Error> {
    let path = directory.join(name);
    jaco_kit::write_atomic(&path, text.as_bytes()).map_err(file_error("write", &path))
}

/// Replaces the key by the next key, whose certificate must be in place.
fn promote_key(directory: &Path) -> Result<(), Error> {
    let key = directory.join(KEY);
    fs::rename(directory.join(NEXT_KEY), &key).map_err(file_error("rename to", &key))?;
    sync_directory(directory)
}

fn read_optional(directory: &Path, name: &str) -> Result<Option<String>, Error> {
    let path = directory.join(name);
    match fs::read_to_string(&path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(Error::Damaged { path }),
        Err(error) => Err(file_error("read", &path)(error)),
    }
}

fn sync_directory(directory: &Path) -> Result<(), Error> {
    File::open(directory)
        .and_then(|opened| opened.sync_all())
        .map_err(file_error("sync", directory))
}

fn missing(directory: &Path, name: &str) -> Error {
    file_error("read", &directory.join(name))(io::ErrorKind::NotFound.into())
}

fn file_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    let path: PathBuf = path.to_owned();
    move |source| Error::File { action, path, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    use jaco_model::{ClusterId, NodeId, WallMs};

    use crate::pki::{ClusterCa, NODE_LIFETIME, NodeKey};

    fn issue(ca: &ClusterCa) -> NodeFiles {
        let cluster = ClusterId::from("c");
        let node = NodeId::from("n");
        let key = NodeKey::create().unwrap();
        let now = WallMs(1_790_000_000_000);
        let signed = ca.sign_node(&key.csr_der, &cluster, &node, &[], now, NODE_LIFETIME);
        let certificate = signed.unwrap().cert_pem;
        NodeFiles { roots: ca.cert_pem.clone(), certificate, key: key.key_pem }
    }

    fn ca() -> ClusterCa {
        ClusterCa::create(&ClusterId::from("c"), WallMs(1_790_000_000_000)).unwrap()
    }

    #[test]
    fn files_come_back_and_only_the_roots_are_open_to_others() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(NodeFiles::read(dir.path()).unwrap(), None);
        let files = issue(&ca());
        files.write(dir.path()).unwrap();
        assert_eq!(NodeFiles::read(dir.path()).unwrap(), Some(files));
        let node = dir.path().join(DIRECTORY);
        assert_eq!(node.metadata().unwrap().permissions().mode() & 0o777, 0o711);
        let mut names = Vec::new();
        for entry in fs::read_dir(node).unwrap() {
            let entry = entry.unwrap();
            let mode = if entry.file_name() == ROOTS { 0o644 } else { 0o600 };
            assert_eq!(entry.metadata().unwrap().permissions().mode() & 0o777, mode);
            names.push(entry.file_name().into_string().unwrap());
        }
        names.sort();
        assert_eq!(names, [ROOTS, CERTIFICATE, KEY]);
    }

    #[test]
    fn a_crash_between_any_two_steps_leaves_one_whole_identity() {
        let ca = ca();
        let old = issue(&ca);
        let new = issue(&ca);
        for crash in 0..=NodeFiles::steps().len() {
            let dir = tempfile::tempdir().unwrap();
            old.write(dir.path()).unwrap();
            for step in &NodeFiles::steps()[..crash] {
                step(&new, &dir.path().join(DIRECTORY)).unwrap();
            }
            let expected = if crash < 3 { &old } else { &new };
            for _ in 0..2 {
                assert_eq!(
                    NodeFiles::read(dir.path()).unwrap().as_ref(),
                    Some(expected),
                    "{crash}"
                );
            }
            new.write(dir.path()).unwrap();
            assert_eq!(NodeFiles::read(dir.path()).unwrap().as_ref(), Some(&new), "{crash}");
        }
    }

    #[test]
    fn a_mismatched_key_is_not_written() {
        let ca = ca();
        let one = issue(&ca);
        let other = issue(&ca);
        let dir = tempfile::tempdir().unwrap();
        let mixed = NodeFiles { key: other.key, ..one };
        assert_matches!(mixed.write(dir.path()), Err(Error::Pki(jaco_pki::Error::Key { .. })));
        assert_eq!(NodeFiles::read(dir.path()).unwrap(), None);
    }

    #[test]
    fn a_missing_file_is_named() {
        let dir = tempfile::tempdir().unwrap();
        issue(&ca()).write(dir.path()).unwrap();
        fs::remove_file(dir.path().join(DIRECTORY).join(KEY)).unwrap();
        let error = NodeFiles::read(dir.path()).unwrap_err();
        assert!(error.to_string().ends_with("node/node.key"), "{error}");
    }

    #[test]
    fn an_empty_cut_or_garbled_file_is_named() {
        for name in [ROOTS, CERTIFICATE, KEY] {
            let dir = tempfile::tempdir().unwrap();
            issue(&ca()).write(dir.path()).unwrap();
            let path = dir.path().join(DIRECTORY).join(name);
            let whole = fs::read(&path).unwrap();
            for content in [&[][..], &whole[..whole.len() / 2], &[0; 64], &[0xff; 64]] {
                fs::write(&path, content).unwrap();
                let error = NodeFiles::read(dir.path()).unwrap_err();
                assert_eq!(error.to_string(), format!("{} is empty or damaged", path.display()));
            }
        }
    }
}
