//! The room that the parts of a group need on a node, whose file systems they may share.

use jaco_model::{ByteSize, ErrorCode, Fault};

/// One part, and the file system that would get it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Need {
    /// A directory on that file system.
    pub path: String,
    pub size: u64,
    /// Equal for the directories of one file system.
    pub device: u64,
    /// Bytes that can be added before the file system is 90 % full.
    pub room: u64,
}

/// Returns the bytes that the fullest of the file systems would have left.
///
/// # Errors
/// Fails with `no_space` if one of them cannot take all its parts.
pub fn room_after(needs: &[Need]) -> Result<u64, Fault> {
    let mut least = u64::MAX;
    for need in needs {
        let sharing = needs.iter().filter(|other| other.device == need.device);
        let size = sharing.map(|other| other.size).fold(0, u64::saturating_add);
        let left = need.room.checked_sub(size).ok_or_else(|| too_little_room(need, size))?;
        least = least.min(left);
    }
    Ok(least)
}

fn too_little_room(need: &Need, size: u64) -> Fault {
    let message = format!(
        "the data needs {} in {}, which has room for {} before its file system is 90 % full",
        ByteSize(size),
        need.path,
        ByteSize(need.room)
    );
    Fault::new(ErrorCode::NoSpace, message).with("hint", "free some space, or choose another node")
}
