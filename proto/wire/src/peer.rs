//! Frames of the peer protocol, exchanged over mutual TLS.
//!
//! A frame is a four-byte big-endian length followed by one protobuf message. The first frame in
//! each direction is a [`Hello`], whose protocol version applies to the whole connection. Call
//! payloads and raft messages are opaque here; sockets and access checks are in `jaco-peers`.

use prost::Message;

use crate::Error;
use crate::pb::peer as pb;

/// The version sent in [`Hello::protocol`].
pub const PEER_PROTOCOL: u32 = 1;

/// Size of the length prefix in bytes.
pub const FRAME_HEADER: usize = 4;

/// Maximum frame size in bytes, without the length prefix.
pub const FRAME_MAX: usize = 8 * 1024 * 1024;

/// Defines an enum with conversions to and from its wire numbers.
macro_rules! numbers {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $number:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($(#[$variant_doc])* $variant = $number),+
        }

        impl $name {
            /// The number on the wire.
            pub const fn number(self) -> u32 {
                self as u32
            }

            /// Returns `None` for an unknown number.
            pub const fn from_number(number: u32) -> Option<$name> {
                match number { $($number => Some($name::$variant),)+ _ => None }
            }
        }
    };
}

numbers! {
    /// The kind of traffic on a connection.
    Purpose {
        /// Raft messages from the client.
        Raft = 1,
        /// Calls from the client.
        Calls = 2,
        /// One snapshot and its acknowledgement.
        Snapshot = 3,
        /// One stream in both directions.
        Stream = 4,
    }
}

numbers! {
    /// Reason for rejecting a hello.
    Refusal {
        /// Another version of the peer protocol, or a release that is too old.
        Protocol = 1,
        /// Another cluster.
        Cluster = 2,
        /// Another lineage: one side missed a rescue, or each has had its own.
        Epoch = 3,
        /// The raft id does not belong to the certificate's node.
        RaftId = 4,
        /// The purpose is unknown, or the first frame is not a hello.
        Malformed = 5,
        /// Too many connections of this kind.
        TooMany = 6,
    }
}

numbers! {
    /// RPC methods between members. Never reuse a number.
    Method {
        /// Propose a command on the leader.
        Forward = 1,
        /// Get the leader's read index for a linearizable read.
        ReadIndex = 2,
        /// Liveness probe.
        Ping = 3,
        /// Request a new node certificate.
        RenewCertificate = 4,
        /// Request a new raft id for a node that lost its log.
        Rejoin = 5,
        /// Follow logs (a stream).
        Logs = 6,
        /// Resolve an image tag to a digest.
        ResolveImage = 7,
        /// Forward a join request to the leader.
        Join = 8,
        /// Pull an image.
        Pull = 9,
        /// Get the peer's own status.
        Status = 10,
        /// Notify a node that it was removed from the cluster.
        Removed = 11,
        /// Get the peer's view of its network and of a container.
        Look = 12,
        /// Fetch from the peer's content store, or have it store a copy.
        Content = 13,
        /// Check which of the given volumes and paths exist on the peer.
        Inventory = 14,
        /// Query the images in the peer's engine.
        Images = 15,
        /// Have the peer report the files that its containers have written to.
        ReportWrites = 16,
        /// Read chunks from the peer's content store (a stream).
        ReadChunks = 17,
        /// Describe the peer's log, for a rescue.
        DescribeLog = 18,
        /// Run a process in a container (a stream).
        Exec = 19,
        /// Copy files into or out of a container (a stream).
        Copy = 20,
        /// Connect to a port of a container (a stream).
        ForwardPort = 21,
        /// Measure the resource use of containers.
        Stats = 22,
        /// Connect to the streams of a run (a stream).
        Attach = 23,
        /// Get the digests of the peer's alert channels.
        Channels = 24,
        /// Write, read and delete a file in a backup target.
        ProbeTarget = 25,
        /// Use the files of a backup target that is a directory on the peer (a stream).
        ServeDirectory = 26,
        /// Read the peer's state, for a node that cannot apply the log (a stream).
        LendState = 27,
        /// Have the peer send packets to the caller's containers.
        ReachContainers = 28,
        /// List the sessions in the peer's containers.
        ListSessions = 29,
        /// Check that the peer listens on published ports and on those of the ingress.
        CheckListeners = 30,
        /// Get the samples that the peer keeps of its use.
        RecallUsage = 31,
        /// List and measure the parts of a data group, or the room for them.
        SurveyData = 32,
        /// Exchange the bytes of a refresh with an agent on the peer (a stream).
        SendData = 33,
        /// Get the progress of a move to the peer.
        MoveProgress = 34,
        /// Exchange the bytes that keep a standby current with an agent on the peer (a stream).
        FeedStandby = 35,
        /// Get the age of a standby on the peer.
        StandbyStatus = 36,
        /// Get the peer's subnets, and its settings for the entry.
        EntryHost = 37,
        /// Ask the peer's link who has an address.
        FindStranger = 38,
        /// Receive the WAL of a PostgreSQL on the peer, and confirm it (a stream).
        StreamWal = 39,
        /// Read the leader's last polls of the followed branches.
        FollowPolls = 43,
        /// Have the peer connect to the caller at another address.
        ConnectBack = 48,
        /// Read a retired or diverged copy, or run a command on a clone of it (a stream).
        OpenCopy = 49,
        /// List the logs that the peer keeps of removed containers (a stream).
        ListKeptLogs = 50,
        /// Read or count selected lines of a present or kept log (a stream).
        SearchLog = 51,
        /// Read the version of PostgreSQL's data on the peer, or ask its server what it has.
        SurveyPostgres = 52,
        /// Measure what takes the space of the peer's disks.
        MeasureDisk = 60,
        /// Read a repository of the peer's local backups (a stream).
        ServeLocalBackups = 61,
        /// Have the peer's proxy hold requests before a planned stop, and count the running ones.
        Quiesce = 62,
    }
}

