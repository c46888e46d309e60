//! The bytes of one block of a ring. A block can be read without any other.
//!
//! ```text
//! block   sequence number (8 bytes), checksum (4), frames
//! frame   length (4), checksum (4), record
//! record  end, number of names that stay valid, new names, interval, flags, host, services, routes,
//!         and the held requests of each route if any has some
//! ```
//!
//! Each checksum continues the one before it, and the first begins with the cluster's id. So a
//! reader stops at a torn frame, at the frames of an earlier lap, and at those of another cluster.
//! A record refers to a name by its position in the block. Its numbers are LEB128.

use crate::record::{Name, Record, Subject};
use crate::sample::{HostSample, RouteSample, ServiceSample};
use crate::{RouteKey, ServiceKey, Space};
use crc32c::crc32c_append;
use jaco_model::WallMs;
use std::collections::BTreeMap;

pub(crate) const BLOCK_BYTES: usize = 128 << 10;

/// Damage costs the rest of a block, so a block of small records is closed early.
const FRAMES_MAX: usize = 288;

const HEADER_BYTES: usize = 12;
const FRAME_HEADER_BYTES: usize = 8;

/// The valid part of a block, which records can be appended to.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) sequence: u64,
    pub(crate) bytes: Vec<u8>,
    checksum: u32,
    frames: usize,
    /// The positions of the names that this process has written.
    names: BTreeMap<Subject, usize>,
}

impl Block {
    pub(crate) fn new(seed: u32, sequence: u64) -> Block {
        let mut bytes = sequence.to_le_bytes().to_vec();
        let checksum = crc32c_append(seed, &bytes);
        bytes.extend(checksum.to_le_bytes());
        Block { sequence, bytes, checksum, frames: 0, names: BTreeMap::new() }
    }

    /// Keeps the bytes up to the first frame that is not valid.
    pub(crate) fn parse(seed: u32, stored: &[u8]) -> Option<Block> {
        let mut block = Block::new(seed, u64::from_le_bytes(*stored.first_chunk()?));
        let mut rest = stored.strip_prefix(block.bytes.as_slice())?;
        while let Some((checksum, payload, later)) = split_frame(rest)
            && checksum == frame_checksum(block.checksum, payload)
        {
            block.push_frame(payload);
            rest = later;
        }
        Some(block)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.frames == 0
    }

    /// Returns false if the block has no room for the record.
    pub(crate) fn append(&mut self, record: &Record) -> bool {
        let mut new_names = Vec::new();
        let numbered = record.with_keys(|subject| {
            self.names.get(subject).copied().unwrap_or_else(|| {
                new_names.push(subject.clone());
                self.names.len() + new_names.len() - 1
            })
        });
        let mut payload = Encoder::default();
        payload.number(record.end_ms);
        payload.number(self.names.len() as u64);
        payload.list(&new_names, Encoder::subject);
        payload.samples(&numbered);
        let size = self.bytes.len() + FRAME_HEADER_BYTES + payload.0.len();
        if size > BLOCK_BYTES || self.frames >= FRAMES_MAX {
            return false;
        }
        self.push_frame(&payload.0);
        let first = self.names.len();
        self.names.extend(new_names.into_iter().zip(first..));
        true
    }

    /// Returns the end of each record.
    pub(crate) fn ends_ms(&self) -> impl Iterator<Item = u64> {
        self.payloads().filter_map(|payload| Decoder(payload).number())
    }

    /// Decodes the records, whose keys are positions in `subjects`. It stops at one that is malformed.
    pub(crate) fn read(
        &self,
        subjects: &mut Subjects,
        visit: &mut impl FnMut(&Record<usize>, &Subjects),
    ) {
        let mut keys = Vec::new();
        for payload in self.payloads() {
            let Some(record) = Decoder(payload).record(&mut keys, subjects) else { return };
            visit(&record, subjects);
        }
    }

    fn payloads(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.bytes[HEADER_BYTES..];
        std::iter::from_fn(move || {
            let (_, payload, later) = split_frame(rest)?;
            rest = later;
            Some(payload)
        })
    }

    fn push_frame(&mut self, payload: &[u8]) {
        self.checksum = frame_checksum(self.checksum, payload);
        self.bytes.extend((payload.len() as u32).to_le_bytes());
        self.bytes.extend(self.checksum.to_le_bytes());
        self.bytes.extend_from_slice(payload);
        self.frames += 1;
    }
}

