//! Recognises a host that is itself an unprivileged container, such as Proxmox's default LXC.

/// Returns false in the initial namespace, which maps all ids to themselves (`user_namespaces(7)`).
pub fn is_in_user_namespace() -> bool {
    let map = std::fs::read_to_string("/proc/self/uid_map");
    map.is_ok_and(|map| !map.split_whitespace().eq(["0", "0", "4294967295"]))
}