/// The first frame in each direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// [`PEER_PROTOCOL`] of the sender.
    pub protocol: u32,
    /// The cluster of the sender.
    pub cluster_id: String,
    /// Raised by each rescue and restore.
    pub epoch: u64,
    /// The random id of the lineage; 0 in the first epoch.
    pub lineage: u64,
    /// The raft id of the sender.
    pub raft_id: u64,
    /// A raw [`Purpose`], so that an unknown value is rejected instead of failing to decode.
    pub purpose: u32,
    /// The newest feature level that the sender supports; 0 up to release 0.9.0.
    pub level: u32,
}

/// The result of a call or stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The response payload, or the normal end of a stream.
    Done(Vec<u8>),
    /// Rejected for the given reason.
    Refused(String),
    /// The member has too many calls in progress.
    TooMany,
    /// The member does not know the method.
    UnknownMethod,
}

/// A request of a call or a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Chosen by the caller; unique among the open requests of a connection.
    pub id: u64,
    /// A raw [`Method`], so that an unknown value gets a response instead of failing to decode.
    pub method: u32,
    /// Method-specific encoding.
    pub payload: Vec<u8>,
    /// The caller's timeout; 0 for a stream.
    pub timeout_ms: u64,
}

/// A frame of the peer protocol. Each `id` refers to a [`Request::id`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// First, in both directions.
    Hello(Hello),
    /// Sent instead of the server's hello.
    Refused {
        /// The [`Refusal`] as a number.
        reason: u32,
        /// The server's epoch.
        epoch: u64,
        /// The server's protocol version.
        protocol: u32,
    },
    /// Encoded raft messages.
    Raft(Vec<Vec<u8>>),
    /// An encoded raft message whose snapshot data follows.
    SnapshotBegin {
        /// The message, without the data.
        message: Vec<u8>,
        /// Total size of the chunks that follow.
        size: u64,
    },
    /// A part of a snapshot.
    SnapshotChunk {
        offset: u64,
        data: Vec<u8>,
    },
    /// The reply to a snapshot.
    SnapshotEnd {
        installed: bool,
    },
    Call(Request),
    /// A request for a stream.
    OpenStream(Request),
    /// The response to a call, or the end of a stream.
    Answer {
        id: u64,
        outcome: Outcome,
    },
    /// One item of a stream.
    Item {
        id: u64,
        payload: Vec<u8>,
    },
    /// Cancels a call.
    Cancel {
        id: u64,
    },
}

/// Encodes a frame with its length prefix.
///
/// # Errors
/// [`Error::FrameSize`] if it is larger than [`FRAME_MAX`].
pub fn encode_frame(frame: Frame) -> Result<Vec<u8>, Error> {
    let message = pb::PeerFrame { body: Some(to_pb(frame)) };
    let len = message.encoded_len();
    let header = match u32::try_from(len) {
        Ok(header) if len <= FRAME_MAX => header,
        _ => return Err(Error::FrameSize { found: len }),
    };
    let mut bytes = Vec::with_capacity(FRAME_HEADER + len);
    bytes.extend_from_slice(&header.to_be_bytes());
    message.encode_raw(&mut bytes);
    Ok(bytes)
}

/// Parses a length prefix.
///
/// # Errors
/// [`Error::FrameSize`] for a length of zero or above [`FRAME_MAX`].
pub fn frame_length(header: [u8; FRAME_HEADER]) -> Result<usize, Error> {
    let len = usize::try_from(u32::from_be_bytes(header)).unwrap_or(usize::MAX);
    if len == 0 || len > FRAME_MAX { Err(Error::FrameSize { found: len }) } else { Ok(len) }
}

