//! Finds the values with which the daemon starts, but a part of it does not work.
//!
//! They do not prevent the start, because the node's containers need the other parts. Where a part
//! has a parser, that parser judges here too.

use super::{Config, Loaded, files};
use jaco_traces::Collector;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;

/// A key, and the outcome of a check of its value.
type Checked = (&'static str, Result<(), String>);

/// Returns the values that work on no host, one line each: `place: key: message`.
pub fn invalid_values(loaded: &Loaded) -> Vec<String> {
    failures(loaded, check_values(&loaded.config))
}

/// Returns the named files that are missing or wrong, or that this user may not read, likewise.
pub fn unusable_files(loaded: &Loaded) -> Vec<String> {
    failures(loaded, check_files(&loaded.config))
}

fn failures(loaded: &Loaded, checks: Vec<Checked>) -> Vec<String> {
    let line = |(key, outcome): Checked| {
        let message = outcome.err()?;
        let reason = message.strip_prefix(&format!("{key}: ")).unwrap_or(&message);
        Some(format!("{}: {key}: {reason}", loaded.place_of(key)))
    };
    checks.into_iter().filter_map(line).collect()
}

fn check_values(config: &Config) -> Vec<Checked> {
    let mut checks = Vec::new();
    let mut check = |key, value: &str, rule: fn(&str) -> Result<(), String>| {
        if !value.is_empty() {
            checks.push((key, rule(value)));
        }
    };
    check("advertise_addr", &config.advertise_addr, bare_host);
    check("backup.schedule", config.backup.schedule.trim(), schedule);
    check("backup.to", &config.backup.to, target_name);
    check("otlp.endpoint", &config.otlp.endpoint, collector);
    for key in &config.backup.recipients {
        check("backup.recipients", key, recipient);
    }
    for address in &config.witness {
        check("witness", address, host_and_port);
    }
    if config.acme_enabled {
        check("acme_ca", &config.acme_ca, https_url);
        check("acme_email", &config.acme_email, bare_email);
    }
    checks.push(("wireguard.mtu", carries_ipv4(config.wireguard.mtu)));
    checks
}

fn check_files(config: &Config) -> Vec<Checked> {
    let mut checks = Vec::new();
    let binding_key = files::binding_key(&config.acme_eab);
    checks.extend(binding_key.map(|key| ("acme_eab.hmac_key_file", key.map(drop))));
    let secrets = config.acme_dns.values().filter_map(files::provider_secret);
    checks.extend(secrets.map(|secret| ("acme_dns", secret.map(drop))));
    if !config.acme_ca_root.as_os_str().is_empty() {
        checks.push(("acme_ca_root", jaco_https::client(Some(&config.acme_ca_root)).map(drop)));
    }
    for (name, channel) in &config.notify {
        let outcome = jaco_notify::check_files(channel);
        checks.push(("notify", outcome.map_err(|reason| format!("channel {name}: {reason}"))));
    }
    if let Some(program) = config.entry.command.first() {
        checks.push(("entry.command", executable(program)));
    }
    checks
}

/// Accepts any execute bit, because the daemon runs as another user than this check.
fn executable(program: &str) -> Result<(), String> {
    let metadata =
        std::fs::metadata(program).map_err(|error| format!("cannot run {program}: {error}"))?;
    if !metadata.is_file() {
        return Err(format!("{program} is not a file"));
    }
    if metadata.permissions().mode() & 0o111 == 0 {
        return Err(format!("{program} is not executable; run `chmod +x` on it"));
    }
    Ok(())
}

fn schedule(text: &str) -> Result<(), String> {
    jaco_cluster_backup::check_schedule(text).map_err(|fault| fault.message)
}

fn recipient(text: &str) -> Result<(), String> {
    jaco_cluster_backup::check_recipient("backup.recipients", text).map_err(|fault| fault.message)
}

fn collector(endpoint: &str) -> Result<(), String> {
    Collector::at(endpoint).map(drop).map_err(|error| error.to_string())
}

fn bare_host(text: &str) -> Result<(), String> {
    let is_address = text.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok();
    let is_host = is_address || !text.contains([':', '/', ' ']);
    expect(is_host, "a host name or an IP address, without a port")
}

fn host_and_port(text: &str) -> Result<(), String> {
    let is_valid = text.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && bare_host(host).is_ok() && port.parse::<u16>().is_ok()
    });
    expect(is_valid, "HOST:PORT")
}

fn target_name(text: &str) -> Result<(), String> {
    expect(!text.contains('/'), "the name of a target from `jaco volume target ls`")
}

fn https_url(text: &str) -> Result<(), String> {
    expect(text.to_ascii_lowercase().starts_with("https://"), "the https URL of a CA's directory")
}

fn bare_email(text: &str) -> Result<(), String> {
    expect(text.contains('@') && !text.contains([' ', '<']), "an address such as ops@example.com")
}

/// Linux removes IPv4 from a link whose MTU is below the 68 bytes of RFC 791.
fn carries_ipv4(mtu: u16) -> Result<(), String> {
    expect(mtu == 0 || mtu >= 68, "0, or a size in bytes such as 1200")
}

fn expect(is_valid: bool, expected: &str) -> Result<(), String> {
    if is_valid { Ok(()) } else { Err(format!("expected {expected}")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load_text;

    #[test]
    fn a_value_that_a_part_would_refuse_is_found_with_its_line() {
        for (key, valid, invalid) in [
            ("backup.schedule", "'@daily'", "nightly"),
            ("backup.schedule", "0 3 * * *", "0 3 30 2 *"),
            ("backup.recipients", "[]", "[AGE-SECRET-KEY-1HUSH]"),
            ("wireguard.mtu", "68", "67"),
            ("backup.to", "offsite", "s3://bucket"),
            ("otlp.endpoint", "collector:4318", "grpc://collector"),
            ("witness", "['[::1]:22', nas:22]", "[192.0.2.1]"),
            ("advertise_addr", "2001:db8::1", "192.0.2.1:7000"),
            ("acme_ca", "https://ca.example/directory", "letsencrypt"),
            ("acme_email", "ops@example.com", "Ops <ops@example.com>"),
        ] {
            let review =
                |value| invalid_values(&load_text(&format!("\n{key}: {value}"), "f").unwrap());
            assert_eq!(review(valid), Vec::<String>::new());
            let found = review(invalid).concat();
            assert!(found.starts_with(&format!("f:2: {key}: ")), "{invalid}: {found}");
            assert!(!found.contains("HUSH"), "{found}");
        }
    }

    #[test]
    fn the_program_of_the_entry_must_be_an_executable_file() {
        let review = |program: &std::path::Path| {
            let text = format!("entry: {{command: ['{}', argument]}}", program.display());
            unusable_files(&load_text(&text, "f").unwrap()).concat()
        };
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("assign");
        assert!(review(directory.path()).ends_with("is not a file"));
        assert!(review(&program).starts_with("f:1: entry.command: cannot run "));
        std::fs::write(&program, "").unwrap();
        assert!(review(&program).contains("is not executable"));
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(review(&program), "");
    }

    #[test]
    fn each_named_file_is_read() {
        let text = "acme_ca_root: /absent
acme_eab: {key_id: a, hmac_key_file: /absent}
acme_dns: {dns: {type: cloudflare, token_file: /absent}}
notify: {ops: {type: slack, url_file: /absent}}";
        let loaded = load_text(text, "f").unwrap();
        assert_eq!(invalid_values(&loaded), Vec::<String>::new());
        let found = unusable_files(&loaded);
        assert_eq!(found.iter().filter(|line| line.contains("/absent")).count(), 4, "{found:?}");
    }
}
