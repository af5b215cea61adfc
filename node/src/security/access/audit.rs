//! Builds and stores the audit log entry of an API call.

use std::{fmt::Write as _, sync::OnceLock, time::Duration};

use oms_meta::{RESULT_UNKNOWN, operation};
use oms_proto::{meta::change_operations::Change, v1::AuditEntry};
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, Value};

use super::Principal;
use crate::metadata::Metadata;

/// How long a call waits for its entry to be stored.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// Fields whose values are left out. Statements may hold passwords and rows.
const REDACTED_FIELDS: [&str; 12] = [
    "password",
    "old_password",
    "secret",
    "url",
    "registry",
    "tls_ca_pem",
    "tls_cert_pem",
    "tls_key_pem",
    "oauth_token_url",
    "registry_password",
    "statements",
    "query_log",
];
/// Bytes of a request's description after which no further field is added.
const MAX_DESCRIPTION_BYTES: usize = 1_000;

/// The audit log entry of one API call.
pub(crate) struct CallAudit<'m> {
    metadata: &'m Metadata,
    entry: AuditEntry,
}

impl<'m> CallAudit<'m> {
    pub(crate) fn new(metadata: &'m Metadata, principal: &Principal, call: &str, request: String) -> Self {
        let entry = AuditEntry {
            id: uuid::Uuid::now_v7().simple().to_string(),
            at_ms: metadata.now_ms(),
            user: principal.user.name.clone(),
            department: principal.user.department.clone(),
            address: principal
                .address
                .map(|address| address.ip().to_canonical().to_string())
                .unwrap_or_default(),
            node: metadata.node_id(),
            call: call.to_owned(),
            request,
            result: RESULT_UNKNOWN.to_owned(),
        };
        Self { metadata, entry }
    }

    /// Stores it before the call, so that a node that is lost in the middle leaves no change without an entry.
    pub(crate) async fn begin(&self) {
        self.store().await;
    }

    /// Stores it with `ok` or an error's code, and writes it to the node's log.
    pub(crate) async fn end(mut self, result: &str) {
        result.clone_into(&mut self.entry.result);
        let AuditEntry {
            user,
            address,
            call,
            request,
            ..
        } = &self.entry;
        tracing::info!(user, address, call, request, result, "audit");
        self.store().await;
    }

    /// Without a leader nothing is changed either.
    async fn store(&self) {
        if self.metadata.leader().is_none() {
            return;
        }
        let storing = self
            .metadata
            .propose(operation(Change::PutAuditEntry(self.entry.clone())));
        if !matches!(tokio::time::timeout(STORE_TIMEOUT, storing).await, Ok(Ok(_))) {
            tracing::warn!(call = self.entry.call, "the audit entry may not be stored");
        }
    }
}

/// The fields of the request in a gRPC body that are set, without secrets; `None` for a dry run.
pub(super) fn describe(service: &str, method: &str, body: &[u8]) -> Option<String> {
    // A flag and a length, then the message.
    let message = body
        .split_first_chunk::<5>()
        .and_then(|([_, length @ ..], rest)| rest.get(..u32::from_be_bytes(*length) as usize));
    let Some(request) = input_of(service, method)
        .zip(message)
        .and_then(|(input, message)| DynamicMessage::decode(input, message).ok())
    else {
        return Some("(cannot be decoded)".to_owned());
    };
    if request.has_field_by_name("dry_run") {
        return None;
    }
    let mut text = String::new();
    fields(&request, "", &mut text);
    Some(text.trim_start().to_owned())
}

/// The type of a call's request.
pub(super) fn input_of(service: &str, method: &str) -> Option<prost_reflect::MessageDescriptor> {
    static POOL: OnceLock<DescriptorPool> = OnceLock::new();
    let pool = POOL.get_or_init(|| DescriptorPool::decode(oms_proto::DESCRIPTORS).unwrap_or_default());
    let service = pool.get_service_by_name(service)?;
    let found = service.methods().find(|known| known.name() == method);
    found.map(|method| method.input())
}

fn fields(message: &DynamicMessage, prefix: &str, text: &mut String) {
    for (field, found) in message.fields() {
        value(&field, found, &format!("{prefix}{}", field.name()), text);
    }
}

fn value(field: &FieldDescriptor, found: &Value, path: &str, text: &mut String) {
    if text.len() > MAX_DESCRIPTION_BYTES {
        return;
    }
    let shown = match (found, field.kind()) {
        _ if REDACTED_FIELDS.contains(&field.name()) => "(hidden)".to_owned(),
        (Value::Message(inner), _) => return fields(inner, &format!("{path}."), text),
        (Value::List(items), _) => return items.iter().for_each(|item| value(field, item, path, text)),
        (Value::EnumNumber(number), Kind::Enum(names)) => {
            let prefix = names.default_value().name().replace("UNSPECIFIED", "");
            names.get_value(*number).map_or_else(
                || number.to_string(),
                |known| known.name().trim_start_matches(&prefix).to_lowercase(),
            )
        }
        (Value::String(words), _) => format!("{:?}", words.chars().take(200).collect::<String>()),
        (other, _) => other.to_string(),
    };
    // Writing to a string cannot fail.
    let _ = write!(text, " {path}={shown}");
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{Connection, CreateDataSourceRequest, SetProjectRequest};

    use super::*;

    fn body(message: &impl prost::Message) -> Vec<u8> {
        let bytes = message.encode_to_vec();
        [
            &[0][..],
            &u32::try_from(bytes.len()).unwrap().to_be_bytes(),
            &bytes,
        ]
        .concat()
    }

    #[test]
    fn requests_are_described_without_secrets() {
        let request = CreateDataSourceRequest {
            name: "a\nb".into(),
            password: "hunter2".into(),
            connection: Some(Connection {
                kind: 2,
                port: 3306,
                ..Default::default()
            }),
            ..Default::default()
        };
        let described = describe("oms.v1.DataSourceService", "CreateDataSource", &body(&request)).unwrap();
        assert_eq!(
            described,
            r#"name="a\nb" connection.kind=mariadb connection.port=3306 password=(hidden)"#
        );
        assert_eq!(
            describe("oms.v1.ProjectService", "SetProject", &[1]).unwrap(),
            "(cannot be decoded)"
        );
    }

    #[test]
    fn only_what_the_handler_takes_for_a_dry_run_is_one() {
        let request = |dry_run| {
            body(&SetProjectRequest {
                project: "p".into(),
                dry_run,
                ..Default::default()
            })
        };
        assert_eq!(
            describe("oms.v1.ProjectService", "SetProject", &request(true)),
            None
        );
        let followed = [request(false), request(true)[5..].to_vec()].concat();
        assert!(describe("oms.v1.ProjectService", "SetProject", &followed).is_some());
    }

    #[test]
    fn every_field_that_sounds_secret_is_hidden() {
        let pool = DescriptorPool::decode(oms_proto::DESCRIPTORS).unwrap();
        for message in pool.all_messages().filter(|m| m.package_name() == "oms.v1") {
            for field in message.fields().filter(|field| field.kind() == Kind::String) {
                let is_secret = ["password", "secret", "pem", "url"]
                    .iter()
                    .any(|word| field.name().contains(word));
                assert!(
                    !is_secret || REDACTED_FIELDS.contains(&field.name()),
                    "{}",
                    field.full_name()
                );
            }
        }
    }
}
