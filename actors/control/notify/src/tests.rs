//! The forms of all messages, as golden files, and the limits of their receivers.

use crate::message::line;
use crate::secret_files::{read_headers, read_passwords, read_url};
use crate::{Message, Origin, check_files, fingerprint, forms, mail};
use jaco_config::{Channel, HookFormat, HookUrl, NamedFile};
use jaco_fixtures::golden;
use jaco_model::WallMs;
use jaco_model::view::ProblemKind;
use jaco_notify_core::Alert;
use jaco_text::samples;
use serde_json::Value;

const SINCE: WallMs = WallMs(1_767_225_600_000);
const FORMATS: [HookFormat; 4] =
    [HookFormat::Json, HookFormat::Slack, HookFormat::Discord, HookFormat::Ntfy];

fn origin(node: &str) -> Origin {
    Origin { cluster: "prod".into(), cluster_id: "c1".into(), node: node.into() }
}

fn alert() -> Alert {
    Alert {
        id: "17".into(),
        kind: ProblemKind::ServiceDown,
        subject: "shop/web".into(),
        deployment: Some("shop".into()),
        forecast: None,
        summary: "shop-web-0 keeps exiting with code 1.".into(),
        hint: Some("read `jaco logs shop/web`".into()),
        command: "jaco why shop/web".into(),
        since: SINCE,
        ended: None,
    }
}

fn channel(keys: &str) -> Channel {
    let loaded = jaco_config::load_text(&format!("notify: {{a: {{{keys}}}}}"), "jacod.yaml");
    loaded.unwrap().config.notify.remove("a").unwrap()
}

fn all_forms(message: &Message) -> String {
    let mut text = String::new();
    for format in FORMATS {
        let form = forms::encode(format, message);
        text += &format!("---- {format:?}\n");
        text.extend(form.headers.iter().map(|(name, value)| format!("{name}: {value}\n")));
        let body = serde_json::from_str::<Value>(&form.body);
        text += &format!("\n{}\n", body.map_or(form.body, |body| format!("{body:#}")));
    }
    let keys = "type: email, server: m, from: jaco@example.com, to: [a@example.com, b@example.com]";
    let Channel::Email(email) = channel(keys) else { unreachable!() };
    let mail = String::from_utf8(mail::compose(&email, message).unwrap().formatted()).unwrap();
    format!("{text}---- Email\n{}\n", mail.replace("\r\n", "\n"))
}

#[test]
fn an_incident_begins_and_ends() {
    golden::check("testdata/firing.txt", &all_forms(&Message::alert(origin("node-1"), alert())));
    // Another leader sends the end.
    let summary = "shop/web serves again".into();
    let ended = Some(WallMs(SINCE.0 + 3_725_400));
    let ended = Alert { summary, hint: None, ended, ..alert() };
    golden::check("testdata/resolved.txt", &all_forms(&Message::alert(origin("node-2"), ended)));
}

#[test]
fn a_forecast_comes_first() {
    let alert = Alert { forecast: Some("To do:\nthis.".into()), ..alert() };
    assert!(Message::alert(origin("node-1"), alert).body().starts_with("To do: this.\nshop-web-0"));
}

#[test]
fn a_test_names_its_node() {
    golden::check("testdata/test.txt", &all_forms(&Message::test(origin("node-1"), SINCE)));
}

#[test]
fn text_of_users_stays_text() {
    let summary = "<script>alert(1)</script> <!channel> <https://example.com|x> &lt; @everyone \
                   **b** [x](https://example.com) ```\r\n.\r\nMore: \u{1b}[2J größe";
    let alert = Alert { summary: summary.into(), subject: "a\r\nBcc: b".into(), ..alert() };
    let origin = Origin { cluster: "Küche".into(), ..origin("node-1") };
    golden::check("testdata/markup.txt", &all_forms(&Message::alert(origin, alert)));
    assert_eq!(line("a\u{2028}b\u{202e}c", 100), "a b c");
}

