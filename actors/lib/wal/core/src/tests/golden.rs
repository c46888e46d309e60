//! Plays the scripts in `testdata`. A time is the number of writes that the server has committed.
//!
//! | command | effect |
//! |---|---|
//! | `write N`, `switch`, `checkpoint`, `recycle SKIPPED`, `remove SKIPPED`, `tablespace` | a step of the server |
//! | `restart server`, `restart container`, `level L`, `state recovery` | changes its run |
//! | `point`, or `begin`, `pause` and `end` | makes a point |
//! | `rounds` | sends the WAL |
//! | `wait SECONDS` | lets time pass |
//! | `status`, `promote` | shows the sender, or the result of promoting a clone |

use super::{Pair, server, write};
use crate::memory::Server;
use jaco_fixtures::golden;
use jaco_model::Fault;
use std::time::Duration;

struct Script {
    server: Server,
    paused: Server,
    pair: Pair,
}

#[test]
fn scripts() {
    golden::check_scripts("testdata", |text| {
        let mut script = Script { server: server(), paused: server(), pair: Pair::new() };
        golden::play(text, |commands| {
            commands.iter().map(|command| script.run(command).unwrap()).collect()
        })
    });
}

impl Script {
    fn run(&mut self, command: &str) -> Result<String, Fault> {
        let Script { server, paused, pair } = self;
        let number = |word: &str| word.parse::<u64>().expect("a number");
        match *Vec::from_iter(command.split(' ')).as_slice() {
            ["write", count] => write(server, number(count))?,
            ["switch"] => server.switch()?,
            ["checkpoint"] => server.checkpoint()?,
            ["recycle", skipped] => server.recycle(number(skipped) as usize)?,
            ["remove", skipped] => server.remove(number(skipped) as usize)?,
            ["tablespace"] => server.touch_tablespaces()?,
            ["restart", "server"] => server.restart()?,
            ["restart", "container"] => server.starts += 1,
            ["level", "minimal"] => server.level = "minimal",
            ["level", "replica"] => server.level = "replica",
            ["state", "recovery"] => server.state = "in crash recovery",
            ["point"] => pair.make_point(server)?,
            ["begin"] => pair.begin_point(server)?,
            ["pause"] => *paused = server.clone(),
            ["end"] => pair.end_point(paused, server)?,
            ["rounds"] => pair.catch_up(server)?,
            ["wait", seconds] => pair.now = pair.now.plus(Duration::from_secs(number(seconds))),
            ["status"] => return Ok(self.status()),
            ["promote"] => {
                let (time, writes) = pair.promote()?;
                assert!(server.writes.starts_with(&writes));
                let time = time.map_or("none".to_owned(), |time| time.0.to_string());
                return Ok(format!("{} writes, time of the WAL: {time}\n", writes.len()));
            }
            _ => panic!("unknown command {command:?}"),
        }
        Ok(String::new())
    }

    fn status(&mut self) -> String {
        let Pair { sender, now, .. } = &mut self.pair;
        let state = match sender.shipped() {
            Ok(_) => "followed".to_owned(),
            Err(obstacle) => obstacle.to_string(),
        };
        sender.examine(&self.server, self.server.layout(), *now);
        let due = if sender.is_point_due(*now) { "; a point is due" } else { "" };
        format!("{state}{due}\n")
    }
}
