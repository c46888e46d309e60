//! Version information of this binary.

#![forbid(unsafe_code)]

use jaco_model::view::VersionView;

/// The version line, such as `v0.1.0`.
pub const VERSION: &str = concat!("v", env!("CARGO_PKG_VERSION"));

/// The public key that signs releases, if `cargo xtask dist --packages` has built this binary.
pub const RELEASE_KEY: Option<&str> = option_env!("JACO_RELEASE_KEY");

/// Returns version, commit and build date. `cargo xtask dist` sets the last two.
pub fn view() -> VersionView {
    VersionView {
        version: VERSION.to_owned(),
        commit: option_env!("JACO_COMMIT").unwrap_or("unknown").to_owned(),
        built: option_env!("JACO_BUILT").unwrap_or("unknown").to_owned(),
        server_version: None,
    }
}
