//! Derives change-log and replica ids from names, so that every node computes the same ones.

/// The common prefix of the ids of all change logs of a project.
pub fn log_family(project: &str) -> [u8; 8] {
    let digest = ring::digest::digest(&ring::digest::SHA256, project.as_bytes());
    digest.as_ref().first_chunk().copied().unwrap_or_default()
}

/// Returns the base of the server ids under which a project's captures register as replicas.
pub fn server_id(project: &str) -> u32 {
    let digest = ring::digest::digest(&ring::digest::SHA256, project.as_bytes());
    let bytes: [u8; 4] = digest.as_ref().first_chunk().copied().unwrap_or_default();
    (u32::from_le_bytes(bytes) & 0x7fff_ffff).max(1)
}
