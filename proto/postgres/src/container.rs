//! The images, variables and processes by which a container shows that it has PostgreSQL.

/// The variable with the data directory. From `postgres:18` on, its default has the major version.
pub const DATA_VARIABLE: &str = "PGDATA";
/// The variable in which the official image, and each that is built on it, names its major version.
pub const MAJOR_VARIABLE: &str = "PG_MAJOR";
/// The variable with the name of the superuser.
pub const USER_VARIABLE: &str = "POSTGRES_USER";
/// The variable with the path of a file that has that name.
pub const USER_FILE_VARIABLE: &str = "POSTGRES_USER_FILE";

/// The names under which a command starts the server.
pub const PROGRAMS: [&str; 2] = ["postgres", "postmaster"];

/// The names of the server's processes, of which the kernel keeps 15 bytes. Nix, with which Supabase
/// builds its image, starts the server through a wrapper, and calls the program `.postgres-wrapped`.
pub const PROCESS_NAMES: [&str; 3] = ["postgres", "postmaster", ".postgres-wrapp"];

/// The images whose tags begin with the version of PostgreSQL, by the last part of their repository.
const SERVER_IMAGES: [&str; 3] = ["postgis", "postgres", "postgresql"];
/// The images whose tags begin with the version of an extension, as in `2.14.2-pg16`.
const EXTENSION_IMAGES: [&str; 2] = ["pgvector", "timescaledb"];

/// A number outside this range is that of a build or a year.
const PLAUSIBLE_MAJORS: std::ops::Range<u32> = 9..100;

/// Returns true for the repository of a well-known image, in any registry.
pub fn is_image(repository: &str) -> bool {
    let name = last_part(repository);
    SERVER_IMAGES.contains(&name) || EXTENSION_IMAGES.contains(&name)
}

/// Returns true for the repository of an image that is known not to upgrade its data, also in a mirror.
/// It must be canonical, as `docker.io/library/postgres` is: anybody may call an own image `postgres`.
pub fn never_upgrades(repository: &str) -> bool {
    ["/library/postgres", "/postgis/postgis", "/pgvector/pgvector", "/timescale/timescaledb"]
        .iter()
        .any(|known| repository.ends_with(known))
}

/// Returns the major version that the tag of a well-known image names.
pub fn major_in_tag(repository: &str, tag: &str) -> Option<u32> {
    let name = last_part(repository);
    let version = if SERVER_IMAGES.contains(&name) {
        tag
    } else if EXTENSION_IMAGES.contains(&name) {
        tag.split('-').find_map(|part| part.strip_prefix("pg"))?
    } else {
        return None;
    };
    let (digits, rest) = version.split_at(version.bytes().take_while(u8::is_ascii_digit).count());
    // The hash of a commit may begin with digits too.
    let is_whole =
        rest.is_empty() || [".", "-", "beta", "rc"].iter().any(|next| rest.starts_with(next));
    digits.parse().ok().filter(|major| is_whole && PLAUSIBLE_MAJORS.contains(major))
}

/// Names the C library of the official image, or of one that is built on it, from its variables.
///
/// The Debian images have the version of their package, such as `16.4-1.pgdg120+1` or `17.6-1.pgdg13+1`,
/// and each release of Debian has one version of glibc. The Alpine images are compiled from an archive,
/// whose checksum they have.
pub fn c_library(variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let version = variable("PG_VERSION")?;
    let Some((_, package)) = version.split_once("pgdg") else {
        return variable("PG_SHA256").map(|_| "musl".to_owned());
    };
    let number: u32 = package.split('+').next()?.parse().ok()?;
    // Older packages count the releases in tens.
    let release = if number >= 80 { number / 10 } else { number };
    Some(format!("the glibc of Debian {release}"))
}

fn last_part(repository: &str) -> &str {
    repository.rsplit_once('/').map_or(repository, |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variables_of_the_official_images_name_their_c_library() {
        for (variables, library) in [
            ("PG_VERSION=11.16-1.pgdg90+1", Some("the glibc of Debian 9")),
            ("PG_VERSION=16.4-1.pgdg120+2", Some("the glibc of Debian 12")),
            ("PG_VERSION=16.10-1.pgdg12+1", Some("the glibc of Debian 12")),
            ("PG_VERSION=16.10-1.pgdg13+1", Some("the glibc of Debian 13")),
            ("PG_VERSION=16.10 PG_SHA256=de84", Some("musl")),
            ("PG_VERSION=16.10", None),
            ("PG_MAJOR=16", None),
        ] {
            let variable = |name: &str| {
                let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
                pairs.find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
            };
            assert_eq!(c_library(variable).as_deref(), library, "{variables}");
        }
    }

    #[test]
    fn a_tag_names_the_major_version_as_each_image_writes_it() {
        for (image, major) in [
            ("postgres:12", Some(12)),
            ("postgres:9.6-alpine", Some(9)),
            ("docker.io/library/postgres:20beta1-trixie", Some(20)),
            ("bitnami/postgresql:16.4.0", Some(16)),
            ("postgis/postgis:17-3.5", Some(17)),
            ("timescale/timescaledb:2.14.2-pg16-oss", Some(16)),
            ("pgvector/pgvector:pg17", Some(17)),
            ("ankane/pgvector:v0.5.1", None),
            ("postgres:latest", None),
            ("acme/postgres:2026.1", None),
            ("acme/postgres:12ab34c", None),
            ("mariadb:11", None),
        ] {
            let (repository, tag) = image.split_once(':').unwrap();
            assert_eq!(major_in_tag(repository, tag), major, "{image}");
        }
    }
}
