//! Fuzzes the paths of requests: no spelling may reach a guarded path without its guard, however
//! leniently the service reads it.

#![no_main]

use jaco_ingress_core::request::normalise;
use jaco_ingress_core::request::request_target::{escaped, raw_bytes};
use jaco_ingress_core::{Route, VirtualHost};
use jaco_model::DeploymentName;
use jaco_model::spec::TlsMode;
use libfuzzer_sys::fuzz_target;
use percent_encoding::percent_decode_str;
use std::sync::{Arc, LazyLock};

/// Short, so that the fuzzer finds their spellings.
const GUARDED: [&str; 2] = ["/a", "/s/k"];
/// A guarded route with `path_match: exact`.
const EXACT: &str = "/e";

static HOST: LazyLock<VirtualHost> = LazyLock::new(|| {
    let owner = DeploymentName::new("shop");
    let route = |path: &str| {
        let mut spec = jaco_fixtures::route("a.test", path, TlsMode::Off);
        spec.options.matches_exactly = path == EXACT;
        if path == EXACT || GUARDED.contains(&path) {
            spec.options.methods.insert("GET".to_owned());
        }
        Arc::new(Route::new(owner.clone(), &spec, Arc::new(spec.options.clone())))
    };
    let routes = ["", "/s", EXACT].into_iter().chain(GUARDED).map(route).collect();
    VirtualHost { domain: "a.test".to_owned(), owner, tls: TlsMode::Off, certificate: None, routes }
});

fuzz_target!(|bytes: &[u8]| {
    if raw_bytes(bytes).is_none() {
        return;
    }
    let sent = format!("/{}", escaped(bytes));
    assert_eq!(raw_bytes(sent.as_bytes()), Some(0), "{sent} is not encoded");
    let Ok(found) = HOST.find(&sent) else { return };
    assert_eq!(normalise(&found.path).as_deref(), Some(&*found.path), "{sent} is not normalised");

    for habits in 0..32 {
        let read = read(&sent, habits).unwrap_or_else(|| panic!("{sent} leaves the root"));
        let prefixes = GUARDED.into_iter().filter(|path| read.starts_with(&format!("{path}/")));
        for guarded in prefixes.chain((read.trim_end_matches('/') == EXACT).then_some(EXACT)) {
            let mut applied = found.guards.iter().chain([&found.route]);
            assert!(applied.any(|route| route.spec.path == guarded), "{sent} is read as {read}");
        }
    }
});

/// Reads a path like a service with one of 32 combinations of habits. The result ends with a slash.
fn read(path: &str, habits: u8) -> Option<String> {
    let [decodes, takes_backslashes, cuts, merges, folds] =
        [1, 2, 4, 8, 16].map(|bit| habits & bit != 0);
    let text = if decodes { percent_decode_str(path).decode_utf8_lossy() } else { path.into() };
    let mut names = Vec::new();
    for name in
        text.split(|character| character == '/' || takes_backslashes && character == '\\').skip(1)
    {
        match if cuts { name.split(';').next()? } else { name } {
            "" if merges => {}
            "." => {}
            ".." => drop(names.pop()?),
            name => names.push(name),
        }
    }
    let read = format!("/{}/", names.join("/"));
    Some(if folds { read.to_lowercase() } else { read })
}
