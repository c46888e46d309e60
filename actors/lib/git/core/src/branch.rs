//! Checks the name of a branch by the rules of git-check-ref-format(1).

use jaco_model::{ErrorCode, Fault};

/// Far more than file systems allow, and far less than a packet of the protocol.
const NAME_BYTES_MAX: usize = 1024;

/// Refuses a name that no branch can have.
pub fn check_branch(name: &str) -> Result<(), Fault> {
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name != "HEAD"
        && !name.starts_with('-')
        && !name.ends_with('.')
        && name.split('/').all(is_component);
    if is_valid {
        return Ok(());
    }
    Err(Fault::new(ErrorCode::Usage, format!("{name:?} is no valid name of a branch"))
        .with("hint", "give a name as `git branch` lists it, such as `main`"))
}

fn is_component(text: &str) -> bool {
    !text.is_empty()
        && !text.starts_with('.')
        && !text.ends_with(".lock")
        && !text.contains("..")
        && !text.contains("@{")
        && !text.contains(|letter: char| letter.is_control() || " ~^:?*[\\".contains(letter))
}
