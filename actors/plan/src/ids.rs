//! Derives change-log and replica ids from names, so that every node computes the same ones.

/// What the identities of all change logs of a project begin with.
pub fn log_family(project: &str) -> [u8; 8] {
    let digest = ring::digest::digest(&ring::digest::SHA256, project.as_bytes());
    digest.as_ref().first_chunk().copied().unwrap_or_default()
}

/// From this a project's captures draw the numbers under which they register as replicas.
pub fn server_id(project: &str) -> u32 {
    let digest = ring::digest::digest(&ring::digest::SHA256, project.as_bytes());
    let bytes: [u8; 4] = digest.as_ref().first_chunk().copied().unwrap_or_default();
    (u32::from_le_bytes(bytes) & 0x7fff_ffff).max(1)
}
