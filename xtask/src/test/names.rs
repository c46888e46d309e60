//! Reads the names of a target's tests from its source, so that a filter needs no build.
//!
//! It relies on the layout of rustfmt. A parser would take longer than most filtered runs, and
//! would not see the tests inside `proptest!`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Returns the names, such as `apply::tests::is_idempotent`, below the root file of a target.
pub(super) fn of_target(root: &Path) -> Result<Vec<String>> {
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

fn in_file(file: &Path, top: &Module) -> Result<Vec<String>> {
    let source = fs::read_to_string(file).context(file.display().to_string())?;
    let mut names = Vec::new();
    // The open inline modules, each with the line that closes it.
    let mut inline: Vec<(Module, String)> = Vec::new();
    let mut path_attribute = None;
    let mut has_test_attribute = false;
    for line in source.lines() {
        inline.pop_if(|(_, last_line)| last_line == line);
        let module = inline.last().map_or(top, |(module, _)| module);
        let code = line.trim_ascii_start();
        if let Some(attribute) = code.strip_prefix("#[") {
            let name = attribute.split(['(', ']']).next().unwrap_or_default();
            has_test_attribute |= name == "test" || name.ends_with("::test");
            if let Some(path) = attribute.strip_prefix("path = \"") {
                path_attribute = Some(file.with_file_name(path.trim_end_matches("\"]")));
            }
        } else if has_test_attribute && let Some(name) = function_name(code) {
            names.push(format!("{}{name}", module.prefix));
            has_test_attribute = false;
        } else if let Some(declaration) = without_visibility(code).strip_prefix("mod ") {
            if let Some(name) = declaration.strip_suffix(';') {
                names.extend(in_declared_module(module.child(name), path_attribute.take())?);
            } else if let Some(name) = declaration.strip_suffix(" {") {
                inline.push((module.child(name), line.replace(code, "}")));
            }
        }
    }
    Ok(names)
}

fn in_declared_module(module: Module, path_attribute: Option<PathBuf>) -> Result<Vec<String>> {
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
        assert_eq!(
            of_target(&directory.path().join("lib.rs")).unwrap(),
            ["moved::beside::one", "flat::tests::deep::two", "flat::three", "folder::four"]
        );
    }
}
