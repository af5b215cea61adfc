//! A schema registry that keeps everything in memory.

use std::process::Command;
use std::time::{Duration, Instant};

use axum::{
    Router,
    http::{HeaderMap, Method, StatusCode, Uri},
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::process::{ServerProcess, log_end};
use super::{Authority, HttpsServer, START_BOUND, https::logs_in, servers_folder};
use crate::error::{Result, TestbedError};
use crate::port::PortLease;

const NAME: &str = "registry";
/// Where `deploy/servers registry` puts it, below the directory of all servers.
const HOME: &str = "registry-2.3.1.Final";
/// The path of the Confluent-compatible API.
const API: &str = "/apis/ccompat/v6";

/// Apicurio's schema registry, asked as Confluent's is. Dropping it ends it.
#[derive(Debug)]
pub struct SchemaRegistry {
    process: ServerProcess,
    folder: TempDir,
    port: PortLease,
}

impl SchemaRegistry {
    /// Starts one and waits until it answers.
    pub async fn start() -> Result<Self> {
        let home = servers_folder().join(HOME);
        if !home.is_dir() {
            return Err(TestbedError::NotInstalled {
                kind: NAME,
                path: home.display().to_string(),
                argument: NAME,
            });
        }
        let _timer = super::StartTimer::new(NAME);
        let folder = super::scratch::folder()?;
        let port = PortLease::take()?;
        let mut command = Command::new("java");
        command
            .args(super::jvm::QUICK_START)
            .args(["-Xmx256M", "-Dquarkus.http.host=127.0.0.1"]);
        command.arg(format!("-Dquarkus.http.port={}", port.port()));
        command.arg("-cp").arg(format!("{0}/*:{0}/lib/*", home.display()));
        command.arg("io.quarkus.runner.GeneratedMain");
        let process = ServerProcess::spawn(NAME, &command, folder.path(), &folder.path().join("log"))?;
        let mut registry = Self {
            process,
            folder,
            port,
        };
        registry.wait_ready().await?;
        Ok(registry)
    }

    /// The registry's address, as `kafka.registry` takes it.
    pub fn address(&self) -> String {
        format!("http://127.0.0.1:{}{API}", self.port.port())
    }

    /// A proxy before it that speaks HTTPS and wants basic authentication as `user:password`, which this registry cannot do by itself.
    pub async fn behind_login(
        &self,
        authority: &Authority,
        login: &'static str,
    ) -> anyhow::Result<HttpsServer> {
        let port = self.port.port();
        let answer = move |method: Method, uri: Uri, headers: HeaderMap, body: String| async move {
            if !logs_in(&headers, login) {
                return (
                    StatusCode::UNAUTHORIZED,
                    r#"{"error_code":401,"message":"Unauthorized"}"#.to_owned(),
                );
            }
            let request = json_request(&method, &uri.to_string(), &body);
            match exchange(port, &request).await {
                Ok(body) => (StatusCode::OK, body),
                Err(error) => (StatusCode::BAD_GATEWAY, error.to_string()),
            }
        };
        HttpsServer::start(authority, Router::new().fallback(answer)).await
    }

    /// The registry's response to a GET of a path such as `/subjects`.
    pub async fn get(&self, path: &str) -> Result<String> {
        let request = format!("GET {API}{path} HTTP/1.0\r\nHost: localhost\r\n\r\n");
        exchange(self.port.port(), &request).await
    }

    /// Sets a subject's compatibility level, such as `BACKWARD` or `NONE`.
    pub async fn set_compatibility(&self, subject: &str, level: &str) -> Result<()> {
        let body = format!(r#"{{"compatibility":"{level}"}}"#);
        let request = json_request(&Method::PUT, &format!("/config/{subject}"), &body);
        exchange(self.port.port(), &request).await.map(drop)
    }

    async fn wait_ready(&mut self) -> Result<()> {
        let end = Instant::now() + START_BOUND;
        let log = self.folder.path().join("log");
        while self.get("/subjects").await.is_err() {
            if let Some(status) = self.process.exited()? {
                let detail = format!("{status}; end of its log:\n{}", log_end(&log));
                return Err(TestbedError::program("the registry ended while starting", detail));
            }
            if Instant::now() > end {
                return Err(TestbedError::Timeout {
                    what: "an answer of the registry".to_owned(),
                    seconds: START_BOUND.as_secs(),
                    log: log_end(&log),
                });
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }
}

fn json_request(method: &Method, path: &str, body: &str) -> String {
    format!(
        "{method} {API}{path} HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// The body of the answer to a request, if that is a success.
async fn exchange(port: u16, request: &str) -> Result<String> {
    let broken = |e: std::io::Error| TestbedError::program("asking the registry", e.to_string());
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.map_err(broken)?;
    stream.write_all(request.as_bytes()).await.map_err(broken)?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.map_err(broken)?;
    match answer.split_once("\r\n\r\n") {
        Some((head, body)) if head.contains(" 200 ") => Ok(body.to_owned()),
        _ => Err(TestbedError::program("asking the registry", answer)),
    }
}
