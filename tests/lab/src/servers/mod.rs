//! Real servers and mocks for JACO to talk to.

pub(crate) mod git;
pub(crate) mod http_relay;
pub(crate) mod mock_dns;
pub(crate) mod pebble;
pub(crate) mod s3_server;
pub(crate) mod server;
pub(crate) mod sftp_server;