#[test]
fn the_longest_message_fits_every_receiver() {
    for filler in ["*", "&", "é", "😀"] {
        let long = || filler.repeat(10_000);
        let subject = long();
        let summary = long();
        let hint = Some(long());
        let command = long();
        let alert = Alert { subject, forecast: Some(long()), summary, hint, command, ..alert() };
        let message = Message::alert(origin("node-1"), alert);
        let length = |format, pointer| {
            let body: Value = serde_json::from_str(&forms::encode(format, &message).body).unwrap();
            body.pointer(pointer).unwrap().as_str().unwrap().encode_utf16().count()
        };
        assert!(length(HookFormat::Slack, "/text") <= 40_000);
        assert!(length(HookFormat::Discord, "/content") <= 2_000);
        assert!(length(HookFormat::Discord, "/embeds/0/description") <= 4_096);
        let ntfy = forms::encode(HookFormat::Ntfy, &message);
        assert!(ntfy.body.len() < 4_096 && ntfy.body.ends_with('…'));
        assert!(ntfy.headers.iter().all(|(_, value)| value.is_ascii() && value.len() < 1_024));
    }
}

#[test]
fn fingerprints_follow_the_content_of_files() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("url");
    let from_file = channel(&format!("type: slack, url_file: {}", file.display()));
    assert!(fingerprint(&from_file).unwrap_err().starts_with("cannot read /"));
    std::fs::write(&file, "https://example.com/a\n").unwrap();
    let is_equal = |keys| fingerprint(&channel(keys)) == fingerprint(&from_file);
    assert!(is_equal("type: slack, url: https://example.com/a"));
    assert!(!is_equal("type: slack, url: https://example.com/b"));
    assert!(!is_equal("type: ntfy, url: https://example.com/a"));
}

#[test]
fn an_email_shows_the_names_of_its_addresses() {
    let keys = "type: email, server: m, from: Prod <jaco@example.com>, to: Ops <a@example.com>";
    let Channel::Email(email) = channel(keys) else { unreachable!() };
    let mail = mail::compose(&email, &Message::test(origin("node-1"), SINCE)).unwrap();
    let text = String::from_utf8(mail.formatted()).unwrap();
    assert!(
        text.contains("From: Prod <jaco@example.com>\r\nTo: Ops <a@example.com>\r\n"),
        "{text}"
    );
}

#[test]
fn each_file_of_a_channel_means_the_same_in_each_saved_form() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path();
    let named = NamedFile::OnHost(path.to_owned());
    for (form, bytes) in samples::commented("https://example.com/a\n") {
        std::fs::write(path, bytes).unwrap();
        let url = read_url(&HookUrl::File(named.clone()));
        assert_eq!(url.as_deref(), Ok("https://example.com/a"), "{form}");
    }
    for (form, bytes) in samples::commented("Authorization: Bearer #1\nX-Team: ops\n") {
        std::fs::write(path, bytes).unwrap();
        let headers = read_headers(Some(&named)).unwrap();
        assert_eq!(Vec::from_iter(headers.values()), ["Bearer #1", "ops"], "{form}");
    }
    for (form, bytes) in samples::spaced("#two words\n") {
        std::fs::write(path, bytes).unwrap();
        assert_eq!(read_passwords(&named).unwrap()[0], "#two words", "{form}");
    }
}

#[test]
fn a_wrong_file_is_named_with_its_line() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().display();
    std::fs::write(&file, "# ours\nhttp://example.com/hush\nhush\n").unwrap();
    let refusal = |keys: String| check_files(&channel(&keys)).unwrap_err();
    let of_url = refusal(format!("type: slack, url_file: {path}"));
    assert!(of_url.starts_with(&format!("cannot read {path}: line 3: a second value")), "{of_url}");
    let of_headers = refusal(format!("type: slack, url: http://example.com, headers_file: {path}"));
    assert_eq!(of_headers, format!("{path}: header line 3 is not `Name: value`"));
}
