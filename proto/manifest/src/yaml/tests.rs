//! Tests of accepted and rejected YAML, the limits, and the absence of panics.

use super::*;
use crate::emit::emit;
use crate::node::Value;
use proptest::prelude::*;
use std::assert_matches;

/// Parses and re-emits the document, or returns the error text.
fn check(text: &str) -> String {
    match parse(text.as_bytes(), FileId(0)) {
        Ok(parsed) => emit(&parsed.root),
        Err(problem) => problem.text("f"),
    }
}

#[test]
fn scalars_keep_their_text() {
    let text = "a: 012\nb: 1.10\nc: yes\nd: 22:22\ne: 0x10\nf: 1e3\ng: \"3\"\nh: true\n";
    assert_eq!(check(text), text);
    let nothing = "a: null\nb: null\nc: null\nd: \"\"\n";
    assert_eq!(check("a:\nb: ~\nc: null\nd: ''\n"), nothing);
    assert_eq!(
        check("a: !!str 1\nb: !!int 2\nc: !!str\nd: !!null x\n"),
        "a: \"1\"\nb: 2\nc: \"\"\nd: null\n"
    );
}

#[test]
fn anchors_and_merge_keys() {
    let text = "x: &x {a: 1, b: 2}\ny: &y {b: 3, c: 4}\n";
    for (merge, result) in [
        ("z: *x", "z:\n  a: 1\n  b: 2\n"),
        ("z: {<<: *x, b: 9}", "z:\n  b: 9\n  a: 1\n"),
        ("z: {b: 9, <<: [*x, *y]}", "z:\n  b: 9\n  a: 1\n  c: 4\n"),
        ("z: {<<: [*y, {d: 5}]}", "z:\n  b: 3\n  c: 4\n  d: 5\n"),
        ("z: {'<<': 1}", "z:\n  \"<<\": 1\n"),
        ("z: {&k key: 1, l: *k}", "z:\n  key: 1\n  l: key\n"),
    ] {
        let out = check(&format!("{text}{merge}\n"));
        assert!(out.ends_with(result), "{merge}: {out}");
    }
}

#[test]
fn merged_values_keep_their_positions() {
    let root = parse_document("x: &x\n  a: 1\nz:\n  <<: *x\n", "f").unwrap();
    let entry = root.get("z").and_then(|z| z.entry("a")).unwrap();
    assert_eq!((entry.key_at.line, entry.key_at.column), (2, 3));
    assert_eq!((entry.value.at.line, entry.value.at.column), (2, 6));
}

#[test]
fn errors_have_positions() {
    for (text, error) in [
        ("a: 1\nb:\n  c: 1\n  c: 2\n", "f:4:3: b: duplicate key \"c\""),
        ("a:\n\tb: 1\n", "f:2:"),
        ("a: 1\n---\nb: 2\n", "f:2:1: more than one document"),
        ("a: !ref x\n", "f:1:4: unknown tag `!ref`"),
        ("a: !!binary x\n", "f:1:4: unknown tag"),
        ("a: *x\n", "f:1:4: "),
        ("a: &a [*a]\n", "f:1:8: the alias is inside"),
        ("a: {<<: 1}\n", "f:1:9: `<<` takes a map"),
        ("a: {<<: [1]}\n", "f:1:10: `<<` takes a map"),
        ("{a: 1}: b\n", "f:1:1: a key must be text"),
        ("a: \"x\\0y\"\n", "f:1:4: text with a NUL"),
        ("a: [1, 2\n", "f:"),
        ("a:\u{a0}x\nb: 1\n", "f:2:2: line 1 has a no-break space"),
        ("a:\n  b: \"x\n  c: \"y\"\n", "f:2:6: "),
        ("a:\n  b: [\n  x\n  ]\n  b: 1\n", "f:5:3: a: duplicate key"),
        ("a: 'x\n", "f:"),
        ("```yaml\na: 1\n```\n", "f:1:1: a code fence of Markdown"),
        ("!reset a: 1\n", "f:1:1: a merge tag must come before a value"),
        ("\"\\u0007\": 1\n", "f:1:1: a key has a control character"),
    ] {
        let out = check(text);
        assert!(out.starts_with(error), "{text:?}: {out}");
    }
    assert!(parse_document("a: !reset 1\n", "f").is_err());
}

