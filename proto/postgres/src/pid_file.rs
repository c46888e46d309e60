//! Reads the file [`crate::files::PID`], in which a running server describes itself.

/// A line of the file, with its index. The server adds the later ones while it starts.
#[derive(Clone, Copy, Debug)]
pub enum Line {
    Pid = 0,
    /// The absolute path in the server's container.
    DataDirectory = 1,
    /// The seconds since the Unix epoch.
    StartTime = 2,
    Port = 3,
    /// The first of `unix_socket_directories`, or nothing.
    SocketDirectory = 4,
}

const STATUS_LINE: usize = 7;

pub fn line(text: &str, line: Line) -> Option<&str> {
    text.lines().nth(line as usize)
}

/// Returns true once the server accepts connections. Before that, its control file may
/// still describe the run before.
pub fn is_ready(text: &str) -> bool {
    status(text) == Some("ready")
}

pub fn is_stopping(text: &str) -> bool {
    status(text) == Some("stopping")
}

/// The server pads the line, so that it can replace it in place.
fn status(text: &str) -> Option<&str> {
    text.lines().nth(STATUS_LINE).map(str::trim)
}

/// Returns the name of the server's socket in its [`Line::SocketDirectory`].
pub fn socket_name(port: u16) -> String {
    format!(".s.PGSQL.{port}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_ready_only_once_its_last_line_says_so() {
        let starting = "1\n/data\n1700000000\n5432\n/run/postgresql\n*\n  5432001  0\n";
        assert_eq!(line(starting, Line::SocketDirectory), Some("/run/postgresql"));
        assert!(!is_ready(starting) && !is_ready(&format!("{starting}standby \n")));
        assert!(is_ready(&format!("{starting}ready   \n")));
        assert!(is_stopping(&format!("{starting}stopping\n")));
    }
}
