//! Labs that run the pages of the guide as they are written.

mod guide;
mod switching;
