//! Checks that the development profile enables debug assertions in each crate that has one.

/// The start of the macros and of the `cfg`. It is split so that this file passes.
const WORD: &str = concat!("debug_", "assert");

/// Returns a violation, formatted to follow the path of the file `text` of `package`.
pub(super) fn violation(package: &str, text: &str, root_manifest: &str) -> Option<String> {
    let index = text.lines().position(|line| line.contains(WORD))?;
    let setting = format!("{package}.debug-assertions = true");
    if root_manifest.lines().any(|line| line == setting) {
        return None;
    }
    Some(format!(":{}: never runs; add `{setting}` to [profile.dev.package]", index + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assertion_needs_the_setting_of_its_own_crate() {
        let manifest = "[profile.dev.package]\njaco-kit.debug-assertions = true\n";
        let text = format!("//! Doc.\n{WORD}!(is_sound);");
        assert_eq!(violation("jaco-kit", &text, manifest), None);
        assert_eq!(violation("kit", "assert!(is_sound);", manifest), None);
        assert!(violation("kit", &text, manifest).unwrap().starts_with(":2: never runs"));
    }
}
