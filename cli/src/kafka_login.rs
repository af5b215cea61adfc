//! Kafka authentication options: client certificate, OAuth and schema registry login.

use clap::Args;
use oms_proto::v1::{Connection, UpdateDataSourceRequest};

use crate::{client::Context, error::CliError, password::registry_password};

/// Client certificate, OAuth, and the login at a schema registry. In an update an empty text removes a setting.
#[derive(Args, Debug, Default)]
pub(crate) struct KafkaLoginArgs {
    /// File of our PEM certificate for mutual TLS, followed by its intermediate certificates
    #[arg(long, value_name = "FILE", help_heading = "Kafka")]
    tls_cert: Option<String>,
    /// File of that certificate's private key: PEM, not encrypted
    #[arg(long, value_name = "FILE", requires = "tls_cert", help_heading = "Kafka")]
    tls_key: Option<String>,
    /// Token endpoint for --sasl oauthbearer; user and password are client id and client secret
    #[arg(long, value_name = "URL", help_heading = "Kafka")]
    oauth_token_url: Option<String>,
    /// Scopes to ask the token endpoint for, separated by spaces
    #[arg(long, value_name = "SCOPES", help_heading = "Kafka")]
    oauth_scope: Option<String>,
    /// Schema registry at which --registry-user logs in, as `kafka.registry` of a spec names it
    #[arg(long, value_name = "URL", help_heading = "Kafka")]
    registry: Option<String>,
    /// User at the schema registry (HTTP basic authentication)
    #[arg(long, value_name = "USER", help_heading = "Kafka")]
    registry_user: Option<String>,
    /// Take that user's password from this environment variable [default: OMSNODE_REGISTRY_PASSWORD, else a question on
    /// the terminal]
    #[arg(long, value_name = "VAR", help_heading = "Kafka")]
    registry_password_env: Option<String>,
}

/// Kafka secrets other than the password, if options name them.
pub(crate) struct KafkaSecrets {
    pub(crate) tls_key_pem: Option<String>,
    pub(crate) registry_password: Option<String>,
}

impl KafkaLoginArgs {
    /// Puts what is not secret into a new connection.
    pub(crate) fn complete(&self, connection: &mut Connection) -> Result<(), CliError> {
        connection.tls_cert_pem = self.certificate()?.unwrap_or_default();
        connection.oauth_token_url = self.oauth_token_url.clone().unwrap_or_default();
        connection.oauth_scope = self.oauth_scope.clone().unwrap_or_default();
        connection.registry = self.registry.clone().unwrap_or_default();
        connection.registry_user = self.registry_user.clone().unwrap_or_default();
        Ok(())
    }

    /// An update of what these options name, and of nothing else.
    pub(crate) async fn update(self, context: &Context) -> Result<UpdateDataSourceRequest, CliError> {
        let secrets = self.secrets(context).await?;
        Ok(UpdateDataSourceRequest {
            tls_cert_pem: self.certificate()?,
            oauth_token_url: self.oauth_token_url,
            oauth_scope: self.oauth_scope,
            registry: self.registry,
            registry_user: self.registry_user,
            tls_key_pem: secrets.tls_key_pem,
            registry_password: secrets.registry_password,
            ..Default::default()
        })
    }

    pub(crate) async fn secrets(&self, context: &Context) -> Result<KafkaSecrets, CliError> {
        let variable = self.registry_password_env.as_deref();
        let has_login = variable.is_some() || self.registry_user.as_ref().is_some_and(|u| !u.is_empty());
        let key = |path: &String| read("--tls-key", path);
        Ok(KafkaSecrets {
            tls_key_pem: self.tls_key.as_ref().map(key).transpose()?,
            registry_password: match has_login {
                true => Some(registry_password(variable, context).await?),
                false => None,
            },
        })
    }

    fn certificate(&self) -> Result<Option<String>, CliError> {
        self.tls_cert
            .as_ref()
            .map(|path| read("--tls-cert", path))
            .transpose()
    }
}

fn read(option: &str, path: &str) -> Result<String, CliError> {
    match path {
        "" => Ok(String::new()),
        _ => std::fs::read_to_string(path).map_err(CliError::io(format!("{option} {path}"))),
    }
}
