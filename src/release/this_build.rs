//! The version, commit, signing key and release address of this binary.

/// The version line, such as `v0.1.0`.
pub const VERSION: &str = concat!("v", env!("CARGO_PKG_VERSION"));

/// The commit, if `cargo xtask dist` has built this binary.
pub const COMMIT: &str = or_unknown(option_env!("JACO_COMMIT"));

/// The date of that commit.
pub const BUILT: &str = or_unknown(option_env!("JACO_BUILT"));

/// The public key that signs releases, if `cargo xtask dist --packages` has built this binary.
pub const RELEASE_KEY: Option<&str> = option_env!("JACO_RELEASE_KEY");

/// The address of this binary's release, if `cargo xtask dist --packages --url` has built it.
pub const RELEASE_URL: Option<&str> = option_env!("JACO_RELEASE_URL");

const fn or_unknown(value: Option<&'static str>) -> &'static str {
    match value {
        Some(value) => value,
        None => "unknown",
    }
}
