//! Plays the scripts in `testdata`, which show the changes that each pass sends.
//!
//! | command | effect |
//! |---|---|
//! | `write P BLOCK BYTE` | fills a block of a file, which it creates if necessary |
//! | `mkdir P`, `rm P`, `mv P Q`, `ln P Q`, `symlink TARGET P`, `resize P BYTES`, `chmod P MODE` | as in a shell |
//! | `copy COMMAND` | changes the copy instead of the source |
//! | `tick` | settles all stamps |
//! | `restart`, `reboot source`, `reboot copy` | replaces the agents |
//! | `live`, `point` | a pass |

use super::{Pair, path};
use crate::memory::Disk;
use crate::message::unpack;
use crate::record::{Decoder, Record};
use crate::{BLOCK_BYTES, Change, Kind, Metadata, Passed};
use jaco_fixtures::golden;
use jaco_model::Fault;
use jaco_wire::agent::PassKind;

#[test]
fn scripts() {
    golden::check_scripts("testdata", |script| {
        let mut pair = Pair::new();
        golden::play(script, |commands| {
            commands.iter().map(|command| run(&mut pair, command).unwrap()).collect()
        })
    });
}

fn run(pair: &mut Pair, command: &str) -> Result<String, Fault> {
    match Vec::from_iter(command.split(' ')).as_slice() {
        ["live"] => return pass(pair, PassKind::Live),
        ["point"] => return pass(pair, PassKind::Point),
        ["tick"] => {
            pair.source.tick();
            pair.copy.tick();
        }
        ["restart"] => pair.restart()?,
        ["reboot", side] => {
            let disk = if *side == "copy" { &mut pair.copy } else { &mut pair.source };
            disk.crash(u64::MAX);
            pair.restart()?;
        }
        ["copy", words @ ..] => edit(&mut pair.copy, words)?,
        words => edit(&mut pair.source, words)?,
    }
    Ok(String::new())
}

fn edit(disk: &mut Disk, words: &[&str]) -> Result<(), Fault> {
    let number = |word: &str| word.parse::<u64>().expect("a number");
    let (name, change) = match *words {
        ["write", name, block, byte] => {
            let offset = number(block) * BLOCK_BYTES as u64;
            return disk.write(&path(name), offset, &[number(byte) as u8; BLOCK_BYTES]);
        }
        ["mkdir", name] => (name, Change::Create(Kind::Directory)),
        ["rm", name] => (name, Change::Remove),
        ["mv", from, name] => (name, Change::RenameFrom(path(from))),
        ["ln", first, name] => (name, Change::Create(Kind::HardLink(path(first)))),
        ["symlink", target, name] => {
            (name, Change::Create(Kind::Symlink(target.as_bytes().into())))
        }
        ["resize", name, size] => (name, Change::Resize(number(size))),
        ["chmod", name, mode] => {
            (name, Change::Describe(Metadata { mode: number(mode) as u32, ..Metadata::default() }))
        }
        _ => panic!("unknown command {words:?}"),
    };
    disk.change(&path(name), &change)
}

fn pass(pair: &mut Pair, kind: PassKind) -> Result<String, Fault> {
    let messages = pair.send(kind, |_| {})?;
    let mut output = String::new();
    for message in &messages {
        for record in Decoder(&unpack(message)?) {
            if let Record::Change(path, change) = record? {
                output += &format!("{path:?} {}\n", shown(&change));
            }
        }
    }
    let Passed { size, read, changed } = pair.deliver(&messages)?.expect("the pass is whole");
    assert!(pair.is_equal(), "{output}");
    Ok(format!("{output}= size {size}, read {read}, changed {changed}\n"))
}

fn shown(change: &Change<'_>) -> String {
    match change {
        Change::Create(Kind::Symlink(target)) => {
            format!("create Symlink({})", target.escape_ascii())
        }
        Change::Create(kind) => format!("create {kind:?}"),
        Change::RenameFrom(from) => format!("rename from {from:?}"),
        Change::Remove => "remove".to_owned(),
        Change::Resize(size) => format!("resize {size}"),
        Change::Write { offset, bytes } => format!("write {offset} +{}", bytes.len()),
        Change::Punch { offset, length } => format!("punch {offset} +{length}"),
        Change::Describe(_) => "describe".to_owned(),
    }
}
