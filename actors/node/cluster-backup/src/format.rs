//! The inner layer of a backup: a tar.gz of plain files, in this order.
//!
//! ```text
//! meta.json        Meta
//! state.snap       the state, in the format of raft's snapshots
//! keys             the data keys; empty if the cluster has none
//! content/<id>     each secret, config, login, project file and stored image
//! images/<n>.tar   the images that were exported from engines
//! SHA256SUMS       of all the above
//! ```
//!
//! A reader never uses a name as a path.

use crate::invalid;
use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use jaco_model::entity::StoredImage;
use jaco_model::{ErrorCode, Fault};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::io::{self, BufReader, BufWriter, Read, Write};
use tar::{EntryType, Header};

/// The version of this layout.
pub(crate) const SCHEMA: u32 = 1;

pub(crate) const META: &str = "meta.json";
pub(crate) const STATE: &str = "state.snap";
pub(crate) const KEYS: &str = "keys";
pub(crate) const CONTENT: &str = "content/";
pub(crate) const SUMS: &str = "SHA256SUMS";

const BLOCK: usize = 512;
const BUFFER: usize = 128 << 10;

/// The most zeros after the last file. `tar` pads to 10 KiB.
const PADDING_MAX: u64 = 1 << 20;

/// The description of a backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Meta {
    pub(crate) schema_version: u32,
    pub(crate) cluster_id: String,
    pub(crate) epoch: u64,
    pub(crate) snapshot_index: u64,
    pub(crate) snapshot_term: u64,
    pub(crate) jaco_version: String,
    pub(crate) feature_level: u32,
    /// RFC 3339.
    pub(crate) taken_at: String,
    /// A hostname; empty without a leader.
    pub(crate) leader_at_snapshot: String,
    /// The size of all content and images.
    pub(crate) content_bytes: u64,
    /// The records of `images/<n>.tar`, without their content ids.
    pub(crate) images: Vec<StoredImage>,
    /// The parts that no reachable node had.
    pub(crate) missing: Vec<String>,
}

pub(crate) fn image_name(number: usize) -> String {
    format!("images/{number}.tar")
}

/// Writes the files of a backup.
pub(crate) struct Writer<'a> {
    output: BufWriter<GzEncoder<&'a mut dyn Write>>,
    sums: String,
    modified_secs: u64,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(output: &'a mut dyn Write, modified_secs: u64) -> Writer<'a> {
        let output = BufWriter::with_capacity(BUFFER, GzEncoder::new(output, Compression::fast()));
        Writer { output, sums: String::new(), modified_secs }
    }

    pub(crate) fn add(&mut self, name: &str, size: u64, content: impl Read) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_path(name)?;
        header.set_entry_type(EntryType::Regular);
        header.set_size(size);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.modified_secs);
        header.set_cksum();
        self.output.write_all(header.as_bytes())?;
        let mut content = Hashed { inner: content.take(size), hasher: Sha256::new() };
        if io::copy(&mut content, &mut self.output)? != size {
            return Err(io::Error::other(format!("{name} has changed its size")));
        }
        self.sums += &sum_line(name, content.hasher);
        self.output.write_all(&[0; BLOCK][..padding(size)])
    }

    pub(crate) fn add_bytes(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.add(name, bytes.len() as u64, bytes)
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        let sums = std::mem::take(&mut self.sums);
        self.add_bytes(SUMS, sums.as_bytes())?;
        self.output.write_all(&[0; 2 * BLOCK])?;
        self.output.into_inner()?.finish().map(drop)
    }
}

/// Reads the files of a backup in order.
pub(crate) struct Reader<'a> {
    input: Checked<MultiGzDecoder<BufReader<Box<dyn Read + 'a>>>>,
    sums: String,
}

/// The name and the size of the next file.
pub(crate) type Entry = (String, u64);

