//! [`Exchange`]: the client's side of gitprotocol-v2(5), and of version 0 in gitprotocol-pack(5).
//!
//! The client has no objects, so nothing is negotiated. It keeps one packet at a time, however
//! many refs the server lists.
//!
//! | phase | ends with | request | next phase |
//! |---|---|---|---|
//! | `Greeting` | `# service=…`, which only HTTP has | | `Service` |
//! | | `version 2` | | `Capabilities` |
//! | | the first ref of version 0 | | `Refs` |
//! | `Service` | a flush | | `Greeting` |
//! | `Capabilities` | a flush | the refs | `Refs` |
//! | `Refs` | a flush | the pack, if that is the goal | `Preamble`, or the end |
//! | `Preamble` | `packfile`, or `NAK` in version 0 | | `Pack` |
//! | `Pack` | a flush | | the end |

use crate::capabilities::{Capabilities, refs_request};
use crate::{Limits, Reason, check_branch, printable};
use gix_packetline::decode::{self, Stream};
use gix_packetline::{BandRef, PacketLineRef};
use jaco_model::Fault;

const BRANCHES: &str = "refs/heads/";

/// One conversation with `git-upload-pack` about one branch.
#[derive(Debug)]
pub struct Exchange {
    branch: String,
    goal: Goal,
    phase: Phase,
    capabilities: Capabilities,
    head: Option<String>,
    pack_bytes: u64,
    /// The beginning of a packet.
    unread: Vec<u8>,
}

/// The purpose of an exchange.
#[derive(Clone, Copy, Debug)]
pub enum Goal {
    /// The id of the branch's newest commit.
    Head,
    /// That id, and the commit with its files.
    Pack(Limits),
}

/// An action that the caller performs.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Send a request, and pass on its response from now on.
    Send(Vec<u8>),
    /// Append to the pack.
    Store(Vec<u8>),
    Finish {
        commit: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Greeting,
    Service,
    Capabilities,
    Refs,
    Preamble,
    Pack,
}

impl Exchange {
    pub fn new(branch: &str, goal: Goal) -> Result<Exchange, Fault> {
        check_branch(branch)?;
        Ok(Exchange {
            branch: branch.strip_prefix(BRANCHES).unwrap_or(branch).to_owned(),
            goal,
            phase: Phase::Greeting,
            capabilities: Capabilities::default(),
            head: None,
            pack_bytes: 0,
            unread: Vec::new(),
        })
    }

    pub fn is_version_2(&self) -> bool {
        self.capabilities.is_version_2
    }

    /// Returns true between the request for the pack and its first byte.
    pub fn is_server_packing(&self) -> bool {
        matches!(self.phase, Phase::Preamble | Phase::Pack) && self.pack_bytes == 0
    }

    /// Takes the next bytes from the server. An error or [`Step::Finish`] ends the exchange.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<Vec<Step>, Fault> {
        let mut buffer = std::mem::take(&mut self.unread);
        buffer.extend_from_slice(bytes);
        let mut steps = Vec::new();
        let mut offset = 0;
        while let Stream::Complete { line, bytes_consumed } =
            decode::streaming(&buffer[offset..]).map_err(|_| not_git())?
        {
            offset += bytes_consumed;
            steps.extend(self.read_packet(line)?);
            if matches!(steps.last(), Some(Step::Send(_) | Step::Finish { .. })) {
                return Ok(steps);
            }
        }
        buffer.drain(..offset);
        self.unread = buffer;
        Ok(steps)
    }

    fn read_packet(&mut self, packet: PacketLineRef<'_>) -> Result<Option<Step>, Fault> {
        if let Some(error) = packet.check_error() {
            return Err(reported(error.0));
        }
        match packet {
            PacketLineRef::Data(_) if self.phase == Phase::Pack => self.read_band(packet),
            PacketLineRef::Data(text) => {
                self.read_line(String::from_utf8_lossy(text).trim_end_matches('\n'))?;
                Ok(None)
            }
            PacketLineRef::Flush => self.end_section(),
            PacketLineRef::Delimiter | PacketLineRef::ResponseEnd => Ok(None),
        }
    }

    fn read_line(&mut self, line: &str) -> Result<(), Fault> {
        match (self.phase, line) {
            (Phase::Greeting, "# service=git-upload-pack") => self.phase = Phase::Service,
            (Phase::Greeting, "version 1") => {}
            (Phase::Greeting, "version 2") => {
                self.capabilities.is_version_2 = true;
                self.phase = Phase::Capabilities;
            }
            (Phase::Greeting, _) => {
                let (first_ref, capabilities) = line.split_once('\0').ok_or_else(not_git)?;
                self.capabilities.read(capabilities)?;
                self.read_ref(first_ref)?;
                self.phase = Phase::Refs;
            }
            (Phase::Capabilities, _) => self.capabilities.read(line)?,
            (Phase::Refs, _) => self.read_ref(line)?,
            (Phase::Preamble, "packfile" | "NAK") => self.phase = Phase::Pack,
            (Phase::Service | Phase::Preamble | Phase::Pack, _) => {}
        }
        Ok(())
    }

    fn read_ref(&mut self, line: &str) -> Result<(), Fault> {
        let mut words = line.split(' ');
        let id = words.next().unwrap_or_default();
        if words.next().and_then(|name| name.strip_prefix(BRANCHES)) != Some(&self.branch) {
            return Ok(());
        }
        if id.len() != 40 || !id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(not_git());
        }
        self.head = Some(id.to_ascii_lowercase());
        Ok(())
    }

    fn read_band(&mut self, packet: PacketLineRef<'_>) -> Result<Option<Step>, Fault> {
        match packet.decode_band().map_err(|_| not_git())? {
            BandRef::Data([]) | BandRef::Progress(_) => Ok(None),
            BandRef::Data(bytes) => {
                self.pack_bytes += bytes.len() as u64;
                if let Goal::Pack(limits) = self.goal {
                    limits.check_fetched(self.pack_bytes)?;
                }
                Ok(Some(Step::Store(bytes.to_vec())))
            }
            BandRef::Error(text) => Err(reported(text)),
        }
    }

    fn end_section(&mut self) -> Result<Option<Step>, Fault> {
        match self.phase {
            Phase::Service => {
                self.phase = Phase::Greeting;
                Ok(None)
            }
            Phase::Capabilities => {
                self.phase = Phase::Refs;
                Ok(Some(Step::Send(refs_request(&format!("{BRANCHES}{}", self.branch)))))
            }
            // An empty repository may have no first ref.
            Phase::Greeting | Phase::Refs => self.end_refs().map(Some),
            Phase::Preamble => Ok(None),
            Phase::Pack => Ok(Some(Step::Finish { commit: self.commit()? })),
        }
    }

    fn end_refs(&mut self) -> Result<Step, Fault> {
        let commit = self.commit()?;
        self.capabilities.check()?;
        if matches!(self.goal, Goal::Head) {
            return Ok(Step::Finish { commit });
        }
        self.phase = Phase::Preamble;
        Ok(Step::Send(self.capabilities.fetch_request(&commit)))
    }

    fn commit(&self) -> Result<String, Fault> {
        let no_branch = || Reason::Branch.because(format!("it has no branch {}", self.branch));
        self.head.clone().ok_or_else(no_branch)
    }
}

fn not_git() -> Fault {
    Reason::Protocol.because("the server's answer is not in git's protocol")
}

fn reported(text: &[u8]) -> Fault {
    Reason::Protocol.because(format!("the server reports: {}", printable(text)))
}

#[cfg(test)]
mod tests;
