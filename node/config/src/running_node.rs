//! The files of a data directory by which its owner's commands find the running node and log in.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
};

/// The file with a token that has the role root at this node, from its machine. Who can read it has the cluster's key as well.
pub const LOCAL_TOKEN_FILE: &str = "local.token";
/// The file with the node's address.
pub const ADDRESS_FILE: &str = "address";

/// A node's lock on its [`ADDRESS_FILE`]. The address counts only while that is held: after a crash, any program may have the port.
#[derive(Debug)]
pub struct AddressFile {
    _locked: File,
}

impl AddressFile {
    /// Replaces the file atomically. The caller has locked the data directory.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn publish(data_dir: &Path, mut address: SocketAddr) -> io::Result<Self> {
        if address.ip().is_unspecified() {
            address.set_ip(match address {
                SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }

        let path = data_dir.join(ADDRESS_FILE);
        let temporary = path.with_extension("new");
        let mut file = File::create(&temporary)?;
        file.lock()?;
        writeln!(file, "{address}")?;
        fs::rename(temporary, path)?;

        Ok(Self { _locked: file })
    }
}

/// The address of the node that runs in a data directory, or `None` if none does.
///
/// # Errors
/// Those of the file system, as for another account's directory.
pub fn running_address(data_dir: &Path) -> io::Result<Option<String>> {
    let mut file = match File::open(data_dir.join(ADDRESS_FILE)) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };

    match file.try_lock_shared() {
        Ok(()) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
        Err(TryLockError::WouldBlock) => {
            let mut address = String::new();
            file.read_to_string(&mut address)?;
            Ok(Some(address.trim().to_owned()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_counts_only_while_its_node_runs() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(running_address(dir.path()).unwrap(), None);

        let published = AddressFile::publish(dir.path(), "0.0.0.0:7071".parse().unwrap()).unwrap();
        assert_eq!(running_address(dir.path()).unwrap().unwrap(), "127.0.0.1:7071");

        drop(published);
        assert_eq!(running_address(dir.path()).unwrap(), None);
    }
}
