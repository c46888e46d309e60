//! [`Limits`]: the largest commit that is fetched and unpacked.

use jaco_model::{ErrorCode, Fault};

/// The limits of one commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub fetched_bytes: u64,
    pub unpacked_bytes: u64,
    /// Links and directories count too.
    pub files: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { fetched_bytes: 256 << 20, unpacked_bytes: 512 << 20, files: 100_000 }
    }
}

impl Limits {
    pub fn check_fetched(&self, bytes: u64) -> Result<(), Fault> {
        if bytes > self.fetched_bytes {
            return Err(too_large(self.fetched_bytes >> 20, "MiB to fetch"));
        }
        Ok(())
    }

    pub fn check_unpacked(&self, bytes: u64) -> Result<(), Fault> {
        if bytes > self.unpacked_bytes {
            return Err(too_large(self.unpacked_bytes >> 20, "MiB when it is unpacked"));
        }
        Ok(())
    }

    pub fn check_files(&self, files: u64) -> Result<(), Fault> {
        if files > self.files {
            return Err(too_large(self.files, "files and directories"));
        }
        Ok(())
    }
}

fn too_large(limit: u64, unit: &str) -> Fault {
    Fault::new(ErrorCode::LimitExceeded, format!("the commit has more than {limit} {unit}"))
        .with("hint", "follow a branch or a repository that has only the files to deploy")
}
