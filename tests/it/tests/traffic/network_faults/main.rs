//! Broken, slow and odd networks, judged by what visitors get: `cargo xtask test --networks`.

mod addresses;
mod broken_paths;
mod dead_daemon;
mod failing_routes;
mod route_ports;
mod shapes;
mod visitors;