#[test]
fn a_value_that_lacks_quotes_is_told_so() {
    for (value, part) in [
        ("*/5 * * * *", "begins with * must be in quotes, as in \"*/5 * * * *\""),
        ("* * * * *", "begins with * must be in quotes"),
        ("[*.example.com]", "begins with * must be in quotes"),
        ("*hush", "no anchor of this name comes before the alias; a value that begins with *"),
        ("@daily", "begins with @ must be in quotes, as in \"@daily\""),
        ("%hush", "begins with % must be in quotes"),
        ("`hush`", "begins with ` must be in quotes"),
        ("|hush", "begins with | must be in quotes"),
        (">hush", "begins with > must be in quotes"),
        ("!important", "unknown tag `!important`; a value that begins with ! must be in quotes"),
        ("{{.Task.Slot}}", "begins with {{ must be in quotes"),
        ("[::]:80", "begins with [ must be in quotes"),
        ("echo hush: 1", "contains \": \""),
    ] {
        let error = check(&format!("a:\n  b: {value}\n"));
        assert!(error.starts_with("f:2:") && error.contains(part), "{value}: {error}");
        assert!(!error.contains("hush"), "{error}");
    }
}

#[test]
fn binary_input_is_rejected() {
    let error = |bytes: &[u8]| parse(bytes, FileId(0)).unwrap_err().text("f");
    assert_eq!(error(b"a: 1\nb: \xff\n"), "f:2:4: not UTF-8 text; save the file as UTF-8");
    assert_eq!(error(b"a: 1\nb: \0\n"), "f:2:4: binary file: it has a NUL byte");
    assert_eq!(error(b"\x7fELF\x02\x01\x01\0"), "f:1:8: binary file: it has a NUL byte");
    assert!(error(&vec![b'a'; MAX_BYTES + 1]).ends_with("the file is larger than 4 MiB"));
}

