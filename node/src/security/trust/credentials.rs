//! Issues TLS credentials for clients on other machines.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use oms_config::NodeConfig;
use oms_core::{Failure, codes};

use super::ClusterAuthority;
use crate::{
    daemon::{DaemonError, identity::Identity},
    security::secrets::Vault,
};

const DAY: Duration = Duration::from_secs(86_400);
/// Clocks of two machines may differ by so much.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(3_600);

/// Makes credentials for a client: one text with its certificate, its private key and the certificate by which it knows
/// the cluster's nodes, all as PEM. Reads the node's data directory; the node may run. They are valid for so many days and
/// cannot be taken back before that.
///
/// # Errors
/// `OMS-CLUSTER-0051` when the directory is not that of a member, and what reading its key fails with.
pub fn issue_credentials(config: &NodeConfig, client: &str, days: u32) -> Result<String, DaemonError> {
    Ok(issue(config, client, days)?)
}

fn issue(config: &NodeConfig, client: &str, days: u32) -> Result<String, Failure> {
    let dir = &config.data_dir;
    let identity = Identity::read(dir)?.filter(Identity::is_member).ok_or_else(|| {
        let message = format!("{} is not the data directory of a node", dir.display());
        Failure::new(codes::cluster::RECOVERY_IMPOSSIBLE, message)
    })?;
    let authority = ClusterAuthority::new(&identity.cluster, Vault::open(dir, false)?.expose())?;
    Ok(client_credentials(&authority, client, DAY * days)?.0)
}

/// The text of credentials that are valid for so long from now, and their certificate as DER.
pub(crate) fn client_credentials(
    authority: &ClusterAuthority,
    client: &str,
    valid: Duration,
) -> Result<(String, Vec<u8>), Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let issued = authority.client(client, now.saturating_sub(MAX_CLOCK_SKEW), now + valid)?;
    let text = [
        issued.certificate.pem(),
        issued.key.serialize_pem(),
        authority.certificate().pem(),
    ]
    .concat();
    Ok((text, issued.certificate.der().to_vec()))
}
