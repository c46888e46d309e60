//! Judges a mounted path by the end of its name.

/// Suffixes of files in which programs store data.
const DATA_FILE_SUFFIXES: [&str; 9] =
    [".aof", ".dat", ".duckdb", ".rdb", ".db", ".log", ".sqlite", ".sqlite3", "acme.json"];
/// Suffixes that identify a missing path as a file. A dot is not enough, because `./example.com`
/// and `./conf.d` are directories.
const FILE_SUFFIXES: [&str; 17] = [
    ".cfg",
    ".cnf",
    ".conf",
    ".crt",
    ".env",
    ".html",
    ".ini",
    ".json",
    ".key",
    ".pem",
    ".sh",
    ".sql",
    ".toml",
    ".xml",
    ".yaml",
    ".yml",
    "Caddyfile",
];

pub(crate) fn is_data_file(path: &str) -> bool {
    has_suffix(path, &DATA_FILE_SUFFIXES)
}

pub(crate) fn is_file_name(path: &str) -> bool {
    has_suffix(path, &FILE_SUFFIXES)
}

fn has_suffix(path: &str, suffixes: &[&str]) -> bool {
    suffixes.iter().any(|suffix| path.ends_with(suffix))
}
