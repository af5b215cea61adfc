//! Connects a command to the node that runs in a data directory on this machine.

use std::{net::TcpStream, os::unix::fs::MetadataExt as _, path::Path};

use oms_config::{ADDRESS_FILE, LOCAL_TOKEN_FILE, running_address};

use crate::{client::Context, error::CliError, login::ApiToken};

/// The default directory of `omsnode migrate`.
pub(crate) const MIGRATE_DIR: &str = "omsnode-migrate";

/// The context that talks to the directory's node as root, or `None` if no node runs there.
pub(crate) fn connect(data_dir: &Path, context: &Context) -> Result<Option<Context>, CliError> {
    let failed = || CliError::io(data_dir.display().to_string());
    let Some(address) = running_address(data_dir).map_err(failed())? else {
        return Ok(None);
    };

    // Another account could name any program as the node, which would then get this command's passwords.
    let owner = std::fs::metadata(data_dir.join(ADDRESS_FILE))
        .map_err(failed())?
        .uid();
    if owner != rustix::process::geteuid().as_raw() {
        return Err(CliError::Usage(format!(
            "the node in {} belongs to the account with id {owner}; run the command as that account",
            data_dir.display()
        )));
    }

    Ok(Some(Context {
        credentials: None,
        token: ApiToken::find(Some(&data_dir.join(LOCAL_TOKEN_FILE)), "")?,
        ..context.at(&address)
    }))
}

/// As [`connect`], for a node that must run.
pub(crate) fn require(data_dir: &Path, context: &Context) -> Result<Context, CliError> {
    connect(data_dir, context)?.ok_or_else(|| CliError::NoLocalNode {
        data_dir: data_dir.display().to_string(),
    })
}

/// The context of a command that names no node: that of the migration in the working directory, unless a daemon listens at the
/// default address.
pub(crate) fn or_default(context: Context) -> Result<Context, CliError> {
    let data_dir = Path::new(MIGRATE_DIR);
    if !data_dir.join(LOCAL_TOKEN_FILE).exists() || TcpStream::connect(&context.server).is_ok() {
        return Ok(context);
    }

    require(data_dir, &context)
}