impl<'a> Reader<'a> {
    pub(crate) fn new(input: Box<dyn Read + 'a>) -> Result<Reader<'a>, Fault> {
        let decoder = MultiGzDecoder::new(BufReader::with_capacity(BUFFER, input));
        if decoder.header().is_none() {
            let message =
                "the file is no backup, or its beginning is damaged: expected tar.gz or age";
            return Err(invalid("foreign", message));
        }
        Ok(Reader { input: Checked { inner: decoder, error: None }, sums: String::new() })
    }

    pub(crate) fn next_entry(&mut self) -> Result<Entry, Fault> {
        let mut header = Header::new_gnu();
        self.input.read_exact(header.as_mut_bytes()).map_err(damaged)?;
        let name = String::from_utf8_lossy(&header.path_bytes()).into_owned();
        match header.entry_size() {
            Ok(size) if header.entry_type().is_file() => Ok((name, size)),
            _ if self.sums.is_empty() => Err(unexpected(&name, META)),
            _ if name.is_empty() => {
                Err(invalid("damaged", format!("the backup ends before {SUMS}")))
            }
            _ => Err(unexpected(&name, "a plain file")),
        }
    }

    /// Passes the file of the last entry to `consume`.
    pub(crate) fn read<T>(
        &mut self,
        (name, size): &Entry,
        consume: impl FnOnce(&mut dyn Read) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut file = Hashed { inner: self.input.by_ref().take(*size), hasher: Sha256::new() };
        let outcome = consume(&mut file);
        let mut is_cut = false;
        if outcome.is_ok() {
            // A failed read shows in `error` below.
            let _ = io::copy(&mut file, &mut io::sink());
            is_cut = file.inner.limit() > 0;
        }
        self.sums += &sum_line(name, file.hasher);
        if let Some(error) = self.input.error.take() {
            return Err(damaged(error));
        }
        if is_cut {
            return Err(damaged(io::ErrorKind::UnexpectedEof.into()));
        }
        let value = outcome?;
        self.input.read_exact(&mut [0; BLOCK][..padding(*size)]).map_err(damaged)?;
        Ok(value)
    }

    /// Returns the entry of the next file, which must have this name and at most `limit` bytes.
    pub(crate) fn require(&mut self, name: &str, limit: u64) -> Result<Entry, Fault> {
        match self.next_entry()? {
            (found, _) if found != name => Err(unexpected(&found, name)),
            (_, size) if size > limit => Err(too_large(name, limit)),
            entry => Ok(entry),
        }
    }

    pub(crate) fn read_whole(&mut self, name: &str, limit: u64) -> Result<Vec<u8>, Fault> {
        let entry = self.require(name, limit)?;
        self.read(&entry, read_all)
    }

    /// Compares the sums in the last entry, and reads to the end, where gzip and age have theirs.
    pub(crate) fn finish(mut self, entry: &Entry) -> Result<(), Fault> {
        let expected = self.sums.clone();
        if entry.1 != expected.len() as u64 {
            return Err(invalid(
                "altered",
                format!("{SUMS} lists other files than the backup has"),
            ));
        }
        let listed = self.read(entry, read_all)?;
        let mut lines = expected.lines().zip(listed.split(|byte| *byte == b'\n'));
        if let Some((line, _)) = lines.find(|(found, listed)| found.as_bytes() != *listed) {
            return Err(altered(line.split_once("  ").unwrap_or_default().1));
        }
        let rest = read_all(&mut self.input.take(PADDING_MAX + 1))?;
        if rest.len() as u64 > PADDING_MAX || rest.iter().any(|byte| *byte != 0) {
            return Err(invalid("altered", format!("the backup goes on after {SUMS}")));
        }
        Ok(())
    }
}

impl Meta {
    /// Parses `meta.json`. The versions come first, because a newer backup may have other fields.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Meta, Fault> {
        let foreign =
            |error| invalid("foreign", format!("{META} describes no backup of JACO: {error}"));
        let fields: serde_json::Value = serde_json::from_slice(bytes).map_err(foreign)?;
        let exceeds = |key: &str, known: u32| fields[key].as_u64() > Some(known.into());
        if exceeds("schema_version", SCHEMA) || exceeds("feature_level", jaco_model::level::NEWEST)
        {
            return Err(too_new(fields["jaco_version"].as_str().unwrap_or("a newer version")));
        }
        serde_json::from_value(fields).map_err(foreign)
    }
}

pub(crate) fn too_new(version: &str) -> Fault {
    let version = version.escape_debug();
    let message =
        format!("the backup was taken by {version}, whose format this version cannot read");
    let fault = Fault::new(ErrorCode::VersionSkew, message).with("need", &version);
    fault.with("hint", "restore it with that version or a later one")
}

pub(crate) fn unexpected(found: &str, expected: &str) -> Fault {
    let message =
        format!("the archive has \"{}\" where a backup has {expected}", found.escape_debug());
    invalid("foreign", message)
}

pub(crate) fn too_large(name: &str, limit: u64) -> Fault {
    invalid("too_large", format!("{name} inflates to more than the {limit} bytes that it may have"))
}

pub(crate) fn altered(name: &str) -> Fault {
    invalid("altered", format!("{name} was altered: its checksum does not match"))
}

pub(crate) fn read_all(file: &mut dyn Read) -> Result<Vec<u8>, Fault> {
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map_err(damaged)?;
    Ok(bytes)
}

fn damaged(error: io::Error) -> Fault {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => invalid("cut", "the backup is cut: it ends too early"),
        _ => invalid("damaged", format!("the backup is cut or altered: {error}")),
    }
}

fn padding(size: u64) -> usize {
    (size.wrapping_neg() % BLOCK as u64) as usize
}

/// Formats a line as `sha256sum` does.
fn sum_line(name: &str, hasher: Sha256) -> String {
    format!("{}  {name}\n", hex::encode(hasher.finalize()))
}

struct Hashed<R> {
    inner: R,
    hasher: Sha256,
}

impl<R: Read> Read for Hashed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let size = self.inner.read(buffer)?;
        self.hasher.update(&buffer[..size]);
        Ok(size)
    }
}

/// Remembers an error of the input, which a consumer would report as an error of its output.
struct Checked<R> {
    inner: R,
    error: Option<io::Error>,
}

impl<R: Read> Read for Checked<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read(buffer).inspect_err(|error| {
            self.error = Some(io::Error::new(error.kind(), error.to_string()));
        })
    }
}
