//! The third-party parts of the binary, as a list of licence texts and as an SPDX 2.3 document.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use jaco_lab::output;
use jaco_release::Processor;
use serde_json::{Value, json};

use super::license;
use super::source::{Source, VERSION};
use super::toolchain::{Toolchain, ask_compiler, rust_copyright};
use crate::workspace::{cargo, metadata};

/// The names of files with licences and notices start with one of these, in any case.
const LICENSE_FILES: [&str; 5] = ["license", "licence", "copying", "copyright", "notice"];

/// Directories of a crate whose files are not linked.
const UNLINKED: [&str; 5] = [".github", "benches", "examples", "resources", "tests"];

/// The crates and libraries that are linked into the binaries, by name and version.
#[derive(Debug)]
pub(super) struct Inventory(BTreeMap<(String, String), Part>);

#[derive(Debug)]
struct Part {
    /// The licences that the part offers, as an SPDX expression.
    declared: String,
    /// Those under which it is used.
    chosen: Vec<&'static str>,
    /// The package URL of a crate.
    purl: Option<String>,
    authors: Vec<String>,
    texts: Vec<String>,
}

impl Inventory {
    /// Lists what the toolchains link, and the macOS clients for these processors. Fails if a
    /// licence is not allowed or has no text.
    pub(super) fn of(toolchains: &[Toolchain], clients: &[Processor]) -> Result<Self> {
        let (mut inventory, metadata) = (Self(BTreeMap::new()), metadata()?);
        for toolchain in toolchains {
            inventory.add_crates(&toolchain.target(), &metadata)?;
            inventory.add_c_libraries(toolchain)?;
        }
        for processor in clients {
            inventory.add_crates(&format!("{}-apple-darwin", processor.machine()), &metadata)?;
        }
        // Rust has one list of notices for all systems. The C library of a client is part of macOS.
        inventory.add_rust_library()?;
        Ok(inventory)
    }

    fn add_crates(&mut self, target: &str, metadata: &Value) -> Result<()> {
        // The graph in the metadata has the features of all members, and so too many crates.
        let mut tree = cargo(["tree", "--package=jaco", "--edges=normal,no-proc-macro"])?;
        let tree =
            output(tree.args(["--prefix=none", "--target", target])).context("cargo tree")?;
        let linked: BTreeSet<_> = tree.lines().filter_map(|line| line.split(" (").next()).collect();
        let packages = metadata["packages"].as_array().context("metadata without packages")?;
        let members = metadata["workspace_members"].as_array().context("no members")?;
        for package in packages.iter().filter(|package| !members.contains(&package["id"])) {
            let field = |name: &str| package[name].as_str().unwrap_or_default();
            let (name, version) = (field("name"), field("version"));
            if !linked.contains(format!("{name} v{version}").as_str()) {
                continue;
            }
            let files = license_files(&Path::new(field("manifest_path")).with_file_name(""))?;
            // Older crates write a slash for OR.
            let declared: Vec<_> = field("license").split('/').map(str::trim).collect();
            let part = self.add(name, version, &declared.join(" OR "), files)?;
            part.purl = Some(format!("pkg:cargo/{name}@{}", version.replace('+', "%2B")));
            part.authors = serde_json::from_value(package["authors"].clone())?;
        }
        Ok(())
    }

    fn add_rust_library(&mut self) -> Result<()> {
        let rust = ask_compiler("rustc", &["--version"])?;
        let rust = rust.split(' ').nth(1).context("rustc printed no version")?;
        let files = vec![rust_copyright()?];
        self.add("rust-std", rust, "(MIT OR Apache-2.0) AND Unicode-3.0", files).map(drop)
    }

    fn add_c_libraries(&mut self, toolchain: &Toolchain) -> Result<()> {
        let args = ["-E", "-dM", "-include", "features.h", "-x", "c", "/dev/null"];
        let macros = ask_compiler(toolchain.gcc(), &args)?;
        let value = |name: &str| {
            let start = format!("#define {name} ");
            macros.lines().find_map(|line| line.strip_prefix(&start)).context(start)
        };
        let glibc = format!("{}.{}", value("__GLIBC__")?, value("__GLIBC_MINOR__")?);
        self.add("glibc", &glibc, "LGPL-2.1-or-later", vec![toolchain.copyright("libc6-dev")])?;

        let gcc = format!("{}.{}", value("__GNUC__")?, value("__GNUC_MINOR__")?);
        let files = vec![toolchain.copyright(&format!("libgcc-{}-dev", value("__GNUC__")?))];
        self.add("libgcc", &gcc, "GPL-3.0-or-later WITH GCC-exception-3.1", files).map(drop)
    }

    fn add(
        &mut self,
        name: &str,
        version: &str,
        declared: &str,
        mut files: Vec<PathBuf>,
    ) -> Result<&mut Part> {
        let chosen = license::choose(name, declared, include_str!("../../../NOTICE"))?;
        let has_files = !files.is_empty();
        for license in &chosen {
            let standard = license::standard_text(license)?;
            ensure!(has_files || standard.is_some(), "{name} lacks the text of {license}");
            files.extend(standard);
        }
        let texts = files.iter().map(|file| read_text(file)).collect::<Result<_>>()?;
        let part = Part { declared: declared.into(), chosen, purl: None, authors: vec![], texts };
        Ok(self.0.entry((name.to_owned(), version.to_owned())).or_insert(part))
    }

    /// Returns the licences of JACO and all parts, as an SPDX expression.
    pub(super) fn expression(&self) -> String {
        let chosen = self.0.values().flat_map(|part| part.chosen.iter().copied());
        let all: BTreeSet<_> = chosen.chain([env!("CARGO_PKG_LICENSE")]).collect();
        Vec::from_iter(all).join(" AND ")
    }

