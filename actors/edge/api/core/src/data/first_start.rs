//! Tells of a changed variable that a database's image reads only at its first start.
//!
//! Applications often have the same variables, and do read them. So a service counts as a database
//! only by the name of its image, or by the directory in which it has data.
//!
//! Also tested by `first_start.rs` in `tests/previews`.

use jaco_endpoints::view::Warning;
use jaco_model::data::{DataSource, declared_parts};
use jaco_model::database::Database;
use jaco_model::spec::{ContainerSpec, DeploymentSpec, ServiceSpec};
use jaco_model::{ContentId, ErrorCode, Fault, prose};
use jaco_state::State;
use std::collections::BTreeMap;
use std::path::Path;

/// The facts about the official image of one kind of database.
struct OfficialImage {
    database: Database,
    /// The data is in or below it.
    directory: &'static str,
    /// Each also has a form that ends in `_FILE`.
    variables: &'static [&'static str],
    /// Completes "make the same change in the database, as with …".
    password_command: &'static str,
}

const IMAGES: [OfficialImage; 3] = [
    OfficialImage {
        database: Database::Postgres,
        directory: jaco_postgres::first_start::HOME,
        variables: &jaco_postgres::first_start::VARIABLES,
        password_command: "`\\password` in psql",
    },
    OfficialImage {
        database: Database::MySql,
        directory: "/var/lib/mysql",
        // MariaDB also reads each with its own prefix.
        variables: &[
            "MYSQL_ALLOW_EMPTY_PASSWORD",
            "MYSQL_ALLOW_EMPTY_ROOT_PASSWORD",
            "MYSQL_DATABASE",
            "MYSQL_PASSWORD",
            "MYSQL_PASSWORD_HASH",
            "MYSQL_RANDOM_ROOT_PASSWORD",
            "MYSQL_ROOT_HOST",
            "MYSQL_ROOT_PASSWORD",
            "MYSQL_ROOT_PASSWORD_HASH",
            "MYSQL_USER",
        ],
        password_command: "`ALTER USER … IDENTIFIED BY …`",
    },
    OfficialImage {
        database: Database::MongoDb,
        directory: "/data/db",
        variables: &[
            "MONGO_INITDB_DATABASE",
            "MONGO_INITDB_ROOT_PASSWORD",
            "MONGO_INITDB_ROOT_USERNAME",
        ],
        password_command: "`db.changeUserPassword()` in mongosh",
    },
];

/// One variable, under the name that a container has for it.
struct Setting<'a> {
    name: &'a str,
    value: Value<'a>,
}

#[derive(PartialEq, Eq)]
enum Value<'a> {
    Text(&'a str),
    /// The secret, config or file of the project that a `_FILE` variable names.
    Content(&'a ContentId),
    /// The path of any other file, whose content is unknown here.
    Path(&'a str),
}

/// Returns a notice for each database that keeps its data, and would ignore a change in `spec`.
pub(crate) fn first_start_notices(state: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let Some(current) = state.current(&spec.name) else { return Vec::new() };
    let mut notices = Vec::new();
    for (name, new) in &spec.services {
        let Some(old) = current.spec.services.get(name) else { continue };
        for image in &IMAGES {
            let changed = image.changed_variables(&old.container, &new.container);
            if changed.is_empty() || !current.has_data(old) {
                continue;
            }
            let data = image.data_of(spec, new);
            let is_database = !data.is_empty() || image.is_image_of(&new.container);
            if is_database && data == image.data_of(&current.spec, old) {
                notices.push(image.notice(new, &changed));
            }
        }
    }
    notices
}

impl OfficialImage {
    /// Leaves out a removed variable, because nobody expects that to change the database.
    fn changed_variables<'a>(
        &self,
        old: &'a ContainerSpec,
        new: &'a ContainerSpec,
    ) -> Vec<&'a str> {
        let before = self.settings(old);
        let mut changed = Vec::new();
        for (variable, setting) in self.settings(new) {
            if before.get(&variable).is_none_or(|earlier| earlier.value != setting.value) {
                changed.push(setting.name);
            }
        }
        changed
    }

    /// The keys are those of [`OfficialImage::variables`].
    fn settings<'a>(&self, container: &'a ContainerSpec) -> BTreeMap<String, Setting<'a>> {
        let mut settings = BTreeMap::new();
        for (name, text) in &container.environment {
            let (stem, value) = match name.strip_suffix("_FILE") {
                Some(stem) => (stem, file_value(container, text)),
                None => (name.as_str(), Value::Text(text)),
            };
            let variable = stem.replace("MARIADB_", "MYSQL_");
            if !text.is_empty() && self.variables.contains(&variable.as_str()) {
                // MariaDB prefers its own prefix, which sorts first.
                settings.entry(variable).or_insert(Setting { name, value });
            }
        }
        settings
    }

    /// Returns the named volumes and host directories in the image's place for data.
    fn data_of(&self, spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<DataSource> {
        let parts = declared_parts(spec, service).into_iter();
        let inside = parts.filter(|(part, _)| Path::new(&part.target).starts_with(self.directory));
        inside.map(|(_, source)| source).collect()
    }

    fn is_image_of(&self, container: &ContainerSpec) -> bool {
        Database::of_image(&container.image) == Some(self.database)
    }

    /// The advice is in the message, because `apply` prints no hints of warnings.
    fn notice(&self, service: &ServiceSpec, changed: &[&str]) -> Warning {
        let mut message = format!(
            "{} has data, and its image reads {} only at the first start; make the same change in \
             the database",
            service.name,
            prose::list(changed)
        );
        if changed.iter().any(|name| name.contains("PASSWORD")) {
            message += &format!(", as with {}", self.password_command);
        }
        let fault = Fault::new(ErrorCode::ValidationFailed, message);
        fault.with_service(&service.name).marked_as_notice()
    }
}

fn file_value<'a>(container: &'a ContainerSpec, path: &'a str) -> Value<'a> {
    match container.files.iter().find(|file| file.target == path) {
        Some(file) => Value::Content(&file.content),
        None => Value::Path(path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;

    #[test]
    fn a_file_counts_by_its_content() {
        let variable = "POSTGRES_PASSWORD_FILE";
        let container = |path: &str, password: &str, other: &str| {
            let mut container = fixtures::service("db", &[]).container;
            container.environment.insert(variable.to_owned(), format!("/{path}"));
            container.files =
                vec![fixtures::project_file(path, password), fixtures::project_file("tls", other)];
            container
        };
        let old = container("password", "1", "1");
        for (new, changed) in [
            (container("password", "2", "1"), vec![variable]),
            (container("password", "1", "2"), Vec::new()),
            (container("renamed", "1", "1"), Vec::new()),
        ] {
            assert_eq!(IMAGES[0].changed_variables(&old, &new), changed);
        }
    }
}