/// Release 0.8.0 accepts these files. The parser rejects them from its version 0.6 on.
#[test]
fn operators_in_brackets_and_control_characters_are_text() {
    assert_eq!(check("a: [cat, |, wc, >f]"), check("a: [cat, '|', wc, '>f']"));
    assert_eq!(check("a: \"\u{1b}[0m\""), check(r#"a: "\e[0m""#));
}

#[test]
fn byte_order_mark_line_ends_and_empty_files() {
    assert_eq!(check("\u{feff}a: 1\r\nb: |\r\n  x\r\n  y\r\n"), "a: 1\nb: |\n  x\n  y\n");
    for text in ["", "\n", "# only a comment\n", "---\n", "\u{feff}"] {
        assert_eq!(check(text), "null\n", "{text:?}");
    }
}

#[test]
fn other_encodings() {
    let read = |bytes: &[u8]| emit(&parse(bytes, FileId(0)).unwrap().root);
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let bytes: Vec<u8> = "\u{feff}a: é\r\n".encode_utf16().flat_map(unit).collect();
        assert_eq!(read(&bytes), "a: é\n");
    }
    assert_eq!(read(b"# caf\xe9\na: 1\n"), "a: 1\n");
}

#[test]
fn depth_and_size_are_limited() {
    let nested = |n: usize| format!("{}1{}", "[".repeat(n), "]".repeat(n));
    assert!(parse(nested(MAX_DEPTH).as_bytes(), FileId(0)).is_ok());
    assert!(check(&nested(MAX_DEPTH + 1)).contains("nested deeper than 64"));
    assert!(check(&"- ".repeat(100_000)).contains("nested deeper"));
    for open in ["[", "{a: ", "? ", "&a [", "!!seq [", "{? "] {
        assert!(check(&open.repeat(100_000)).starts_with("f:"), "{open}");
    }
    // The limit is exceeded only after alias expansion.
    let chained = format!("- &a {}\n- &b {}*a {}\n", nested(40), "[".repeat(30), "]".repeat(30));
    assert!(check(&chained).contains("nested deeper"));
    let flat: String = (0..MAX_NODES).map(|n| format!("k{n}: \n")).collect();
    assert!(check(&flat).contains("more than 100 000"));
}

#[test]
fn bombs_stop_at_the_budget() {
    let mut aliases = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    let mut merges = "a0: &a0 {x: 1}\n".to_owned();
    for n in 1..30 {
        let before = n - 1;
        let ten = vec![format!("*a{before}"); 10].join(", ");
        aliases.push_str(&format!("a{n}: &a{n} [{ten}]\n"));
        merges.push_str(&format!("a{n}: &a{n} {{<<: [{ten}], k{n}: 1}}\n"));
    }
    for bomb in [aliases, merges] {
        assert!(check(&bomb).contains("more than 100 000"), "{}", check(&bomb));
    }
    // Nested anchors are limited even if no alias uses them.
    let kept = format!("{}{}{}", "&b [".repeat(60), "1, ".repeat(30_000), "]".repeat(60));
    assert!(check(&kept).contains("too much content under anchors"));
}

#[test]
fn tokens_are_counted_before_a_flow_collection_is_held() {
    for unit in ["1,", "{'a': 1},", "? "] {
        let text = format!("[{}]", unit.repeat((MAX_BYTES - 2) / unit.len()));
        assert!(check(&text).contains("in one value"), "{unit}");
    }
    // A large document that is mostly text, and the largest that the other limits allow.
    let prose = format!("a: |\n{}", "  [1, 2], {x: y}: 'z'\n".repeat(20_000));
    assert!(check(&prose).starts_with("a: |"));
    let full: String = (0..MAX_NODES / 2 - 1).map(|n| format!("&a{n} \"k{n}\": '',")).collect();
    assert!(parse(format!("{{{full}}}").as_bytes(), FileId(0)).is_ok());
}

const VALID: &str = "name: shop\nx: &x\n  a: [1, 'two', \"thr\\tee\"]\nservices:\n  web: {<<: *x, image: \"a:$B\"}\n  db:\n    command: |\n      a\n       b\n    ports: !override\n      - \"80:80\"\n    labels: {? k : v}\n";

proptest! {
    #[test]
    fn no_bytes_make_it_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = parse(&bytes, FileId(0));
    }

    #[test]
    fn no_markup_makes_it_panic(text in "[-?:,\\[\\]{}#&*!|>'\"%@` \n\tab0<~.\\\\\r\u{feff}]{0,60}") {
        if let Ok(parsed) = parse(text.as_bytes(), FileId(0)) {
            let back = parse(emit(&parsed.root).as_bytes(), FileId(0));
            let back = back.map_err(|problem| TestCaseError::fail(problem.text(&text)))?;
            prop_assert!(back.root.same(&parsed.root), "{:?}\n{}", parsed.root, emit(&parsed.root));
        }
    }

    #[test]
    fn no_mutation_makes_it_panic(
        edits in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>(), 0..3_u8), 1..6),
    ) {
        let mut bytes = VALID.as_bytes().to_vec();
        for (at, byte, kind) in edits {
            let at = at.index(bytes.len());
            match kind {
                0 => bytes[at] = byte,
                1 => bytes.insert(at, byte % 128),
                _ => drop(bytes.remove(at)),
            }
        }
        let _ = parse(&bytes, FileId(0));
    }
}

#[test]
fn no_truncation_makes_it_panic() {
    for end in 0..VALID.len() {
        let _ = parse(&VALID.as_bytes()[..end], FileId(0));
    }
    assert_matches!(parse(VALID.as_bytes(), FileId(0)).unwrap().root.value, Value::Map(_));
}
