//! Sends an alert notification to a webhook, Alertmanager, a mail server or DingTalk.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use jiff::Timestamp;
use lettre::{
    AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor,
    message::{Mailbox, header::ContentType},
};
use oms_core::{Failure, Secret, codes};
use oms_proto::{
    meta::AlertChannelRecord,
    v1::{Alert, AlertChannel, AlertChannelKind as Kind, AlertState},
};
use reqwest::Url;
use ring::hmac;
use serde_json::{Value, json};

use crate::{http::post, security::secrets::Vault};

/// How long a mail may take.
const MAIL_TIMEOUT: Duration = Duration::from_secs(20);
/// The port of an `smtp://` URL that names none.
const SMTP_PORT: u16 = 25;

/// An alert channel with its secrets. Errors never show the secrets, nor the URL beyond its port.
pub(crate) struct NotificationChannel {
    public: AlertChannel,
    url: Url,
    secret: Secret,
}

fn time(ms: i64) -> String {
    Timestamp::from_millisecond(ms).unwrap_or_default().to_string()
}

/// An alert for people, on one line.
fn line(alert: &Alert) -> String {
    let (state, level) = (alert.state().name().to_uppercase(), alert.level().name());
    format!(
        "[{state}] {} of {} ({level}, since {}): {}",
        alert.event,
        alert.subject,
        time(alert.fired_at_ms),
        alert.message
    )
    .replace(char::is_control, " ")
}

/// A mail server's URL as the mail library takes it. A login requires STARTTLS unless the URL has an option.
fn transport_url(named: &Url) -> Option<Url> {
    let mut url = named.clone();
    if named.scheme() != "smtp" {
        return Some(url);
    }

    if named.query() == Some("tls=disable") {
        url.set_query(None);
    } else if named.password().is_some() && named.query_pairs().next().is_none() {
        // With this option, the library has another default port.
        url.set_port(named.port().or(Some(SMTP_PORT))).ok()?;
        url.set_query(Some("tls=required"));
    }
    Some(url)
}

impl NotificationChannel {
    /// # Errors
    /// `OMS-API-0001` for what this kind cannot be sent with.
    pub(crate) fn new(mut public: AlertChannel, url: &str, secret: &str) -> Result<Self, Failure> {
        let invalid = |message: String| Failure::new(codes::api::INVALID_ARGUMENT, message);
        let schemes = match public.kind() {
            Kind::Unspecified => return Err(invalid(format!("name a kind: {}", Kind::NAMES.join(", ")))),
            Kind::Mail => ["smtp", "smtps"],
            _ => ["http", "https"],
        };
        let url = Url::parse(url).ok().filter(|parsed| {
            schemes.contains(&parsed.scheme()) && parsed.has_host() && url.len() + secret.len() <= 8_192
        });
        let url = url.ok_or_else(|| {
            invalid(format!(
                "the URL must be like {}://HOST:PORT or {}://HOST:PORT",
                schemes[0], schemes[1]
            ))
        })?;
        public.endpoint = format!(
            "{}://{}{}",
            url.scheme(),
            url.host_str().unwrap_or_default(),
            url.port().map(|port| format!(":{port}")).unwrap_or_default()
        );
        let channel = Self {
            public,
            url,
            secret: Secret::new(secret),
        };
        if channel.public.kind() == Kind::Mail {
            channel
                .mail("", String::new())
                .and(channel.transport().map(drop))
                .map_err(invalid)?;
        } else if !(channel.public.from.is_empty() && channel.public.to.is_empty()) {
            return Err(invalid("only mail has a sender and recipients".to_owned()));
        }
        Ok(channel)
    }

    pub(crate) fn seal(self, vault: &Vault) -> Result<AlertChannelRecord, Failure> {
        let id = format!("channel {}", self.public.name);
        Ok(AlertChannelRecord {
            sealed_url: vault.seal(&id, &Secret::new(self.url.as_str()))?,
            sealed_secret: vault.seal(&id, &self.secret)?,
            public: Some(self.public),
        })
    }

    pub(crate) fn open(record: &AlertChannelRecord, vault: &Vault) -> Result<Self, Failure> {
        let public = record.public.clone().unwrap_or_default();
        let id = format!("channel {}", public.name);
        Self::new(
            public,
            vault.unseal(&id, &record.sealed_url)?.expose(),
            vault.unseal(&id, &record.sealed_secret)?.expose(),
        )
    }

    /// Sends alerts, each with the time at which Alertmanager may take it as resolved unless it hears of it again.
    ///
    /// # Errors
    /// `OMS-API-0014`, at the latest after 20 s.
    pub(crate) async fn send(
        &self,
        cluster: &str,
        alerts: &[(Alert, i64)],
        now_ms: i64,
    ) -> Result<(), Failure> {
        let text = || {
            alerts
                .iter()
                .map(|(alert, _)| line(alert))
                .chain([format!("omsnode cluster {cluster}")])
                .collect::<Vec<_>>()
                .join("\n")
        };
        let sent = match self.public.kind() {
            Kind::Webhook | Kind::Unspecified => {
                let alerts: Vec<Alert> = alerts
                    .iter()
                    .map(|(alert, _)| Alert {
                        deliveries: Vec::new(),
                        ..alert.clone()
                    })
                    .collect();
                self.post(self.url.clone(), &json!({ "cluster": cluster, "alerts": alerts }))
                    .await
            }
            Kind::Alertmanager => self.to_alertmanager(cluster, alerts).await,
            Kind::Dingtalk => self.to_dingtalk(text(), now_ms).await,
            Kind::Mail => Box::pin(self.to_mail(alerts, text())).await,
        };
        sent.map_err(|why| {
            Failure::new(
                codes::api::CHANNEL_FAILED,
                format!("{}: {why}", self.public.endpoint),
            )
        })
    }

