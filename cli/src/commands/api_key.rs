//! `omsnode login`, `omsnode logout` and `omsnode api-key`: manage the saved login and users' API keys.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use oms_proto::v1::{ApiKeyKind, CreateApiKeyRequest, ListApiKeysRequest, LoginRequest, RevokeApiKeyRequest};
use tonic::Code;

use super::token::validity;
use crate::{
    client::Context,
    error::CliError,
    exit::Exit,
    login::{self, ApiToken},
    output::TimeFormatter,
    password::PasswordArgs,
};

#[derive(Args, Debug)]
pub(crate) struct LoginArgs {
    /// The user
    name: String,
    #[command(flatten)]
    password: PasswordArgs,
}

#[derive(Subcommand, Debug)]
pub(crate) enum ApiKeyCommand {
    /// Make an API token or a client certificate, and print it. It is never shown again
    Create {
        /// Whose it is; without this, yours
        #[arg(long)]
        user: Option<String>,
        /// Print credentials for --credentials, which also open a connection from another machine
        #[arg(long)]
        certificate: bool,
        /// How long it is valid, for example 12h or 90d
        #[arg(long, value_name = "DURATION", value_parser = validity, default_value = "365d")]
        valid: Duration,
        /// Free text
        #[arg(long)]
        remarks: Option<String>,
    },
    /// List keys, without their secrets
    #[command(visible_alias = "ls")]
    List,
    /// Make a key invalid on all nodes
    Revoke {
        /// The key's id, as `list` shows it
        id: String,
    },
}

fn login_file(context: &Context) -> Result<PathBuf, CliError> {
    login::saved(&context.server)
        .ok_or_else(|| CliError::Usage("a login needs HOME or XDG_CONFIG_HOME for its file".to_owned()))
}

pub(crate) async fn login(arguments: LoginArgs, context: &Context) -> Result<Exit, CliError> {
    let (file, mut client) = (login_file(context)?, context.access().await?);
    let request = LoginRequest {
        name: arguments.name,
        password: arguments.password.required(context).await?,
    };
    let issued = client
        .login(request)
        .await
        .map_err(context.failed())?
        .into_inner();
    login::save(&file, &issued.secret).map_err(CliError::io(file.display().to_string()))?;
    let key = issued.key.unwrap_or_default();
    context.out.done(
        &key,
        &format!(
            "logged in to {} as {}; that ends {}",
            context.server,
            key.user,
            TimeFormatter::now().ahead(key.expires_at_ms)
        ),
    )?;
    Ok(Exit::Ok)
}

pub(crate) async fn logout(context: &Context) -> Result<Exit, CliError> {
    let file = login_file(context)?;
    if file.exists() {
        let token = ApiToken::find(Some(&file), "")?;
        let request = RevokeApiKeyRequest {
            id: token.id().unwrap_or_default().to_owned(),
        };
        match (Context {
            token,
            ..context.at(&context.server)
        })
        .access()
        .await?
        .revoke_api_key(request)
        .await
        {
            // Those two mean that it has ended already.
            Err(status) if !matches!(status.code(), Code::Unauthenticated | Code::NotFound) => {
                return Err(context.failed()(status));
            }
            _ => std::fs::remove_file(&file).map_err(CliError::io(file.display().to_string()))?,
        }
    }
    context.out.done(
        &serde_json::json!({ "logged_out": context.server }),
        &format!("logged out of {}", context.server),
    )?;
    Ok(Exit::Ok)
}

pub(crate) async fn run(command: ApiKeyCommand, context: &Context) -> Result<Exit, CliError> {
    let (mut client, out) = (context.access().await?, &context.out);
    match command {
        ApiKeyCommand::Create {
            user,
            certificate,
            valid,
            remarks,
        } => {
            let kind = if certificate {
                ApiKeyKind::Certificate
            } else {
                ApiKeyKind::Token
            };
            let request = CreateApiKeyRequest {
                user: user.unwrap_or_default(),
                kind: kind as i32,
                valid_seconds: valid.as_secs(),
                remarks: remarks.unwrap_or_default(),
            };
            let created = client
                .create_api_key(request)
                .await
                .map_err(context.failed())?
                .into_inner();
            out.done(&created, created.secret.trim_end())?;
        }
        ApiKeyCommand::List => {
            let (list, human) = (
                client
                    .list_api_keys(ListApiKeysRequest {})
                    .await
                    .map_err(context.failed())?
                    .into_inner(),
                TimeFormatter::now(),
            );
            let rows = list.keys.iter().map(|key| {
                [
                    key.id.clone(),
                    key.user.clone(),
                    key.kind().name().to_owned(),
                    human.ago(key.created_at_ms),
                    human.ahead(key.expires_at_ms),
                    key.remarks.clone(),
                ]
            });
            out.list(
                &list,
                ["ID", "USER", "KIND", "CREATED", "EXPIRES", "REMARKS"],
                rows,
                "there are no keys; `omsnode api-key create` makes one",
            )?;
        }
        ApiKeyCommand::Revoke { id } => {
            client
                .revoke_api_key(RevokeApiKeyRequest { id: id.clone() })
                .await
                .map_err(context.failed())?;
            out.done(
                &serde_json::json!({ "revoked": id }),
                &format!("key {id} is revoked"),
            )?;
        }
    }
    Ok(Exit::Ok)
}
