//! Reads the settings of a server that does not run, as far as its data directory has them.

use crate::files::{below, read};
use jaco_model::Fault;
use jaco_postgres::files::{AUTO_SETTINGS, MAIN_SETTINGS, OPTIONS};
use jaco_refresh::{EntryPath, Files};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const FILE_BYTES_MAX: u64 = 1 << 20;

/// The most files that are read, which ends a cycle of includes.
const FILES_MAX: usize = 100;

/// The settings of one server.
#[derive(Default)]
pub(crate) struct Settings {
    /// Those of the last command line, which override all files.
    pub(crate) options: BTreeMap<String, String>,
    /// Those of the files, in order. Names keep their case, and values their escapes.
    pub(crate) lines: Vec<(String, String)>,
    n_files: usize,
}

impl Settings {
    /// `paths` has the files whose names end in `.conf`. No other include is followed.
    pub(crate) fn read(
        files: &dyn Files,
        paths: &BTreeSet<EntryPath>,
        data: &EntryPath,
    ) -> Result<Settings, Fault> {
        let command = read(files, &below(data, OPTIONS), 0, FILE_BYTES_MAX)?;
        let options = parse_options(&String::from_utf8_lossy(&command));
        let mut settings = Settings { options, ..Settings::default() };
        if settings.uses_main_file() {
            settings.include(files, paths, &below(data, MAIN_SETTINGS))?;
        }
        settings.include(files, paths, &below(data, AUTO_SETTINGS))?;
        Ok(settings)
    }

    /// Returns false if the command line names a file in the place of [`MAIN_SETTINGS`].
    pub(crate) fn uses_main_file(&self) -> bool {
        !self.options.contains_key("config_file")
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let line = self.lines.iter().rfind(|(written, _)| written.eq_ignore_ascii_case(name));
        self.options.get(name).or(line.map(|(_, value)| value)).map(String::as_str)
    }

    fn include(
        &mut self,
        files: &dyn Files,
        paths: &BTreeSet<EntryPath>,
        path: &EntryPath,
    ) -> Result<(), Fault> {
        self.n_files += 1;
        if self.n_files > FILES_MAX {
            return Ok(());
        }
        let bytes = read(files, path, 0, FILE_BYTES_MAX)?;
        let text = String::from_utf8_lossy(&bytes);
        for (name, value) in text.lines().filter_map(parse_line) {
            match (name, beside(path, value)) {
                ("include" | "include_if_exists", Some(file)) if paths.contains(&file) => {
                    self.include(files, paths, &file)?;
                }
                ("include_dir", Some(directory)) => {
                    for file in paths {
                        if file.parent().as_ref() == Some(&directory) {
                            self.include(files, paths, file)?;
                        }
                    }
                }
                _ => self.lines.push((name.to_owned(), value.to_owned())),
            }
        }
        Ok(())
    }
}

/// Resolves a relative path that a file names.
fn beside(file: &EntryPath, relative: &str) -> Option<EntryPath> {
    if relative.starts_with('/') {
        return None;
    }
    let directory = file.parent()?;
    let mut names = Vec::from_iter(directory.names());
    names.extend(relative.split('/').filter(|name| !matches!(*name, "" | ".")).map(str::as_bytes));
    EntryPath::new(file.part() as u16, &names.join(&b'/'))
}

/// Reads `-c name=value`, `-cname=value` and `--name=value`. Each argument stands in quotes.
fn parse_options(command: &str) -> BTreeMap<String, String> {
    let mut options = BTreeMap::new();
    for quoted in command.trim_end().split(" \"").skip(1) {
        let argument = quoted.trim_end_matches('"');
        let setting = argument.trim_start_matches("--").trim_start_matches("-c");
        if let Some((name, value)) = setting.split_once('=') {
            options.insert(name.to_ascii_lowercase().replace('-', "_"), value.to_owned());
        }
    }
    options
}

pub(crate) fn parse_line(line: &str) -> Option<(&str, &str)> {
    let (name, rest) = line.trim_start().split_once([' ', '\t', '='])?;
    if name.starts_with('#') {
        return None;
    }
    let rest = rest.trim_start_matches([' ', '\t', '=']);
    let Some(quoted) = rest.strip_prefix('\'') else {
        return Some((name, rest.split([' ', '\t', '#']).next()?));
    };
    let mut end = 0;
    loop {
        match quoted.as_bytes().get(end..)? {
            [b'\\', ..] | [b'\'', b'\'', ..] => end += 2,
            [b'\'', ..] => return Some((name, &quoted[..end])),
            _ => end += 1,
        }
    }
}