/// Decodes a frame without its length prefix.
///
/// # Errors
/// If the frame is malformed or of an unknown type.
pub fn decode_frame(bytes: &[u8]) -> Result<Frame, Error> {
    let message = pb::PeerFrame::decode(bytes)
        .map_err(|source| Error::Envelope { what: "peer frame", source })?;
    from_pb(message.body.ok_or(Error::Frame { reason: "no known body" })?)
}

fn to_pb(frame: Frame) -> pb::peer_frame::Body {
    use pb::peer_frame::Body;
    match frame {
        Frame::Hello(Hello { protocol, cluster_id, epoch, lineage, raft_id, purpose, level }) => {
            Body::Hello(pb::Hello { protocol, cluster_id, epoch, lineage, raft_id, purpose, level })
        }
        Frame::Refused { reason, epoch, protocol } => {
            Body::Refused(pb::Refused { reason, epoch, protocol })
        }
        Frame::Raft(messages) => Body::Raft(pb::RaftMessages { messages }),
        Frame::SnapshotBegin { message, size } => {
            Body::SnapshotBegin(pb::SnapshotBegin { message, size })
        }
        Frame::SnapshotChunk { offset, data } => {
            Body::SnapshotChunk(pb::SnapshotChunk { offset, data })
        }
        Frame::SnapshotEnd { installed } => Body::SnapshotEnd(pb::SnapshotEnd { installed }),
        Frame::Call(request) => Body::Call(request_to_pb(request)),
        Frame::OpenStream(request) => Body::OpenStream(request_to_pb(request)),
        Frame::Answer { id, outcome } => Body::Answer(response_to_pb(id, outcome)),
        Frame::Item { id, payload } => Body::Item(pb::StreamItem { id, payload }),
        Frame::Cancel { id } => Body::Cancel(pb::Cancel { id }),
    }
}

fn from_pb(body: pb::peer_frame::Body) -> Result<Frame, Error> {
    use pb::peer_frame::Body;
    Ok(match body {
        Body::Hello(hello) => {
            let pb::Hello { protocol, cluster_id, epoch, lineage, raft_id, purpose, level } = hello;
            Frame::Hello(Hello { protocol, cluster_id, epoch, lineage, raft_id, purpose, level })
        }
        Body::Refused(pb::Refused { reason, epoch, protocol }) => {
            Frame::Refused { reason, epoch, protocol }
        }
        Body::Raft(raft) => Frame::Raft(raft.messages),
        Body::SnapshotBegin(begin) => {
            Frame::SnapshotBegin { message: begin.message, size: begin.size }
        }
        Body::SnapshotChunk(chunk) => {
            Frame::SnapshotChunk { offset: chunk.offset, data: chunk.data }
        }
        Body::SnapshotEnd(end) => Frame::SnapshotEnd { installed: end.installed },
        Body::Call(request) => Frame::Call(request_from_pb(request)),
        Body::OpenStream(request) => Frame::OpenStream(request_from_pb(request)),
        Body::Answer(answer) => response_from_pb(answer)?,
        Body::Item(item) => Frame::Item { id: item.id, payload: item.payload },
        Body::Cancel(cancel) => Frame::Cancel { id: cancel.id },
    })
}

fn request_to_pb(request: Request) -> pb::CallRequest {
    let Request { id, method, payload, timeout_ms } = request;
    pb::CallRequest { id, method, payload, timeout_ms }
}

fn request_from_pb(request: pb::CallRequest) -> Request {
    let pb::CallRequest { id, method, payload, timeout_ms } = request;
    Request { id, method, payload, timeout_ms }
}

fn response_to_pb(id: u64, outcome: Outcome) -> pb::CallAnswer {
    let (outcome, payload, reason) = match outcome {
        Outcome::Done(payload) => (1, payload, String::new()),
        Outcome::Refused(reason) => (2, Vec::new(), reason),
        Outcome::TooMany => (3, Vec::new(), String::new()),
        Outcome::UnknownMethod => (4, Vec::new(), String::new()),
    };
    pb::CallAnswer { id, outcome, payload, reason }
}

fn response_from_pb(answer: pb::CallAnswer) -> Result<Frame, Error> {
    let outcome = match answer.outcome {
        1 => Outcome::Done(answer.payload),
        2 => Outcome::Refused(answer.reason),
        3 => Outcome::TooMany,
        4 => Outcome::UnknownMethod,
        _ => return Err(Error::Frame { reason: "an unknown outcome" }),
    };
    Ok(Frame::Answer { id: answer.id, outcome })
}
