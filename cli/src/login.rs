//! Finds and stores the API token, and attaches it to requests.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use tonic::{Request, Status, metadata::AsciiMetadataValue, service::Interceptor};

use crate::error::CliError;

/// Adds a token, if there is one, to every call.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApiToken(Option<AsciiMetadataValue>);

impl ApiToken {
    /// Finds the token in the file, else in OMSNODE_API_TOKEN, else in the last login to this server.
    pub(crate) fn find(file: Option<&Path>, server: &str) -> Result<Self, CliError> {
        let text = match file {
            Some(file) => Some(
                fs::read_to_string(file)
                    .map_err(CliError::io(format!("--api-token-file {}", file.display())))?,
            ),
            None => std::env::var("OMSNODE_API_TOKEN")
                .ok()
                .filter(|text| !text.is_empty())
                .or_else(|| fs::read_to_string(saved(server)?).ok()),
        };
        text.map_or(Ok(Self(None)), |text| Self::new(&text))
    }

    pub(crate) fn new(text: &str) -> Result<Self, CliError> {
        let token = text.trim_start_matches('\u{feff}').trim();
        let value = format!("Bearer {token}")
            .parse::<AsciiMetadataValue>()
            .ok()
            .filter(|_| token.starts_with("omsnode-api."));
        let mut value = value.ok_or_else(|| {
            CliError::Usage("that is no API token: one begins with `omsnode-api.`".to_owned())
        })?;
        value.set_sensitive(true);
        Ok(Self(Some(value)))
    }

    /// The id of its key.
    pub(crate) fn id(&self) -> Option<&str> {
        self.0.as_ref()?.to_str().ok()?.split('.').nth(1)
    }
}

impl Interceptor for ApiToken {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

/// The file with the token of a login. Each server has its own, so that none is sent another's.
pub(crate) fn saved(server: &str) -> Option<PathBuf> {
    let config = std::env::var_os("XDG_CONFIG_HOME")
        .filter(|dir| !dir.is_empty())
        .map(PathBuf::from)
        .or_else(|| Some(std::env::home_dir()?.join(".config")))?;
    Some(
        config
            .join("omsnode")
            .join(format!("{}.token", server.replace('/', "_"))),
    )
}

/// Writes it so that only its owner can read it.
pub(crate) fn save(file: &Path, token: &str) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(file.parent().unwrap_or(file))?;
    File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(file)?
        .write_all(token.as_bytes())
}
