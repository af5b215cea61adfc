//! OMS API actions that create data sources.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use oms_core::codes;
use oms_proto::{
    error_of,
    v1::{Connection, CreateDataSourceRequest, DataSourceKind, GetDataSourceRequest, SaslMechanism, TlsMode},
};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::{
    api::LocalApiClient,
    fields::{RequestFields, invalid},
};

pub(super) async fn mysql(api: &LocalApiClient, r: RequestFields<'_>) -> Result<Value, Status> {
    mysql_or_mariadb(api, r, "").await
}

/// OMS stores two data sources and returns both ids. Here the replica is the `standby_host` of one.
pub(super) async fn mysql_with_standby(api: &LocalApiClient, r: RequestFields<'_>) -> Result<Value, Status> {
    let (primary, standby) = (r.get("master"), r.get("slave"));
    if primary.is_empty() {
        return Err(invalid("master is missing"));
    }
    if standby.is_empty() {
        let id = mysql(api, primary).await?;
        return Ok(json!([id]));
    }
    for key in ["username", "password"] {
        if standby.text(key) != primary.text(key) {
            return Err(invalid(format!(
                "slave.{key} differs from master.{key}: omsnode uses one account at both servers"
            )));
        }
    }
    let host = standby.required("ip")?;
    let address = match standby.number("port")? {
        0 => host,
        port if host.contains(':') && !host.starts_with('[') => format!("[{host}]:{port}"),
        port => format!("{host}:{port}"),
    };
    let id = mysql_or_mariadb(api, primary, &address).await?;
    Ok(json!([id, id]))
}

/// OMS has one type for both, so MariaDB is tried if the server is not MySQL.
async fn mysql_or_mariadb(
    api: &LocalApiClient,
    r: RequestFields<'_>,
    standby: &str,
) -> Result<Value, Status> {
    let connection = |kind: &str| {
        database(r, kind).map(|connection| Connection {
            standby_host: standby.to_owned(),
            ..connection
        })
    };
    let refusal = match create(api, r, connection("mysql")?).await {
        Err(status) if status.code() == Code::InvalidArgument => status,
        created => return created,
    };
    match create(api, r, connection("mariadb")?).await {
        Err(status) if status.code() == Code::InvalidArgument => Err(refusal),
        created => created,
    }
}

pub(super) async fn oceanbase(api: &LocalApiClient, r: RequestFields<'_>) -> Result<Value, Status> {
    create(api, r, database(r, "oceanbase")?).await
}

pub(super) async fn tidb(api: &LocalApiClient, r: RequestFields<'_>) -> Result<Value, Status> {
    let mut connection = tidb_connection(r)?;
    if !connection.changefeed_kafka.is_empty() {
        // OMS sends its id, and a connection holds its name.
        let name = std::mem::take(&mut connection.changefeed_kafka);
        let kafka = api
            .data_sources()
            .get_data_source(GetDataSourceRequest { name })
            .await?;
        connection.changefeed_kafka = kafka.into_inner().name;
    }
    create(api, r, connection).await
}

pub(super) async fn kafka(api: &LocalApiClient, r: RequestFields<'_>) -> Result<Value, Status> {
    create(api, r, kafka_connection(r)?).await
}

fn kind_named(name: &str) -> Result<DataSourceKind, Status> {
    DataSourceKind::from_name(name).ok_or_else(|| invalid("no kind of data source fits"))
}

fn database(r: RequestFields<'_>, kind: &str) -> Result<Connection, Status> {
    let kind = kind_named(kind)?;
    let mut user = r.required("username")?;
    for (sign, part) in [('@', r.text("tenant")), ('#', r.text("cluster"))] {
        if !part.is_empty() && !user.contains(sign) {
            user = format!("{user}{sign}{part}");
        }
    }
    Ok(Connection {
        kind: kind as i32,
        host: r.required("ip")?,
        port: u32::try_from(r.number("port")?).map_err(|_| invalid("port is too high"))?,
        user,
        tls: kind.conventions().tls as i32,
        database: r.text("schema"),
        ..Connection::default()
    })
}

fn tidb_connection(r: RequestFields<'_>) -> Result<Connection, Status> {
    let mut connection = database(r, "tidb")?;
    if !(r.text("kafkaId").is_empty() && r.text("kafkaTopic").is_empty()) {
        connection.changefeed_kafka = r.required("kafkaId")?;
        connection.changefeed_topic = r.required("kafkaTopic")?;
        // OMS has no such field. A guessed zone would shift every TIMESTAMP.
        connection.changefeed_time_zone = r.required("timeZone").map_err(|_| {
            invalid("timeZone is missing: add TiCDC's time zone (its --tz), such as \"Asia/Shanghai\"")
        })?;
    }
    Ok(connection)
}

