//! Secret settings from arguments and from files, and their refusals.

use super::*;
use crate::{HookUrl, SettingsFile, check_setting};
use jaco_model::ErrorCode;

fn read(path: &str) -> io::Result<Vec<u8>> {
    match path {
        "url" | "../url" => Ok(b"https://example.com/hush\n".to_vec()),
        "key" => Ok(b"hush\n".to_vec()),
        "large" => Ok(vec![b'a'; SecretSetting::BYTES_MAX]),
        _ => Err(io::ErrorKind::NotFound.into()),
    }
}

fn file(text: &str) -> Result<SettingsFile, Fault> {
    SettingsFile::parse(text, "f", &read)
}

#[test]
fn a_setting_has_the_content_of_its_files_and_not_their_paths() {
    let text = pack_setting("notify.ops", "{type: slack, url_file: url}", &read).unwrap();
    let moved = file("notify:\n  ops:\n    type: slack\n    url_file: ../url").unwrap();
    assert_eq!(moved.secrets["notify.ops"], text);
    let value = SecretValue::parse("notify.ops", &text).unwrap();
    assert!(!format!("{text:?} {value:?}").contains("hush"));
    let SecretValue::Channel(Channel::Hook(hook)) = value else { panic!("{value:?}") };
    let HookUrl::File(url) = hook.endpoint.url else { panic!("an inline URL") };
    assert_eq!(url.read().unwrap(), read("url").unwrap());
}

#[test]
fn every_key_that_names_a_file_is_packed() {
    let tables = channels::KEYS_BY_TYPE.iter().chain(&dns_providers::KEYS_BY_TYPE);
    for key in tables.flat_map(|(_, keys)| *keys) {
        assert_eq!(key.ends_with("_file"), FILE_KEYS.contains(key), "{key}");
    }
}

#[test]
fn a_file_means_the_same_in_each_saved_form() {
    for (form, bytes) in jaco_text::samples::commented("a2V5\n") {
        let value = "{key_id: 007, hmac_key_file: any}";
        let text = pack_setting("acme_eab", value, &|_| Ok(bytes.clone())).unwrap();
        let expected = SecretValue::Binding { key_id: "007".into(), key: SecretText::new("a2V5") };
        assert_eq!(SecretValue::parse("acme_eab", &text), Ok(expected), "{form}");
    }
}

#[test]
fn a_path_without_its_content_is_not_opened() {
    let existing = tempfile::NamedTempFile::new().unwrap();
    for (key, start) in [
        ("notify.a", "type: slack, url_file"),
        ("acme_dns.a", "type: cloudflare, token_file"),
        ("acme_eab", "key_id: a, hmac_key_file"),
    ] {
        let value = SecretText::new(format!("{{{start}: {}}}", existing.path().display()));
        let fault = SecretValue::parse(key, &SettingText { value, files: [].into() }).unwrap_err();
        assert!(fault.message.ends_with("was not sent"), "{fault}");
    }
}

#[test]
fn a_refusal_names_the_key_and_no_secret() {
    for (key, value, start) in [
        ("notify.a", "{type: slack, url: https://hush", "notify.a: the value is not a YAML map"),
        ("notify.a", "https://hush", "notify.a: expected a map"),
        ("notify.a", "{type: slack, url_file: hush}", "notify.a: cannot read url_file: "),
        ("notify.a", "{type: slack, url_file: large}", "notify.a: the value and its files have"),
        ("notify.a.url", "https://hush", "notify: a name has"),
        ("notify.https://hush", "{}", "notify: a name has"),
        ("heartbeat", "", "heartbeat: url: expected an https or http URL"),
        ("heartbeat", "hc-ping.com/hush", "heartbeat: url: expected an https or http URL"),
        ("heartbeat", "ftp://a/hush", "heartbeat: url: expected an https or http URL"),
        ("heartbeat", "https://a/hush hush", "heartbeat: url: expected an https or http URL"),
        ("heartbeat", "https://me:hush@a/", "heartbeat: url: has a user name"),
        ("heartbeat", "{https://hush}", "heartbeat: this is not a key of the heartbeat"),
        ("heartbeat", "{type: slack, url: http://hush}", "heartbeat: type is not a key of"),
        ("heartbeat", "{url_file: hush}", "heartbeat: cannot read url_file: "),
        ("acme_dns.shop/a", "{}", "acme_dns: a name has"),
        ("acme_dns.a", "{type: exec, command: [/hush]}", "acme_dns.a: type exec runs"),
        ("acme_dns.a", "{type: webhook, url: http://hush}", "acme_dns.a: url: expected an https"),
        ("acme_dns.a", "{type: webhook, url: https://a, https://hush}", "acme_dns.a: …: unknown"),
        ("acme_eab", "{key_id: a, hmac_key: hush}", "acme_eab: expected {key_id"),
        ("acme_ca_root", "hush", "acme_ca_root: cannot read the file: "),
    ] {
        let fault = pack_setting(key, value, &read).unwrap_err();
        assert_eq!(fault.code, ErrorCode::ValidationFailed);
        assert!(fault.message.starts_with(start), "{fault}");
        assert!(!format!("{fault:?}").contains("hush"), "{fault:?}");
    }
}

