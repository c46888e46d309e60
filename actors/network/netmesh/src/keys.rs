//! Stores the node's WireGuard private key, which never leaves the node.

use crate::Error;
use gotatun::x25519::{PublicKey as Point, StaticSecret};
use jaco_netmesh_core::PublicKey;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The key file below a data directory.
pub(crate) fn key_path(data_dir: &Path) -> PathBuf {
    data_dir.join("keys/wg.key")
}

/// The secret of a node and the public key that goes with it.
pub(crate) struct KeyPair {
    pub(crate) secret: StaticSecret,
    pub(crate) public: PublicKey,
}

impl KeyPair {
    fn new(secret: StaticSecret) -> KeyPair {
        let public = PublicKey(Point::from(&secret).to_bytes());
        KeyPair { secret, public }
    }

    /// Reads the key of a data directory.
    pub(crate) fn read(data_dir: &Path) -> Result<KeyPair, Error> {
        let path = key_path(data_dir);
        let mut bytes = Zeroizing::new(Vec::with_capacity(512));
        let file = File::open(&path).map_err(Error::io("open the mesh key"))?;
        // A key is much shorter; the limit avoids reading a large file.
        file.take(256).read_to_end(&mut bytes).map_err(Error::io("read the mesh key"))?;
        let key = str::from_utf8(&bytes).ok().and_then(|text| text.trim_end().parse().ok());
        let key: PublicKey = key.ok_or_else(|| Error::InvalidKey(path.display().to_string()))?;
        Ok(KeyPair::new(StaticSecret::from(key.0)))
    }

    /// Reads the key, or generates it if the file does not exist.
    pub(crate) fn read_or_generate(data_dir: &Path) -> Result<KeyPair, Error> {
        match KeyPair::read(data_dir) {
            Err(Error::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {}
            other => return other,
        }
        KeyPair::generate(data_dir)
    }

    /// Generates a key and replaces any existing one.
    fn generate(data_dir: &Path) -> Result<KeyPair, Error> {
        let path = key_path(data_dir);
        let directory = path.parent().unwrap_or(data_dir);
        create_private_directory(directory)?;
        let bytes = jaco_kit::Entropy.bytes().map_err(Error::io("generate a mesh key"))?;
        let pair = KeyPair::new(StaticSecret::from(bytes));
        // Private keys use the same base64 form as public keys.
        let text = Zeroizing::new(format!("{}\n", PublicKey(pair.secret.to_bytes())));
        jaco_kit::write_atomic(&path, text.as_bytes()).map_err(Error::io("save the mesh key"))?;
        Ok(pair)
    }
}

/// Creates a directory with mode 0700 unless it exists.
pub(crate) fn create_private_directory(path: &Path) -> Result<(), Error> {
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.map_err(Error::io("create a private directory"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_key_is_made_once_and_for_its_owner_alone() {
        let home = tempfile::tempdir().unwrap();
        let first = KeyPair::read_or_generate(home.path()).unwrap();
        let again = KeyPair::read_or_generate(home.path()).unwrap();
        assert_eq!(first.public, again.public);
        let mode = key_path(home.path()).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let other = tempfile::tempdir().unwrap();
        assert_ne!(KeyPair::read_or_generate(other.path()).unwrap().public, first.public);
        let next = KeyPair::generate(home.path()).unwrap();
        assert_ne!(next.public, first.public);
        assert_eq!(KeyPair::read(home.path()).unwrap().public, next.public);
    }

    #[test]
    fn keys_of_earlier_releases_are_read() {
        let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/releases");
        // The public keys that their peers recorded.
        for (home, public) in [
            ("a6b64f8/node-1", "A3YIR8Sw5FJRmmuYxgxxY0lPWCLAN7ZhG5o/RbxRChU="),
            ("1049ead8/node-1", "ICxlKp2VgZU8isf6tguAD2IkKM9AE5sRzhWrCkpk/2A="),
            ("c8c58d2f/node-1", "kl73poxRdB9qALgaxMWckV6XlzfsGgDY2HV3Ky6pRW4="),
            ("955787ee/node-1", "O7do4GF6yFu90RZpc+uRyuoiJqkUnQVd2DvXEwo4aRw="),
            ("421d05ab/node-1", "XSNY/vPaXZF+gCxxa9RRtzWDInQryCBmE8boK08CxBs="),
            ("033da446/node-1", "Vdykm7ymJQSigYixQHHuM9dgOBSrGhfsOpKKl/yYPlE="),
        ] {
            assert_eq!(KeyPair::read(&releases.join(home)).unwrap().public.to_string(), public);
        }
    }

    #[test]
    fn a_file_that_is_no_key_is_kept_and_refused() {
        let home = tempfile::tempdir().unwrap();
        let path = key_path(home.path());
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, "something else").unwrap();
        assert!(matches!(KeyPair::read_or_generate(home.path()), Err(Error::InvalidKey(_))));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "something else");
        std::fs::write(&path, [0xff; 44]).unwrap();
        assert!(matches!(KeyPair::read(home.path()), Err(Error::InvalidKey(_))));
    }
}
