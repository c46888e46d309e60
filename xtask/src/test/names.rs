//! Reads the names of a target's tests from its source, so that a filter needs no build.
//!
//! It relies on the layout of rustfmt. A parser would take longer than most filtered runs, and
//! would not see the tests inside `proptest!`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// A function with a test attribute.
#[derive(Debug, Clone)]
pub(super) struct TestFunction {
    /// Its path in the target, such as `apply::tests::is_idempotent`.
    pub(super) name: String,
    /// The file that has it.
    pub(super) file: PathBuf,
    /// The reason for which a plain `cargo test` ignores it, such as `needs root`.
    pub(super) ignore_reason: Option<String>,
}

/// Returns the tests below the root file of a target.
pub(super) fn of_target(root: &Path) -> Result<Vec<TestFunction>> {
    in_file(root, &Module { prefix: String::new(), directory: root.with_file_name("") })
}

struct Module {
    /// The start of the names of its items.
    prefix: String,
    /// The place of the files of its modules.
    directory: PathBuf,
}

impl Module {
    fn child(&self, name: &str) -> Module {
        Module { prefix: format!("{}{name}::", self.prefix), directory: self.directory.join(name) }
    }
}

fn in_file(file: &Path, top: &Module) -> Result<Vec<TestFunction>> {
    let source = fs::read_to_string(file).context(file.display().to_string())?;
    let mut tests = Vec::new();
    // The open inline modules, each with the line that closes it.
    let mut inline: Vec<(Module, String)> = Vec::new();
    let mut path_attribute = None;
    let mut has_test_attribute = false;
    let mut ignore_reason = None;
    for line in source.lines() {
        inline.pop_if(|(_, last_line)| last_line == line);
        let module = inline.last().map_or(top, |(module, _)| module);
        let code = line.trim_ascii_start();
        if let Some(attribute) = code.strip_prefix("#[") {
            let name = attribute.split(['(', ']']).next().unwrap_or_default();
            has_test_attribute |= name == "test" || name.ends_with("::test");
            if let Some(reason) = attribute.strip_prefix("ignore = \"") {
                ignore_reason = Some(reason.trim_end_matches("\"]").to_owned());
            }
            if let Some(path) = attribute.strip_prefix("path = \"") {
                path_attribute = Some(file.with_file_name(path.trim_end_matches("\"]")));
            }
        } else if has_test_attribute && let Some(name) = function_name(code) {
            let name = format!("{}{name}", module.prefix);
            tests.push(TestFunction {
                name,
                file: file.to_owned(),
                ignore_reason: ignore_reason.take(),
            });
            has_test_attribute = false;
        } else if let Some(declaration) = without_visibility(code).strip_prefix("mod ") {
            if let Some(name) = declaration.strip_suffix(';') {
                tests.extend(in_declared_module(module.child(name), path_attribute.take())?);
            } else if let Some(name) = declaration.strip_suffix(" {") {
                inline.push((module.child(name), line.replace(code, "}")));
            }
        }
    }
    Ok(tests)
}

fn in_declared_module(
    module: Module,
    path_attribute: Option<PathBuf>,
) -> Result<Vec<TestFunction>> {
    if let Some(file) = path_attribute {
        return in_file(&file, &Module { directory: file.with_file_name(""), ..module });
    }
    let named_file = module.directory.with_extension("rs");
    if named_file.try_exists()? {
        return in_file(&named_file, &module);
    }
    in_file(&module.directory.join("mod.rs"), &module)
}

fn function_name(code: &str) -> Option<&str> {
    let signature = without_visibility(code).trim_start_matches("async ").strip_prefix("fn ")?;
    signature.split('(').next()
}

fn without_visibility(code: &str) -> &str {
    if !code.starts_with("pub") {
        return code;
    }
    code.split_once(' ').map_or(code, |(_, rest)| rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_to_ignore_belongs_to_one_test() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let source = "#[test]\n#[ignore = \"needs root\"]\nfn one() {}\n#[test]\nfn two() {}";
        fs::write(&file, source).unwrap();
        let tests = of_target(file.path()).unwrap();
        let reasons = Vec::from_iter(tests.iter().map(|test| test.ignore_reason.as_deref()));
        assert_eq!(reasons, [Some("needs root"), None]);
    }

    #[test]
    fn each_kind_of_module_is_followed() {
        let directory = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("lib.rs", "#[path = \"x/far.rs\"]\nmod moved;\npub(crate) mod flat;\nmod folder;"),
            ("x/far.rs", "mod beside;"),
            ("x/beside.rs", "#[tokio::test(start_paused = true)]\nasync fn one() {}"),
            ("flat.rs", "#[cfg(test)]\nmod tests {\n    mod deep;\n}\n#[test]\nfn three() {}"),
            ("flat/tests/deep.rs", "fn helper() {}\n#[test]\n#[cfg(unix)]\nfn two() {}"),
            ("folder/mod.rs", "proptest! {\n    #[test]\n    fn four(n in 0..9) {}\n}"),
            ("undeclared.rs", "#[test]\nfn five() {}"),
        ] {
            let path = directory.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let tests = of_target(&directory.path().join("lib.rs")).unwrap();
        assert_eq!(
            Vec::from_iter(tests.iter().map(|test| &test.name)),
            ["moved::beside::one", "flat::tests::deep::two", "flat::three", "folder::four"]
        );
    }
}
