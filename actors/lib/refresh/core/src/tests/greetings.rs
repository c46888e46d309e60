//! The histories of a source whose WAL is streamed, and so has none.

use super::{PARTS, path};
use crate::History;
use crate::memory::{Disk, Standby};
use jaco_model::{Fault, WallMs};

#[test]
fn an_image_from_before_the_last_greeting_overwrites_no_standby() -> Result<(), Fault> {
    let mut source = Disk::new(1, &PARTS);
    let mut copy = Disk::new(2, &PARTS);
    source.write(&path("rows"), 0, b"old")?;
    let mut standby = Standby::connect(&mut source, &mut copy, 1)?;
    standby.hold(&mut source, &mut copy, WallMs(1))?;
    let mut image = source.clone();

    standby.source_side.greet_again(&mut source, &standby.pipe)?;
    standby.exchange(&mut copy)?;
    Standby::connect(&mut source, &mut copy, 2)?;
    assert_eq!(Standby::connect(&mut image, &mut copy, 3).err(), Some(History::older_data()));
    Ok(())
}