fn kafka_connection(r: RequestFields<'_>) -> Result<Connection, Status> {
    let mut connection = Connection {
        kind: kind_named("kafka")? as i32,
        host: r.required("endpoint")?,
        port: 9092,
        tls: TlsMode::Disable as i32,
        ..Connection::default()
    };
    if r.flag("enableSSL")? {
        if !r.text("certSSLId").is_empty() {
            return Err(invalid(
                "certSSLId is not supported: give the certificate to `omsnode datasource create`",
            ));
        }
        connection.set_tls(TlsMode::Verify);
    }
    if r.flag("enableSASL")? {
        connection.set_sasl(match r.text("saslMechanism").replace('-', "_").as_str() {
            "PLAIN" => SaslMechanism::Plain,
            "SCRAM_SHA_256" => SaslMechanism::ScramSha256,
            "SCRAM_SHA_512" => SaslMechanism::ScramSha512,
            _ => {
                return Err(invalid(
                    "saslMechanism is none of PLAIN, SCRAM_SHA_256, SCRAM_SHA_512",
                ));
            }
        });
        connection.user = r.required("username")?;
    }
    Ok(connection)
}

/// The password that `given` encodes, if it is Base64 of printable text.
fn decoded(given: &str) -> Option<String> {
    let bytes = STANDARD.decode(given.replace(['\r', '\n'], "")).ok()?;
    String::from_utf8(bytes)
        .ok()
        .filter(|text| !text.is_empty() && !text.contains(char::is_control))
}

/// OMS's clients send the password in Base64, others as it is. Where it can be either, the server's login decides.
async fn create(api: &LocalApiClient, r: RequestFields<'_>, connection: Connection) -> Result<Value, Status> {
    let given = if connection.user.is_empty() {
        String::new()
    } else {
        r.text("password")
    };
    let mut refusal = None;
    if let Some(password) = decoded(&given) {
        match store(api, r, connection.clone(), password).await {
            Err(status) if status.code() == Code::FailedPrecondition => refusal = Some(status),
            created => return created,
        }
    }
    match (store(api, r, connection, given).await, refusal) {
        // The decoded password may have been right, and refused for another reason.
        (Err(status), Some(first)) if is_access_denied(&status) => Err(first),
        (created, _) => created,
    }
}

fn is_access_denied(status: &Status) -> bool {
    let code = error_of(status).code;
    code == codes::src::ACCESS_DENIED.as_str() || code == codes::dst::ACCESS_DENIED.as_str()
}

async fn store(
    api: &LocalApiClient,
    r: RequestFields<'_>,
    connection: Connection,
    password: String,
) -> Result<Value, Status> {
    let request = CreateDataSourceRequest {
        name: r.required("name")?,
        connection: Some(connection),
        password,
        remarks: r.text("description"),
        region: r.text("region"),
        ..Default::default()
    };
    let mut client = api.data_sources();
    let created = Box::pin(client.create_data_source(request)).await?;
    Ok(created.into_inner().id.into())
}

#[cfg(test)]
mod tests {
    use super::{super::json::JsonValue, *};

    fn converted(
        convert: fn(RequestFields<'_>) -> Result<Connection, Status>,
        body: &str,
    ) -> Result<Connection, String> {
        let body: JsonValue<'_> = serde_json::from_str(body).unwrap();
        convert(RequestFields(&body)).map_err(|status| status.message().to_owned())
    }

    #[test]
    fn only_base64_of_printable_text_is_decoded() {
        assert_eq!(decoded("c2VjcmV0").as_deref(), Some("secret"));
        assert_eq!(decoded("5a+G56CB\n").as_deref(), Some("密码"));
        for plain in ["", "secret", "password", "AAAA", "p@ss word"] {
            assert_eq!(decoded(plain), None, "{plain}");
        }
    }

    #[test]
    fn kafka_keeps_its_login_and_encryption() {
        let body = r#"{"endpoint": "a:1,b:2", "enableSSL": true, "enableSASL": true, "saslMechanism": "SCRAM_SHA_256", "username": "u"}"#;
        let c = converted(kafka_connection, body).unwrap();
        assert_eq!(
            (c.host.as_str(), c.user.as_str(), c.tls(), c.sasl()),
            ("a:1,b:2", "u", TlsMode::Verify, SaslMechanism::ScramSha256)
        );
        let refusal = converted(kafka_connection, &body.replace("SCRAM_SHA_256", "GSSAPI")).unwrap_err();
        assert!(refusal.contains("saslMechanism"), "{refusal}");
    }

    #[test]
    fn a_changefeed_needs_its_time_zone() {
        let body = r#"{"ip": "h", "port": 4000, "userName": "u", "kafkaId": "k", "kafkaTopic": "t", "timeZone": "UTC"}"#;
        let c = converted(tidb_connection, body).unwrap();
        assert_eq!(
            [c.changefeed_kafka, c.changefeed_topic, c.changefeed_time_zone],
            ["k", "t", "UTC"]
        );
        let refusal = converted(tidb_connection, &body.replace("UTC", "")).unwrap_err();
        assert!(refusal.contains("timeZone"), "{refusal}");
    }
}
