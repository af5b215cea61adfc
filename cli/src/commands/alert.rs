//! `omsnode alert`: lists and silences alerts, and manages notification channels.

use std::time::Duration;

use clap::Subcommand;
use oms_proto::v1::{
    Alert, AlertChannel, AlertChannelKind, AlertChannelRequest, ListAlertChannelsRequest, ListAlertsRequest,
    PutAlertChannelRequest, SilenceAlertRequest,
};

use crate::{
    client::Context,
    error::CliError,
    exit::Exit,
    named::one_of,
    output::{TimeFormatter, timestamp},
    watch::duration,
};

#[derive(Subcommand, Debug)]
pub(crate) enum AlertCommand {
    /// List the alerts that fire, the newest first
    #[command(visible_alias = "ls")]
    List {
        /// Also those that have resolved
        #[arg(long)]
        all: bool,
        /// Only of this project
        #[arg(long)]
        project: Option<String>,
    },
    /// Send no messages about a firing alert for a time
    Silence {
        /// The alert's id
        id: u64,
        /// For how long, at most 30d; 0 ends the silence
        #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = duration)]
        length: Duration,
    },
    /// Where alerts are sent
    Channel {
        #[command(subcommand)]
        command: ChannelCommand,
    },
}

#[derive(Subcommand, Debug)]
pub(crate) enum ChannelCommand {
    /// Store a channel, instead of one of the same name
    Put {
        /// Its name
        name: String,
        /// What takes the messages
        #[arg(long, value_parser = one_of(AlertChannelKind::NAMES, AlertChannelKind::from_name))]
        kind: AlertChannelKind,
        /// The URL; of mail smtp://HOST:PORT, with ?tls=required for STARTTLS, or smtps://HOST:PORT. A login requires STARTTLS, except with ?tls=disable
        #[arg(long, required_unless_present = "url_env")]
        url: Option<String>,
        /// Take the URL from this environment variable, as it may hold a token or USER:PASSWORD@
        #[arg(long, value_name = "VAR", conflicts_with = "url")]
        url_env: Option<String>,
        /// Take DingTalk's signing key, or the bearer token of a webhook or Alertmanager, from this environment variable
        #[arg(long, value_name = "VAR")]
        secret_env: Option<String>,
        /// Of mail: the sender
        #[arg(long, value_name = "ADDRESS")]
        from: Option<String>,
        /// Of mail: a recipient; may be repeated
        #[arg(long, value_name = "ADDRESS")]
        to: Vec<String>,
    },
    /// List channels, without their secrets
    #[command(visible_alias = "ls")]
    List,
    /// Send a test message
    Test {
        /// The channel
        name: String,
    },
    /// Delete a channel
    Delete {
        /// The channel
        name: String,
    },
}

/// The message, its silence, and why it has not reached a channel.
fn alert_text(alert: &Alert, now_ms: i64) -> String {
    let mut message = alert.message.clone();
    if alert.silenced_until_ms > now_ms {
        message = format!("{message} Silenced until {}.", timestamp(alert.silenced_until_ms));
    }
    let failed = alert
        .deliveries
        .iter()
        .filter(|delivery| !delivery.error.is_empty());
    failed.fold(message, |text, delivery| {
        format!("{text} Not sent to {}: {}.", delivery.channel, delivery.error)
    })
}

pub(crate) async fn run(command: AlertCommand, context: &Context) -> Result<Exit, CliError> {
    match command {
        AlertCommand::List { all, project } => {
            let request = ListAlertsRequest {
                all,
                project: project.unwrap_or_default(),
            };
            let (list, human) = (
                context
                    .monitoring()
                    .await?
                    .list_alerts(request)
                    .await
                    .map_err(context.failed())?
                    .into_inner(),
                TimeFormatter::now(),
            );
            let rows = list.alerts.iter().map(|a| {
                [
                    a.id.to_string(),
                    a.state().name().to_owned(),
                    a.level().name().to_owned(),
                    a.event.clone(),
                    a.subject.clone(),
                    human.ago(a.fired_at_ms),
                    alert_text(a, human.now_ms()),
                ]
            });
            context.out.list(
                &list,
                ["ID>", "STATE", "LEVEL", "EVENT", "SUBJECT", "FIRED", "MESSAGE"],
                rows,
                "there are no alerts",
            )?;
        }
        AlertCommand::Silence { id, length } => {
            let seconds = u64::try_from(length.as_millis().div_ceil(1000)).unwrap_or(u64::MAX);
            let mut client = context.monitoring().await?;
            let answer = client.silence_alert(SilenceAlertRequest { id, seconds }).await;
            let alert = answer.map_err(context.failed())?.into_inner();
            let outcome = match alert.silenced_until_ms {
                0 => format!("alert {id} is no longer silenced"),
                until_ms => format!("alert {id} is silenced until {}", timestamp(until_ms)),
            };
            context.out.done(&alert, &outcome)?;
        }
        AlertCommand::Channel { command } => channel(command, context).await?,
    }
    Ok(Exit::Ok)
}

async fn channel(command: ChannelCommand, context: &Context) -> Result<(), CliError> {
    let (mut client, out) = (context.monitoring().await?, &context.out);
    match command {
        ChannelCommand::Put {
            name,
            kind,
            url,
            url_env,
            secret_env,
            from,
            to,
        } => {
            let read = |name: Option<String>| {
                name.map(|name| std::env::var(&name).map_err(|e| CliError::Usage(format!("{name}: {e}"))))
                    .transpose()
            };
            let channel = AlertChannel {
                name,
                kind: kind as i32,
                from: from.unwrap_or_default(),
                to,
                ..AlertChannel::default()
            };
            let request = PutAlertChannelRequest {
                channel: Some(channel),
                url: read(url_env)?.or(url).unwrap_or_default(),
                secret: read(secret_env)?.unwrap_or_default(),
            };
            let stored = client
                .put_alert_channel(request)
                .await
                .map_err(context.failed())?
                .into_inner();
            out.done(
                &stored,
                &format!(
                    "alerts go to {}; `omsnode alert channel test {}` tries it",
                    stored.endpoint, stored.name
                ),
            )
        }
        ChannelCommand::List => {
            let list = client
                .list_alert_channels(ListAlertChannelsRequest {})
                .await
                .map_err(context.failed())?
                .into_inner();
            let rows = list.channels.iter().map(|c| {
                [
                    c.name.clone(),
                    c.kind().name().to_owned(),
                    c.endpoint.clone(),
                    c.to.join(", "),
                ]
            });
            out.list(
                &list,
                ["NAME", "KIND", "ENDPOINT", "TO"],
                rows,
                "there are no channels; `omsnode alert channel put` stores one",
            )
        }
        ChannelCommand::Test { name } => {
            let tested = client
                .test_alert_channel(AlertChannelRequest { name })
                .await
                .map_err(context.failed())?
                .into_inner();
            out.done(&tested, &format!("{} has taken a test message", tested.endpoint))
        }
        ChannelCommand::Delete { name } => {
            client
                .delete_alert_channel(AlertChannelRequest { name: name.clone() })
                .await
                .map_err(context.failed())?;
            out.done(
                &serde_json::json!({ "deleted": name }),
                &format!("channel {name} is deleted"),
            )
        }
    }
}
