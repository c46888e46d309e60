//! Conversations with servers that the tests of the driver cannot run.

use super::*;
use proptest::prelude::*;

const ID: &str = "0123456789abcdef0123456789abcdef01234567";

const VERSION_0: [&str; 2] = [
    "# service=git-upload-pack\n|0000|ID HEAD\0 multi_ack_detailed thin-pack side-band-64k \
     shallow\n|ID refs/heads/main\n|other refs/tags/main\n|0000",
    "shallow ID|0000|NAK\n|\x02counting|\x01|\x01PA|\x01CK|0000",
];

const VERSION_2: [&str; 3] = [
    "version 2\n|ls-refs=unborn\n|fetch=shallow filter\n|object-format=sha1\n|0000",
    "ID refs/heads/main\n|other refs/heads/main-2\n|0000",
    "shallow-info\n|shallow ID|0001|packfile\n|\x01PACK|0000|0002",
];

/// Encodes the packets between the bars.
fn packets(script: &str) -> String {
    let encode = |packet: &str| match packet {
        "0000" | "0001" | "0002" => packet.to_owned(),
        _ => format!("{:04x}{packet}", packet.len() + 4),
    };
    script.replace("ID", ID).split('|').map(encode).collect()
}

/// Returns the requests, the pack and the commit as one text.
fn converse(responses: &[&str], read_size: usize) -> Result<String, Fault> {
    let limits = Limits { fetched_bytes: 4, ..Limits::default() };
    let mut exchange = Exchange::new("main", Goal::Pack(limits))?;
    let mut transcript = String::new();
    for response in responses {
        for bytes in packets(response).as_bytes().chunks(read_size) {
            for step in exchange.receive(bytes)? {
                transcript += &match step {
                    Step::Send(bytes) | Step::Store(bytes) => String::from_utf8(bytes).unwrap(),
                    Step::Finish { commit } => commit,
                };
            }
        }
    }
    Ok(transcript)
}

proptest! {
    #[test]
    fn version_0_asks_only_for_what_is_offered(read_size in 1..300usize) {
        let requests =
            packets("want ID multi_ack_detailed shallow side-band-64k\n|deepen 1\n|0000|done\n");
        prop_assert_eq!(converse(&VERSION_0, read_size), Ok(format!("{requests}PACK{ID}")));
    }

    #[test]
    fn version_2_asks_for_one_branch_and_one_commit(read_size in 1..300usize) {
        let requests = packets(
            "command=ls-refs\n|0001|ref-prefix refs/heads/main\n|0000|\
             command=fetch\n|0001|no-progress\n|ofs-delta\n|deepen 1\n|want ID\n|done\n|0000",
        );
        prop_assert_eq!(converse(&VERSION_2, read_size), Ok(format!("{requests}PACK{ID}")));
    }
}

#[test]
fn each_bad_answer_has_its_cause() {
    for (responses, cause) in [
        (&["0000"][..], "no branch main"),
        (&[VERSION_2[0], "ID refs/heads/main-2|0000"], "no branch main"),
        (&[VERSION_2[0], "../id refs/heads/main|0000"], "not in git's protocol"),
        (&["Welcome!"], "not in git's protocol"),
        (&["ID refs/heads/main\0side-band-64k|0000"], "`shallow`"),
        (&["version 1|ID refs/heads/main\0shallow|0000"], "`side-band-64k`"),
        (&["ERR \x1b[2Jaccess\r\ndenied\n"], "reports: [2Jaccess denied"),
        (&[VERSION_0[0], "NAK|\x01PA|\x03out of memory"], "reports: out of memory"),
        (&[VERSION_0[0], "NAK|\x01PACK|\x01!"], "to fetch"),
    ] {
        let fault = converse(responses, 7).unwrap_err();
        assert!(fault.message.ends_with(cause), "{responses:?}: {fault:?}");
    }
}

#[test]
fn a_server_packs_until_the_first_byte_of_the_pack() {
    let mut exchange = Exchange::new("refs/heads/main", Goal::Pack(Limits::default())).unwrap();
    assert!(!exchange.is_server_packing());
    for (response, is_packing) in [(VERSION_0[0], true), ("NAK|\x01", true), ("\x01P", false)] {
        exchange.receive(packets(response).as_bytes()).unwrap();
        assert_eq!(exchange.is_server_packing(), is_packing);
    }
}
