//! Takes the archive for one processor from the place that holds the files of a release.

use super::download::Url;
use super::{Binary, LIST_SIZE_MAX, Source, explain, keys, refusal};
use crate::Globals;
use jaco_model::{ErrorCode, Fault};
use jaco_release::{Name, SIGNATURE, SUMS, Sums};
use std::path::Path;

const VARIABLE: &str = "JACO_RELEASE_URL";

/// A release address: a URL or a directory with the files of one release.
#[derive(Debug)]
pub(crate) struct Address {
    /// The place of the signed list. All other files are beside it.
    sums: Source,
}

impl Address {
    /// Parses the value of a flag or variable, which errors call `origin`.
    ///
    /// Plain HTTP is safe here, because the signature fixes the content and the caller the version.
    pub(crate) fn parse(origin: &str, text: &str) -> Result<Address, Fault> {
        // The text is not repeated, because it may have a password or a signed query.
        let invalid = |why: &str| Fault::new(ErrorCode::Usage, format!("{origin}: {why}"));
        let text = text.strip_prefix("file://").unwrap_or(text);
        if text.ends_with(".tar.gz") {
            return Err(invalid("name the directory of the release, and not an archive in it"));
        }
        if !text.contains("://") {
            if !Path::new(text).is_dir() {
                return Err(invalid("expected https://, http:// or a directory that you can read"));
            }
            return Ok(Address { sums: Source::File(Path::new(text).join(SUMS)) });
        }
        if text.contains(['?', '#']) {
            return Err(invalid("the URL must end with its path, without ? or #"));
        }
        let url = Url::parse(&format!("{}/{SUMS}", text.trim_end_matches('/')));
        Ok(Address { sums: Source::Url(url.map_err(invalid)?) })
    }

    /// Returns the address in the environment, or else the one that is built into this binary.
    pub(crate) fn configured() -> Result<Option<Address>, Fault> {
        let variable = std::env::var_os(VARIABLE).unwrap_or_default();
        let variable = variable.to_string_lossy();
        let texts = [&*variable, jaco_release::RELEASE_URL.unwrap_or_default()];
        let text = texts.into_iter().find(|text| !text.is_empty());
        text.map(|text| Address::parse(VARIABLE, text)).transpose()
    }

    /// Reads and verifies an archive. The list comes first, so a wrong address costs no long wait.
    pub(crate) fn fetch(&self, globals: &Globals, wanted: &Name) -> Result<Binary, Fault> {
        let sums = self.signed_sums(globals)?;
        self.require_listed(wanted, &sums.archives())?;
        let file = wanted.file();
        let source = self.sums.sibling(&file);
        let archive = source.read_archive(globals).map_err(advise)?;
        let checked = sums.check(&file, &jaco_release::digest(&archive));
        checked.map_err(|error| explain(&source.to_string(), &error))?;
        Binary::unpack(file.clone(), &archive, Some(&file))
    }

    fn signed_sums(&self, globals: &Globals) -> Result<Sums, Fault> {
        let read = |file| self.sums.sibling(file).read(globals, LIST_SIZE_MAX).map_err(advise);
        let list = read(SUMS)?;
        if list.trim_ascii_start().starts_with(b"<") {
            let why = format!("its {SUMS} is a web page");
            let hint = "name the place of the files themselves, which must not ask for a login";
            return Err(refusal(&self.title(), "signature", &why).with("hint", hint));
        }
        let sums = Sums::verified(&list, &read(SIGNATURE)?, &keys::trusted(globals));
        sums.map_err(|error| explain(&self.title(), &error))
    }

    fn require_listed(&self, wanted: &Name, listed: &[Name]) -> Result<(), Fault> {
        if listed.contains(wanted) {
            return Ok(());
        }
        let ours = &wanted.version;
        if let Some(Name { version, .. }) = listed.iter().find(|name| name.version != *ours) {
            let why = format!("it is {version}, but this jaco is {ours}");
            let hint = format!(
                "use the address of {ours}; to install {version}, use its jaco or pass its \
                 archive with --file"
            );
            return Err(refusal(&self.title(), "version", &why).with("hint", hint));
        }
        let why = format!("it has no {}", wanted.file());
        let hint = format!("pass a jaco for Linux on {} with --file", wanted.processor.machine());
        Err(refusal(&self.title(), "processor", &why).with("hint", hint))
    }

    fn title(&self) -> String {
        format!("the release at {}", self.sums.to_string().trim_end_matches(SUMS))
    }
}

fn advise(fault: Fault) -> Fault {
    let files = format!("the archive, {SUMS} and {SIGNATURE}");
    let hint = if fault.code == ErrorCode::Unreachable {
        format!(
            "check the address and any proxy, and try again; or fetch {files} yourself, and name \
             their directory with --release-url"
        )
    } else {
        format!("the release needs {files}, as they were published")
    };
    fault.with("hint", hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_release::{Processor, Version};

    #[test]
    fn an_address_is_a_url_or_a_directory() {
        for (text, sums) in [
            ("https://example.com/v1", "https://example.com/v1/SHA256SUMS"),
            ("https://example.com/v1/", "https://example.com/v1/SHA256SUMS"),
            ("http://[2001:db8::1]:8080", "http://[2001:db8::1]:8080/SHA256SUMS"),
            ("file:///usr/", "/usr/SHA256SUMS"),
            (".", "./SHA256SUMS"),
        ] {
            assert_eq!(Address::parse("flag", text).unwrap().sums.to_string(), sums);
        }
    }

    #[test]
    fn a_bad_address_is_explained_and_not_repeated() {
        for (text, why) in [
            ("", "a directory"),
            ("me:hunter2@example.com/v1", "https://"),
            ("https://me:hunter2@example.com/v1", "login"),
            ("https://me:hunter2/x@example.com/v1", "not a URL"),
            ("https://example.com/v1?key=hunter2", "without ?"),
            ("https://example.com/jaco.tar.gz", "not an archive"),
            ("ftp://example.com", "https://"),
        ] {
            let message = Address::parse("flag", text).unwrap_err().message;
            assert!(message.contains(why) && !message.contains("hunter2"), "{text}: {message}");
        }
    }

    #[test]
    fn a_web_page_in_place_of_the_list_is_named() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join(SUMS), "\n<!doctype html>").unwrap();
        let address = Address::parse("flag", directory.path().to_str().unwrap()).unwrap();
        let fault = address.signed_sums(&Globals::plain()).err().unwrap();
        assert!(fault.message.ends_with("its SHA256SUMS is a web page"), "{}", fault.message);
    }

    #[test]
    fn a_release_without_the_archive_is_refused_with_what_differs() {
        let address = Address::parse("flag", "https://example.com").unwrap();
        let name =
            |version, processor| Name { version: Version::parse(version).unwrap(), processor };
        let listed = [name("v1.0.0", Processor::Amd64)];
        let check = |version, processor| address.require_listed(&name(version, processor), &listed);
        assert!(check("v1.0.0", Processor::Amd64).is_ok());
        for (version, processor, why) in [
            ("v1.0.0", Processor::Arm64, "it has no jaco-v1.0.0-linux-arm64.tar.gz"),
            ("v1.1.0", Processor::Amd64, "it is v1.0.0, but this jaco is v1.1.0"),
            ("v0.9.0", Processor::Amd64, "it is v1.0.0, but this jaco is v0.9.0"),
        ] {
            let message = check(version, processor).unwrap_err().message;
            assert_eq!(message, format!("the release at https://example.com/ is refused: {why}"));
        }
    }
}