/// Returns the checksum and the payload of the first frame, and the bytes after it.
fn split_frame(bytes: &[u8]) -> Option<(u32, &[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let (payload, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    Some((u32::from_le_bytes(*checksum), payload, rest))
}

fn frame_checksum(earlier: u32, payload: &[u8]) -> u32 {
    crc32c_append(crc32c_append(earlier, &(payload.len() as u32).to_le_bytes()), payload)
}

/// The subjects that a reader has met in any block, each once.
#[derive(Debug, Default)]
pub(crate) struct Subjects {
    pub(crate) list: Vec<Subject>,
    positions: BTreeMap<Subject, usize>,
}

impl Subjects {
    pub(crate) fn position(&mut self, subject: Subject) -> usize {
        *self.positions.entry(subject).or_insert_with_key(|subject| {
            self.list.push(subject.clone());
            self.list.len() - 1
        })
    }
}

#[derive(Default)]
struct Encoder(Vec<u8>);

impl Encoder {
    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
    }

    fn optional(&mut self, number: Option<impl Into<u64>>) {
        self.number(number.map_or(0, |number| number.into().saturating_add(1)));
    }

    fn text(&mut self, text: &str) {
        self.number(text.len() as u64);
        self.0.extend_from_slice(text.as_bytes());
    }

    fn list<Item>(&mut self, items: &[Item], encode: impl Fn(&mut Encoder, &Item)) {
        self.number(items.len() as u64);
        for item in items {
            encode(self, item);
        }
    }

    fn subject(&mut self, subject: &Subject) {
        self.number(subject.applied_at.0);
        self.text(subject.name.deployment().as_str());
        match &subject.name {
            Name::Service(key) => {
                self.number(0);
                self.text(key.service.as_str());
            }
            Name::Route(key) => {
                self.number(1);
                self.text(&key.domain);
                self.text(&key.path);
            }
        }
    }

    fn samples(&mut self, record: &Record<usize>) {
        self.number(record.interval_ms.into());
        self.number(u64::from(record.lacks_services) | (u64::from(record.lacks_routes) << 1));
        self.optional(record.host.cpu_permille);
        for space in [record.host.memory, record.host.disk] {
            self.optional(space.map(|space| space.used));
            self.optional(space.map(|space| space.total));
        }
        self.list(&record.services, |out, (key, sample)| {
            out.number(*key as u64);
            out.optional(sample.cpu);
            out.optional(sample.memory_kib);
        });
        self.list(&record.routes, |out, (key, sample)| {
            out.number(*key as u64);
            let errors = [sample.client_errors, sample.server_errors];
            let peaks = sample.peaks.unwrap_or_default();
            for count in errors.into_iter().chain(sample.durations).chain(peaks) {
                out.number(count.into());
            }
        });
        if record.routes.iter().any(|(_, sample)| sample.held > 0) {
            for (_, sample) in &record.routes {
                self.number(sample.held.into());
                self.number(sample.held_peak.into());
            }
        }
    }
}

/// Each method returns `None` for bytes that an [`Encoder`] has not written.
struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    fn number<Number: TryFrom<u64>>(&mut self) -> Option<Number> {
        let (mut number, mut shift) = (0_u64, 0);
        loop {
            let (byte, rest) = self.0.split_first()?;
            self.0 = rest;
            number |= u64::from(byte & 0x7f).checked_shl(shift)?;
            if *byte < 0x80 {
                return number.try_into().ok();
            }
            shift += 7;
        }
    }

    fn numbers<const COUNT: usize>(&mut self) -> Option<[u32; COUNT]> {
        let mut numbers = [0; COUNT];
        for number in &mut numbers {
            *number = self.number()?;
        }
        Some(numbers)
    }

    fn optional<Number: TryFrom<u64>>(&mut self) -> Option<Option<Number>> {
        self.number::<u64>()?.checked_sub(1).map(Number::try_from).transpose().ok()
    }

    fn text(&mut self) -> Option<&'a str> {
        let length = self.number()?;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        str::from_utf8(text).ok()
    }

    fn list<Item>(&mut self, decode: impl Fn(&mut Self) -> Option<Item>) -> Option<Vec<Item>> {
        let count: usize = self.number()?;
        let mut items = Vec::with_capacity(count.min(self.0.len()));
        for _ in 0..count {
            items.push(decode(self)?);
        }
        Some(items)
    }

    fn subject(&mut self) -> Option<Subject> {
        let applied_at = WallMs(self.number()?);
        let deployment = self.text()?.into();
        let name = match self.number::<u8>()? {
            0 => Name::Service(ServiceKey { deployment, service: self.text()?.into() }),
            1 => {
                let (domain, path) = (self.text()?.to_owned(), self.text()?.to_owned());
                Name::Route(RouteKey { domain, path, deployment })
            }
            _ => return None,
        };
        Some(Subject { name, applied_at })
    }

    fn space(&mut self) -> Option<Option<Space>> {
        let (used, total) = (self.optional()?, self.optional()?);
        Some(used.zip(total).map(|(used, total)| Space { used, total }))
    }

    /// `keys` has the position in `subjects` of each name of the block so far.
    fn record(&mut self, keys: &mut Vec<usize>, subjects: &mut Subjects) -> Option<Record<usize>> {
        let end_ms = self.number()?;
        keys.truncate(self.number()?);
        keys.extend(self.list(Self::subject)?.into_iter().map(|new| subjects.position(new)));
        let key = |input: &mut Self| keys.get(input.number::<usize>()?).copied();
        let interval_ms = self.number()?;
        let flags: u8 = self.number()?;
        let host = HostSample {
            cpu_permille: self.optional()?,
            memory: self.space()?,
            disk: self.space()?,
        };
        let services = self.list(|input| {
            let key = key(input)?;
            Some((key, ServiceSample { cpu: input.optional()?, memory_kib: input.optional()? }))
        })?;
        let mut routes = self.list(|input| {
            let key = key(input)?;
            let [client_errors, server_errors] = input.numbers::<2>()?;
            let (durations, peaks) = (input.numbers()?, Some(input.numbers()?));
            Some((
                key,
                RouteSample {
                    client_errors,
                    server_errors,
                    durations,
                    peaks,
                    held: 0,
                    held_peak: 0,
                },
            ))
        })?;
        if !self.0.is_empty() {
            for (_, sample) in &mut routes {
                [sample.held, sample.held_peak] = self.numbers::<2>()?;
            }
        }
        let (lacks_services, lacks_routes) = (flags & 1 != 0, flags & 2 != 0);
        Some(Record { end_ms, interval_ms, host, services, routes, lacks_services, lacks_routes })
    }
}
