//! A client for schema registries with Confluent's REST API.

use async_trait::async_trait;
use oms_core::{Failure, SchemaRegistry, codes};
use reqwest::{Client, Method, RequestBuilder, StatusCode, Url, header::CONTENT_TYPE};
use serde::Deserialize;
use serde_json::json;

use super::http;
use crate::{KafkaSettings, RegistryLogin};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The most bytes of a refusal's message that are reported.
const MAX_REFUSAL_BYTES: usize = 600;

/// A client for a schema registry with Confluent's REST API.
#[derive(Clone, Debug)]
pub struct HttpRegistry {
    client: Client,
    base: Url,
    login: Option<RegistryLogin>,
}

#[derive(Deserialize)]
struct Registered {
    id: u32,
}

#[derive(Deserialize)]
struct StoredSchema {
    schema: String,
}

#[derive(Deserialize)]
struct Refusal {
    message: String,
}

/// The address of a schema registry.
pub(crate) fn registry_address(text: &str) -> Result<Url, Failure> {
    http::address(text.trim_end_matches('/'), "http://registry:8081")
}

impl HttpRegistry {
    /// The registry at an address. A login is sent only if it is for this address.
    ///
    /// # Errors
    /// `OMS-API-0001` when there is no such address.
    pub fn new(address: &str, settings: &KafkaSettings) -> Result<Self, Failure> {
        let base = registry_address(address)?;
        let is_ours = |login: &RegistryLogin| registry_address(&login.address).is_ok_and(|url| url == base);
        Ok(Self {
            client: http::client(settings.https_ca_pem.as_deref(), |builder| builder)?,
            login: settings.registry_login.clone().filter(is_ours),
            base,
        })
    }

    fn request(&self, method: Method, segments: &[&str]) -> RequestBuilder {
        let request = self.client.request(method, self.url(segments));
        match &self.login {
            Some(login) => request.basic_auth(&login.user, Some(login.password.expose())),
            None => request,
        }
    }

    fn url(&self, segments: &[&str]) -> Url {
        let mut url = self.base.clone();
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().extend(segments);
        }
        url
    }

    /// Checks that the registry answers.
    ///
    /// # Errors
    /// `OMS-MESSAGE-0011` when it does not answer as a registry does.
    pub async fn check_reachable(&self) -> Result<(), Failure> {
        let answer = self.request(Method::GET, &["subjects"]).send().await;
        let answer = answer.map_err(|e| self.unreachable_failure(e))?;
        if answer.status().is_success() {
            return Ok(());
        }
        Err(self.response_failure("listing its subjects", answer).await)
    }

    fn unreachable_failure(&self, error: reqwest::Error) -> Failure {
        let what = match http::is_untrusted(&error) {
            true => format!("{}: {}", self.base, http::UNTRUSTED_CERTIFICATE_ADVICE),
            false => self.base.to_string(),
        };
        Failure::new(codes::message::REGISTRY_UNREACHABLE, what).with_source(error.without_url())
    }

    async fn response_failure(&self, doing: &str, answer: reqwest::Response) -> Failure {
        let status = answer.status();
        let text = answer.text().await.unwrap_or_default();
        let detail = serde_json::from_str::<Refusal>(&text).map_or(text, |r| r.message);
        let detail: String = detail.chars().take(MAX_REFUSAL_BYTES).collect();
        let passing = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        let code = if passing {
            codes::message::REGISTRY_UNREACHABLE
        } else {
            codes::message::REGISTRY_REFUSED
        };
        let advice = match (status, &self.login) {
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, None) => {
                " (the data source has no login for this address: give it --registry and --registry-user)"
            }
            (StatusCode::UNAUTHORIZED, Some(_)) => {
                " (check the data source's --registry-user and its password)"
            }
            _ => "",
        };
        Failure::new(
            code,
            format!("{} answers {status} to {doing}: {detail}{advice}", self.base),
        )
    }
}

#[async_trait]
impl SchemaRegistry for HttpRegistry {
    async fn schema(&self, id: u32) -> Result<Option<String>, Failure> {
        let request = self.request(Method::GET, &["schemas", "ids", &id.to_string()]);
        let answer = request.send().await.map_err(|e| self.unreachable_failure(e))?;
        if answer.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        if !answer.status().is_success() {
            return Err(self
                .response_failure(&format!("reading schema {id}"), answer)
                .await);
        }
        let stored: StoredSchema = answer.json().await.map_err(|e| self.unreachable_failure(e))?;
        Ok(Some(stored.schema))
    }

    async fn register(&self, subject: &str, schema: &str) -> Result<u32, Failure> {
        let post = || {
            self.request(Method::POST, &["subjects", subject, "versions"])
                .header(CONTENT_TYPE, MEDIA_TYPE)
                .body(json!({ "schema": schema }).to_string())
                .send()
        };
        let mut answer = post().await.map_err(|e| self.unreachable_failure(e))?;

        // Apicurio also answers 409 if another writer has just created the subject. An incompatible schema gets it again.
        if answer.status() == StatusCode::CONFLICT {
            answer = post().await.map_err(|e| self.unreachable_failure(e))?;
        }

        if !answer.status().is_success() {
            return Err(self
                .response_failure(&format!("a schema of subject `{subject}`"), answer)
                .await);
        }
        let registered: Registered = answer.json().await.map_err(|e| self.unreachable_failure(e))?;
        Ok(registered.id)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead as _, BufReader, Write as _},
        net::TcpListener,
    };

    use super::*;

    /// Registers a schema at a stand-in that answers with these statuses in turn.
    async fn register_with(statuses: [u16; 2]) -> Result<u32, Failure> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for status in statuses {
                let (mut stream, _) = listener.accept().unwrap();
                // The request ends with its JSON body.
                BufReader::new(&stream).skip_until(b'}').unwrap();
                let head = format!("HTTP/1.1 {status} X\r\ncontent-length: 8\r\nconnection: close");
                write!(stream, "{head}\r\n\r\n{{\"id\":7}}").unwrap();
            }
        });

        let registry = HttpRegistry {
            client: http::client(None, |builder| builder).unwrap(),
            base: registry_address(&address).unwrap(),
            login: None,
        };
        registry.register("t-value", "\"int\"").await
    }

    #[tokio::test]
    async fn only_a_repeated_conflict_is_a_refusal() {
        assert_eq!(register_with([409, 200]).await.unwrap(), 7);

        let refusal = register_with([409, 409]).await.unwrap_err();
        assert_eq!(refusal.code(), codes::message::REGISTRY_REFUSED);
    }
}
