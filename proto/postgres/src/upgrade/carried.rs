//! Chooses the files that the upgraded data takes over: all but those that the server makes itself.
//!
//! Users keep dumps and keys beside the database, because it is often their only volume.

use super::Obstacle;
use crate::files;
use std::path::{Path, PathBuf};

/// A file or directory to copy. Both paths are below the root of their volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Carried {
    pub from: PathBuf,
    pub to: PathBuf,
}

/// Returns the directories whose entries [`choose`] needs: the data directory and those above it.
pub fn directories_to_list(old_data: &Path) -> impl Iterator<Item = &Path> {
    old_data.ancestors()
}

/// Returns the directories that keep their owner and mode if the new volume has them too: the root, and
/// the others on the way to the old data. One that becomes the data directory must be the server's alone.
pub fn directories_to_keep<'a>(old_data: &'a Path, new_data: &Path) -> Vec<&'a Path> {
    let stays_what_it_is = |directory: &&Path| *directory != new_data || old_data == new_data;
    old_data.ancestors().filter(stays_what_it_is).collect()
}

/// Chooses among the `entries` of the old volume. Those in the data directory go into the new one,
/// where the settings expect them, and the others keep their paths.
pub fn choose(
    entries: &[PathBuf],
    old_data: &Path,
    new_data: &Path,
) -> Result<Vec<Carried>, Obstacle> {
    let mut carried = Vec::new();
    for from in entries.iter().filter(|entry| !old_data.starts_with(entry)) {
        let name = from.file_name().unwrap_or_default();
        let is_made_by_server = files::is_made_anew_by_upgrade(name.as_encoded_bytes());
        if from.parent() == Some(old_data) {
            if !is_made_by_server {
                carried.push(Carried { from: from.clone(), to: new_data.join(name) });
            }
            continue;
        }
        let is_own_name = is_made_by_server || files::is_settings(name.as_encoded_bytes());
        if new_data.starts_with(from) || (from.parent() == Some(new_data) && is_own_name) {
            return Err(Obstacle {
                finding: format!("its volume has {}, where the new data would go", from.display()),
                remedy: "move that away, or choose another PGDATA",
            });
        }
        carried.push(Carried { from: from.clone(), to: from.clone() });
    }
    Ok(carried)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(entries: &str, old_data: &str, new_data: &str) -> Result<String, String> {
        let entries = Vec::from_iter(entries.split(' ').map(PathBuf::from));
        let carried = choose(&entries, Path::new(old_data), Path::new(new_data));
        let show = |Carried { from, to }: Carried| format!("{}>{}", from.display(), to.display());
        let carried = carried.map_err(|obstacle| obstacle.finding)?;
        Ok(Vec::from_iter(carried.into_iter().map(show)).join(" "))
    }

    #[test]
    fn settings_and_the_files_of_users_follow_the_data_directory() {
        let entries = "PG_VERSION base pg_wal postmaster.opts postmaster.pid pg_hba.conf pg_dumps";
        let expected = "pg_hba.conf>18/docker/pg_hba.conf pg_dumps>18/docker/pg_dumps";
        assert_eq!(chosen(entries, "", "18/docker").unwrap(), expected);
    }

    #[test]
    fn files_beside_the_data_directory_keep_their_paths() {
        let entries = "18 .psql_history 18/docker 18/notes 18/docker/base 18/docker/server.key";
        let expected = ".psql_history>.psql_history 18/notes>18/notes \
                        18/docker/server.key>19/docker/server.key";
        assert_eq!(chosen(entries, "18/docker", "19/docker").unwrap(), expected);
    }

    #[test]
    fn the_root_keeps_its_owner_unless_it_becomes_the_data_directory() {
        let kept =
            |old_data, new_data| directories_to_keep(Path::new(old_data), Path::new(new_data));
        assert_eq!(kept("sql/pg", "sql/pg"), ["sql/pg", "sql", ""].map(Path::new));
        assert_eq!(kept("", "18/docker"), [Path::new("")]);
        assert_eq!(kept("pg", ""), [Path::new("pg")]);
    }

    #[test]
    fn nothing_is_copied_over_the_new_data() {
        assert!(chosen("data 18 data/base", "data", "18/docker").unwrap_err().contains("has 18,"));
        assert!(chosen("data base data/base", "data", "").unwrap_err().contains("has base,"));
    }
}
