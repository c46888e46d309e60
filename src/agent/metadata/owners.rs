//! Shifts the ids of users and groups between engines with different ranges of `userns-remap`, so
//! that the containers see the owners that they saw before.

use jaco_wire::agent::IdShifts;

pub(crate) const ACLS: [&str; 2] = ["system.posix_acl_access", "system.posix_acl_default"];

/// An ACL is a version and entries, each of a tag, permissions and an id.
const ACL_HEAD: usize = 4;
const ACL_USER: [u8; 2] = [0x02, 0];
const ACL_GROUP: [u8; 2] = [0x08, 0];

/// Capabilities that were set in a user namespace end with the id of its root, at this offset.
const CAPABILITY_ROOT: usize = 20;

pub(crate) fn shifted_user(uid: u32, IdShifts { from, to }: IdShifts) -> u32 {
    moved(uid, from.uid, to.uid)
}

pub(crate) fn shifted_group(gid: u32, IdShifts { from, to }: IdShifts) -> u32 {
    moved(gid, from.gid, to.gid)
}

/// Shifts the ids in an ACL or in capabilities. Other attributes stay as they are.
pub(crate) fn shift_attribute(name: &str, value: &mut [u8], shifts: IdShifts) {
    let user = |uid| shifted_user(uid, shifts);
    let group = |gid| shifted_group(gid, shifts);
    if ACLS.contains(&name) {
        for entry in value.get_mut(ACL_HEAD..).unwrap_or_default().as_chunks_mut::<8>().0 {
            match [entry[0], entry[1]] {
                ACL_USER => rewrite(&mut entry[4..], user),
                ACL_GROUP => rewrite(&mut entry[4..], group),
                _ => {}
            }
        }
    } else if name == "security.capability" {
        rewrite(value.get_mut(CAPABILITY_ROOT..).unwrap_or_default(), user);
    }
}

/// An id below the old range is one of the host, and stays.
fn moved(id: u32, from: u32, to: u32) -> u32 {
    id.checked_sub(from).and_then(|inside| inside.checked_add(to)).unwrap_or(id)
}

fn rewrite(bytes: &mut [u8], shift: impl Fn(u32) -> u32) {
    if let Some(id) = bytes.first_chunk_mut() {
        *id = shift(u32::from_le_bytes(*id)).to_le_bytes();
    }
}
