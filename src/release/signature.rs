//! The signed list of a release's files.

use crate::{Error, Name};
use jaco_text::Form;
use minisign_verify::{PublicKey, Signature};
use sha2::{Digest, Sha256};

/// The file with the digests, as `sha256sum` writes it.
pub const SUMS: &str = "SHA256SUMS";

/// The file with the signature of [`SUMS`].
pub const SIGNATURE: &str = "SHA256SUMS.minisig";

/// A public key of minisign.
#[derive(Debug)]
pub struct Key(PublicKey);

impl Key {
    /// Parses a key file, or its last line alone.
    pub fn parse(text: &str) -> Option<Key> {
        PublicKey::from_base64(text.trim().lines().last()?).ok().map(Key)
    }
}

/// The content of a [`SUMS`] that a trusted key has signed.
#[derive(Debug)]
pub struct Sums(String);

impl Sums {
    /// Checks that one of `keys` has signed `sums`.
    pub fn verified(sums: &[u8], signature: &[u8], keys: &[Key]) -> Result<Sums, Error> {
        let signature = jaco_text::parse(signature, Form::Lines).map_err(|_| Error::NoSignature)?;
        let signature = Signature::decode(&signature).map_err(|_| Error::NoSignature)?;
        check_signature(sums, &signature, keys)?;
        Ok(Sums(String::from_utf8_lossy(sums).into_owned()))
    }

    /// Returns the listed archives for Linux.
    pub fn archives(&self) -> Vec<Name> {
        self.entries().filter_map(|(_, file)| Name::parse(file.strip_suffix(".tar.gz")?)).collect()
    }

    /// Checks that `file` is listed with this `digest`.
    pub fn check(&self, file: &str, digest: &str) -> Result<(), Error> {
        match self.entries().find(|(_, name)| *name == file) {
            Some((listed, _)) if listed.eq_ignore_ascii_case(digest) => Ok(()),
            Some(_) => Err(Error::Digest(digest.to_owned())),
            None => Err(Error::Unlisted),
        }
    }

    /// Returns each digest with the name of its file.
    fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        let lines = self.0.lines().filter_map(|line| line.split_once(' '));
        lines.filter_map(|(digest, name)| Some((digest, name.strip_prefix([' ', '*'])?)))
    }
}

/// Returns the SHA-256 digest in lower-case hexadecimal.
pub fn digest(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Checks that one of `keys` has signed `sums`, and that it lists `file` with this `digest`.
pub fn verify(
    file: &str,
    digest: &str,
    sums: &[u8],
    signature: &[u8],
    keys: &[Key],
) -> Result<(), Error> {
    Sums::verified(sums, signature, keys)?.check(file, digest)
}

fn check_signature(signed: &[u8], signature: &Signature, keys: &[Key]) -> Result<(), Error> {
    // The legacy form, which signs the file without hashing it first, is as strong.
    let results: Vec<_> = keys.iter().map(|key| key.0.verify(signed, signature, true)).collect();
    if results.iter().any(Result::is_ok) {
        return Ok(());
    }
    let is_other_key = |result: &_| matches!(result, Err(minisign_verify::Error::UnexpectedKeyId));
    Err(if results.iter().all(is_other_key) { Error::UnknownKey } else { Error::Altered })
}

#[cfg(test)]
mod tests {
    use super::*;

    // Made with minisign 0.11.
    const KEY: &str = "RWToepnxj6ciG4V4hCO0YLwdzGK8oN4N9YMTFWbZtvzXbmBvVFXmmmth";
    const OTHER_KEY: &str = "RWRh7nw4+m8kTs+Lmw66yW2vs0I4bAaMzrF/rl7zhtb/VjL4M4/n4Oxr";
    const LIST: &str = "aa  one.tar.gz\nbb *two.tar.gz\n";
    const SIGNED: &str = "\
untrusted comment: test
RUToepnxj6ciG4AoUWXhoRtiFznng/Ro9cRBDWWvww6j4QlLBH\
yxQLc+P5PSwY4QtC4FxuZmuojtmUf1MsIUR/5sYlvEbd4kZgA=
trusted comment: release
4GJpCQb6to9G4V8mvKz8stjP6u+GZiMMXadqF6ClFBwZniPS7RCVwX3nOr77Mm75y/PdgGwJhlJ4PUq84iyWAQ==
";

    fn check(file: &str, digest: &str, sums: &str, keys: &[&str]) -> Result<(), Error> {
        let keys: Vec<Key> = keys.iter().map(|key| Key::parse(key).unwrap()).collect();
        verify(file, digest, sums.as_bytes(), SIGNED.as_bytes(), &keys)
    }

    #[test]
    fn any_trusted_key_vouches_for_the_listed_files() {
        assert_eq!(check("one.tar.gz", "aa", LIST, &[OTHER_KEY, KEY]), Ok(()));
        let file = format!("untrusted comment: a key\r\n{KEY}\r\n\r\n");
        assert_eq!(check("two.tar.gz", "bb", LIST, &[&file]), Ok(()));
    }

    #[test]
    fn clients_and_packages_are_no_archives_for_a_host() {
        let ends = ["darwin-arm64.tar.gz", "linux-amd64.tar.gz", "linux-arm64.deb"];
        let sums = Sums(ends.map(|end| format!("aa  jaco-v1.0.0-{end}\n")).concat());
        assert_eq!(sums.archives(), [Name::parse("jaco-v1.0.0-linux-amd64").unwrap()]);
    }

    #[test]
    fn each_refusal_names_its_cause() {
        assert_eq!(check("one.tar.gz", "aa", LIST, &[]), Err(Error::UnknownKey));
        assert_eq!(check("one.tar.gz", "aa", LIST, &[OTHER_KEY]), Err(Error::UnknownKey));
        let altered = LIST.replace("aa", "cc");
        assert_eq!(check("one.tar.gz", "cc", &altered, &[OTHER_KEY, KEY]), Err(Error::Altered));
        assert_eq!(check("one.tar.gz", "bb", LIST, &[KEY]), Err(Error::Digest("bb".into())));
        assert_eq!(check("ne.tar.gz", "aa", LIST, &[KEY]), Err(Error::Unlisted));
    }

    #[test]
    fn no_part_of_a_signature_passes() {
        let keys = [Key::parse(KEY).unwrap()];
        for end in 0..SIGNED.trim_end().len() {
            let part = &SIGNED.as_bytes()[..end];
            assert!(verify("one.tar.gz", "aa", LIST.as_bytes(), part, &keys).is_err(), "{end}");
        }
    }

    #[test]
    fn a_signature_passes_in_each_saved_form_but_the_list_only_as_it_was_signed() {
        let keys = [Key::parse(KEY).unwrap()];
        let check = |list: &[u8], signed: &[u8]| verify("two.tar.gz", "bb", list, signed, &keys);
        for (form, signed) in jaco_text::samples::commented(SIGNED) {
            assert_eq!(check(LIST.as_bytes(), &signed), Ok(()), "{form}");
        }
        let with_crlf = LIST.replace('\n', "\r\n");
        assert_eq!(check(with_crlf.as_bytes(), SIGNED.as_bytes()), Err(Error::Altered));
    }
}
