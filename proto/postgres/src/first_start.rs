//! The variables that the official image reads only when it creates a database.

/// A later start ignores these, and their forms that end in `_FILE`.
pub const VARIABLES: [&str; 6] = [
    "POSTGRES_DB",
    "POSTGRES_HOST_AUTH_METHOD",
    "POSTGRES_INITDB_ARGS",
    "POSTGRES_INITDB_WALDIR",
    "POSTGRES_PASSWORD",
    crate::container::USER_VARIABLE,
];

/// The image creates the database below this directory, unless `PGDATA` names another.
pub const HOME: &str = "/var/lib/postgresql";