    async fn post(&self, url: Url, body: &Value) -> Result<(), String> {
        let sent = post(url, |request| match self.secret.expose() {
            "" => request.json(body),
            token => request.bearer_auth(token).json(body),
        });
        sent.await.map(drop)
    }

    async fn to_alertmanager(&self, cluster: &str, alerts: &[(Alert, i64)]) -> Result<(), String> {
        let mut url = self.url.clone();
        url.set_path(&format!(
            "{}/api/v2/alerts",
            self.url.path().trim_end_matches('/')
        ));
        let one = |(alert, stale_ms): &(Alert, i64)| {
            json!({
                "labels": { "alertname": alert.event, "severity": alert.level().name(), "subject": alert.subject, "cluster": cluster },
                "annotations": { "summary": alert.message },
                "startsAt": time(alert.fired_at_ms),
                "endsAt": time(if alert.state() == AlertState::Firing { *stale_ms } else { alert.resolved_at_ms.max(alert.fired_at_ms) }),
            })
        };
        self.post(url, &alerts.iter().map(one).collect()).await
    }

    async fn to_dingtalk(&self, text: String, now_ms: i64) -> Result<(), String> {
        let (mut url, secret) = (self.url.clone(), self.secret.expose());
        if !secret.is_empty() {
            let sign = hmac::sign(
                &hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()),
                format!("{now_ms}\n{secret}").as_bytes(),
            );
            url.query_pairs_mut()
                .append_pair("timestamp", &now_ms.to_string())
                .append_pair("sign", &STANDARD.encode(sign));
        }
        let answer = post(url, |request| {
            request.json(&json!({ "msgtype": "text", "text": { "content": text } }))
        })
        .await?;
        // DingTalk refuses with the status 200.
        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        match answer["errcode"].as_i64() {
            Some(0) => Ok(()),
            Some(code) => Err(format!(
                "error {code}: {}",
                answer["errmsg"].as_str().unwrap_or_default()
            )),
            None => Err("its answer is not DingTalk's".to_owned()),
        }
    }

    fn transport(&self) -> Result<AsyncSmtpTransport<Tokio1Executor>, String> {
        transport_url(&self.url)
            .and_then(|url| AsyncSmtpTransport::<Tokio1Executor>::from_url(url.as_str()).ok())
            .map(|builder| builder.build())
            .ok_or_else(|| "the URL's only option is `tls=required` or `tls=disable`".to_owned())
    }

    fn mail(&self, subject: &str, text: String) -> Result<Message, String> {
        let mailbox = |address: &String| {
            address
                .parse::<Mailbox>()
                .map_err(|e| format!("{address:?} is no mail address: {e}"))
        };
        if !(1..=50).contains(&self.public.to.len()) {
            return Err("a mail has a sender, and 1 to 50 recipients".to_owned());
        }
        let mut mail = Message::builder()
            .from(mailbox(&self.public.from)?)
            .subject(subject)
            // Some providers bounce a mail without one after a relay has accepted it.
            .message_id(None)
            .header(ContentType::TEXT_PLAIN);
        for address in &self.public.to {
            mail = mail.to(mailbox(address)?);
        }
        mail.body(text).map_err(|e| e.to_string())
    }

    async fn to_mail(&self, alerts: &[(Alert, i64)], text: String) -> Result<(), String> {
        let subject = match alerts {
            [(alert, _)] => format!(
                "omsnode: {} of {} is {}",
                alert.event,
                alert.subject,
                alert.state().name()
            ),
            _ => format!("omsnode: {} alerts", alerts.len()),
        };
        let (transport, mail) = (
            self.transport()?,
            self.mail(&subject.replace(char::is_control, " "), text)?,
        );
        let sent = tokio::time::timeout(MAIL_TIMEOUT, transport.send(mail)).await;
        sent.map_err(|_| format!("no answer within {} s", MAIL_TIMEOUT.as_secs()))?
            .map(drop)
            .map_err(|e| e.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_requires_starttls_unless_the_url_says_otherwise() {
        for (named, used) in [
            ("smtp://u:p@mail:587", "smtp://u:p@mail:587?tls=required"),
            ("smtp://u:p@mail", "smtp://u:p@mail:25?tls=required"),
            ("smtp://u:p@mail:25?", "smtp://u:p@mail:25?tls=required"),
            ("smtp://u:p@mail:25?tls=disable", "smtp://u:p@mail:25"),
            ("smtp://mail:25", "smtp://mail:25"),
            ("smtps://u:p@mail", "smtps://u:p@mail"),
        ] {
            let url = transport_url(&Url::parse(named).unwrap()).unwrap();
            assert_eq!(url.as_str(), used);
        }
    }
}
