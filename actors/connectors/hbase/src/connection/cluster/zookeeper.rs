//! The ZooKeeper client, and the encoding of HBase's znode values.

use std::time::Duration;

use oms_core::{Failure, codes};
use prost::Message;
use zookeeper_client::{Acls, Client, CreateMode, Error, Stat};

use crate::connection::wire::malformed;

const SESSION_TIMEOUT: Duration = Duration::from_secs(20);
const MAGIC: &[u8] = b"PBUF";

/// A session. It ends with its last clone.
#[derive(Clone)]
pub(crate) struct ZooKeeper(Client);

impl ZooKeeper {
    pub(super) async fn connect(quorum: &[String]) -> Result<Self, Failure> {
        let quorum = quorum.join(",");
        // Requests of version 3.4 are understood by all later ones.
        let connector = Client::connector()
            .with_session_timeout(SESSION_TIMEOUT)
            .with_server_version(3, 4, 0);
        let connected = Box::pin(connector.with_fail_eagerly().connect(&quorum)).await;
        let unreachable = |e| {
            Failure::new(
                codes::src::UNREACHABLE,
                format!("no ZooKeeper answers at {quorum}: {e}"),
            )
        };
        connected.map(Self).map_err(unreachable)
    }

    pub(super) fn is_open(&self) -> bool {
        !self.0.state().is_terminated()
    }

    /// `None`: there is no such znode.
    pub(crate) async fn get(&self, path: &str) -> Result<Option<(Vec<u8>, Stat)>, Failure> {
        if_node_exists(self.0.get_data(path).await, path)
    }

    /// The message that HBase has written there.
    pub(crate) async fn message<M: Message + Default>(&self, path: &str) -> Result<Option<M>, Failure> {
        let Some((value, _)) = self.get(path).await? else {
            return Ok(None);
        };
        let message = without_magic(&value).ok_or_else(|| malformed(format!("the znode {path}")))?;
        M::decode(message).map(Some).map_err(malformed)
    }

    /// None of a znode that is not there.
    pub(crate) async fn children(&self, path: &str) -> Result<Vec<String>, Failure> {
        Ok(if_node_exists(self.0.list_children(path).await, path)?.unwrap_or_default())
    }

    /// Makes later reads as recent as the leader's current state.
    pub(crate) async fn sync(&self, path: &str) -> Result<(), Failure> {
        if_node_exists(self.0.sync(path).await, path).map(drop)
    }

    /// Creates a znode, unless it is there.
    pub(crate) async fn create(&self, path: &str, value: &[u8], mode: CreateMode) -> Result<(), Failure> {
        match self
            .0
            .create(path, value, &mode.with_acls(Acls::anyone_all()))
            .await
        {
            Ok(_) | Err(Error::NodeExists) => Ok(()),
            Err(error) => Err(failure(&error, path)),
        }
    }

    /// `None`: the znode is not there, or has another version.
    pub(crate) async fn set(
        &self,
        path: &str,
        value: &[u8],
        version: Option<i32>,
    ) -> Result<Option<Stat>, Failure> {
        match self.0.set_data(path, value, version).await {
            Err(Error::BadVersion) => Ok(None),
            set => if_node_exists(set, path),
        }
    }

    /// Deletes a znode, if it is there and has no children.
    pub(crate) async fn delete(&self, path: &str) -> Result<(), Failure> {
        match self.0.delete(path, None).await {
            Err(Error::NotEmpty) => Ok(()),
            deleted => if_node_exists(deleted, path).map(drop),
        }
    }

    /// Deletes a znode with all below it.
    pub(crate) async fn delete_tree(&self, path: &str) -> Result<(), Failure> {
        for child in self.children(path).await? {
            Box::pin(self.delete_tree(&format!("{path}/{child}"))).await?;
        }
        if_node_exists(self.0.delete(path, None).await, path).map(drop)
    }
}

fn if_node_exists<T>(answer: Result<T, Error>, path: &str) -> Result<Option<T>, Failure> {
    match answer {
        Ok(found) => Ok(Some(found)),
        Err(Error::NoNode) => Ok(None),
        Err(error) => Err(failure(&error, path)),
    }
}

fn failure(error: &Error, path: &str) -> Failure {
    let code = match error {
        Error::NoAuth | Error::AuthFailed | Error::InvalidAcl => codes::src::PRIVILEGE_MISSING,
        Error::BadArguments(_) | Error::QuotaExceeded | Error::Unimplemented | Error::MarshallingError => {
            codes::hbase::REFUSED
        }
        _ => codes::src::UNREACHABLE,
    };
    Failure::new(code, format!("ZooKeeper, {path}: {error}"))
}

/// A message as HBase keeps it.
pub(crate) fn with_magic(message: &impl Message) -> Vec<u8> {
    [MAGIC, &message.encode_to_vec()].concat()
}

/// The message in a value, which may begin with 0xFF and the name of its writer.
pub(super) fn without_magic(value: &[u8]) -> Option<&[u8]> {
    let value = match value.split_first()? {
        (0xff, rest) => {
            let (length, rest) = rest.split_first_chunk()?;
            rest.get(u32::from_be_bytes(*length) as usize..)?
        }
        _ => value,
    };
    value.strip_prefix(MAGIC)
}