#[test]
fn a_secret_is_refused_as_a_plain_setting() {
    let of_acme = ["acme_dns.a", "acme_eab", "acme_eab.key_id", "acme_ca_root"];
    for key in of_acme.into_iter().chain(["notify.a", "notify", "heartbeat", "heartbeat.url"]) {
        let fault = check_setting(key, Some("hush")).unwrap_err();
        assert_eq!(fault.detail("field"), Some(key));
        assert!(!format!("{fault:?}").contains("hush") && !fault.message.contains("per-node"));
    }
    check_setting("notify.a", None).unwrap();
}

#[test]
fn a_file_is_divided_and_each_secret_can_be_written_back() {
    let text = "data_dir: /srv/jaco
ipam_pool: 10.0.0.0/8
dashboard: off
ingress: {enabled: true, trusted_proxies: [10.0.0.0/8, 192.0.2.1]}
entry: {names: [example.com, www.example.com]}
acme_email:
acme_ca_root: key
acme_eab.key_id: a
acme_eab.hmac_key_file: key
acme_dns: {example.com: {type: cloudflare, token_file: key}}
notify: {ops: {type: slack, url_file: url}}";
    let SettingsFile { plain, secrets, skipped } = file(text).unwrap();
    assert_eq!(Vec::from_iter(skipped), ["data_dir", "ingress.enabled", "ipam_pool"]);
    let values = ["false", "example.com,www.example.com", "10.0.0.0/8,192.0.2.1"];
    assert_eq!(Vec::from_iter(plain.values()), values);
    let keys = ["acme_ca_root", "acme_dns.example.com", "acme_eab", "notify.ops"];
    assert_eq!(Vec::from_iter(secrets.keys()), keys);
    for (key, text) in secrets {
        let SettingText { value, files } = unpack_setting(&key, &text).unwrap();
        let again =
            SettingsFile::parse(value.reveal(), "f", &|name| Ok(files[name].reveal().into()));
        assert_eq!(again.unwrap().secrets[&key], text, "{key}");
    }
}

#[test]
fn only_a_schedule_that_needs_nothing_of_its_host_is_taken() {
    for (more, is_taken) in [
        ("to: nas", true),
        ("to: nas, command: [], dir: ''", true),
        ("keep: 3", false),
        ("to: nas, command: [/bin/copy]", false),
        ("to: nas, dir: /srv", false),
    ] {
        let found = file(&format!("backup: {{schedule: '@daily', {more}}}")).unwrap();
        assert_eq!(found.plain.len(), if is_taken { 2 } else { 0 }, "{more}");
        assert_eq!(found.skipped.contains("backup.schedule"), !is_taken, "{more}");
    }
}

#[test]
fn an_error_in_a_file_has_its_position() {
    for (text, start) in [
        ("[a]", "f: expected a map"),
        ("\nnotfy: {}", "f:2:8: notfy: unknown key"),
        ("notify: [a]", "f:1:9: notify: expected a map"),
        ("notify: {a: {type: slack}}", "f:1:13: notify.a: either url or url_file"),
        ("backup: {to: a, schedule: nightly}", "f:1:27: backup.schedule: "),
        ("backup: {to: a, keep: 0}", "f:1:23: backup.keep: "),
        ("backup: {to: 's3://a'}", "f:1:14: backup.to: expected the name"),
    ] {
        let fault = file(text).unwrap_err();
        assert!(fault.message.starts_with(start), "{fault}");
    }
    assert!(file("acme_ca_root: ''\nacme_eab: {key_id: ''}\nnotify:").unwrap().secrets.is_empty());
}

#[test]
fn the_url_of_a_heartbeat_is_kept_whole_in_each_form() {
    let url = "https://kuma.example.com/api/push/a1?status=up&msg=OK,{x}&ping=";
    let text = pack_setting("heartbeat", url, &read).unwrap();
    let Ok(SecretValue::Heartbeat(endpoint)) = SecretValue::parse("heartbeat", &text) else {
        panic!("not a heartbeat");
    };
    assert_eq!(endpoint.url, HookUrl::Inline(SecretText::new(url)));
    let extracted = unpack_setting("heartbeat", &text).unwrap();
    for saved in [format!("heartbeat: '{url}'").as_str(), extracted.value.reveal()] {
        assert_eq!(file(saved).unwrap().secrets["heartbeat"], text);
    }
    let from_file = pack_setting("heartbeat", "{url_file: url}", &read).unwrap();
    assert_eq!(from_file.files["url_file"].reveal(), "https://example.com/hush\n");
}