    /// Returns the file `THIRD_PARTY_LICENSES`: all parts, and then each distinct text once.
    pub(super) fn licenses(&self) -> String {
        let mut page = format!("The binary of JACO v{VERSION} contains these parts.\n");
        let mut texts: Vec<&str> = Vec::new();
        for ((name, version), part) in &self.0 {
            let mut numbers = BTreeSet::new();
            for text in &part.texts {
                let known = texts.iter().position(|earlier| earlier == text);
                numbers.insert(known.unwrap_or(texts.len()) + 1);
                texts.extend(known.is_none().then_some(text.as_str()));
            }
            let numbers: Vec<_> = numbers.iter().map(usize::to_string).collect();
            page += &format!("\n{name} {version}\n    offered under: {}\n", part.declared);
            page += &format!("    used under: {}\n", part.chosen.join(" AND "));
            page.extend(part.authors.iter().map(|author| format!("    author: {author}\n")));
            page += &format!("    texts: {}\n", numbers.join(", "));
        }
        for (number, text) in (1..).zip(texts) {
            page += &format!("\n{:=^80}\n\n{text}\n", format!(" Text {number} "));
        }
        page
    }

    pub(super) fn spdx(&self, source: &Source) -> String {
        let package = |id: &str, name: &str, version: &str, declared: &str, concluded: &str| {
            json!({
                "SPDXID": id, "name": name, "versionInfo": version,
                "licenseDeclared": declared, "licenseConcluded": concluded,
                "downloadLocation": "NOASSERTION", "filesAnalyzed": false,
            })
        };
        let relation = |from: &str, kind: &str, to: &str| json!({ "spdxElementId": from, "relationshipType": kind, "relatedSpdxElement": to });
        let (document, jaco) = ("SPDXRef-DOCUMENT", "SPDXRef-jaco");
        let own = env!("CARGO_PKG_LICENSE");
        let mut packages = vec![package(jaco, "jaco", VERSION, own, &self.expression())];
        let mut relations = vec![relation(document, "DESCRIBES", jaco)];
        for ((name, version), part) in &self.0 {
            let id = format!("SPDXRef-{name}-{version}").replace(['_', '+'], "-");
            // Validators reject the plus after a licence that has no later version.
            let declared = part.declared.replace('+', "");
            let mut entry = package(&id, name, version, &declared, &part.chosen.join(" AND "));
            if let Some(purl) = &part.purl {
                entry["externalRefs"] = json!([{
                    "referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl",
                    "referenceLocator": purl,
                }]);
            }
            packages.push(entry);
            relations.push(relation(jaco, "STATIC_LINK", &id));
        }
        let digest = jaco_release::digest(format!("{}{packages:?}", source.commit).as_bytes());
        let document = json!({
            "spdxVersion": "SPDX-2.3", "dataLicense": "CC0-1.0", "SPDXID": document,
            "name": format!("jaco-v{VERSION}"),
            "documentNamespace": format!("https://example.invalid/spdx/jaco-v{VERSION}-{digest}"),
            "creationInfo": { "created": source.time, "creators": [format!("Tool: xtask-{VERSION}")] },
            "packages": packages, "relationships": relations,
        });
        format!("{document:#}\n")
    }
}

/// Finds the licences and notices of a crate, also those of code that it has copied.
fn license_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        if path.is_dir() && !UNLINKED.contains(&name.as_str()) {
            files.extend(license_files(&path)?);
        } else if LICENSE_FILES.iter().any(|prefix| name.starts_with(prefix))
            && !name.ends_with(".rs")
        {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Reads a text file, or the text in an HTML file.
fn read_text(file: &Path) -> Result<String> {
    let bytes = fs::read(file).with_context(|| file.display().to_string())?;
    let mut text = String::from_utf8_lossy(&bytes).into_owned();
    if file.extension().is_some_and(|extension| extension == "html") {
        text = text
            .split('<')
            .map(|piece| piece.split_once('>').map_or(piece, |(_, text)| text))
            .collect();
        for character in ['"', '\'', '<', '>', '&'] {
            text = text.replace(&format!("&#{};", u32::from(character)), &character.to_string());
        }
    }
    let mut lines: Vec<_> = text.trim_end().lines().map(str::trim_end).collect();
    lines.dedup_by(|a, b| a.is_empty() && b.is_empty());
    Ok(lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A dependency with a licence that is not allowed fails here, long before a release.
    #[test]
    fn the_linked_crates_have_allowed_licences_with_texts() {
        let mut inventory = Inventory(BTreeMap::new());
        inventory.add_crates(jaco_lab::STATIC_TARGET, &metadata().unwrap()).unwrap();
        let page = inventory.licenses();
        let has = |name: &str| page.contains(&format!("\n{name} "));
        assert!(has("ring") && has("wireguard-control"));
        // A member, a procedural macro, a build dependency and a dependency of tests.
        assert!(!["jaco-cli", "serde_derive", "cc", "proptest"].into_iter().any(has));
        assert!(page.contains("GNU LESSER GENERAL PUBLIC LICENSE"));
    }

    #[test]
    fn the_macos_client_has_its_own_parts() {
        let page = Inventory::of(&[], &[Processor::Arm64]).unwrap().licenses();
        assert!(page.contains("\nsecurity-framework ") && page.contains("\nrust-std "));
        assert!(!page.contains("\nglibc ") && !page.contains("\nwireguard-control "));
    }

    #[test]
    fn a_licence_without_a_text_is_refused() {
        let error = Inventory(BTreeMap::new()).add("part", "1", "ISC", vec![]).map(drop);
        assert_eq!(error.unwrap_err().to_string(), "part lacks the text of ISC");
    }
}
