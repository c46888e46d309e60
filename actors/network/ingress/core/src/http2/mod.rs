//! Inspection of downstream HTTP/2 frames, alongside the parser.

pub(crate) mod flood;
mod frames;
mod hpack;
pub(crate) mod parser_rejections;
pub(crate) mod path_escaper;
