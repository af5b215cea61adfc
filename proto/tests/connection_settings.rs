//! Tests the declarations of connection settings.

use std::collections::BTreeSet;

use oms_proto::{
    CONNECTION_SETTINGS, ConnectionSetting,
    v1::{Connection, DataSourceKind, SettingType, TlsMode, UpdateDataSourceRequest},
};
use prost::Message as _;
use prost_types::FileDescriptorSet;

fn fields_of(message: &str) -> BTreeSet<String> {
    let set = FileDescriptorSet::decode(oms_proto::DESCRIPTORS).unwrap();
    let file = set.file.iter().find(|f| f.name() == "oms/v1/datasource.proto");
    let found = file.unwrap().message_type.iter().find(|m| m.name() == message);
    found.unwrap().field.iter().map(|f| f.name().to_owned()).collect()
}

fn names(keep: impl Fn(&ConnectionSetting) -> bool) -> BTreeSet<String> {
    let kept = CONNECTION_SETTINGS.iter().filter(|setting| keep(setting));
    kept.map(|setting| setting.name.to_owned()).collect()
}

fn sample(setting: &ConnectionSetting) -> &'static str {
    setting.choices.last().copied().unwrap_or("7")
}

fn of_kind(kind: DataSourceKind) -> Connection {
    Connection {
        kind: kind as i32,
        ..Default::default()
    }
}

#[test]
fn every_field_is_declared_once() {
    assert_eq!(names(|_| true).len(), CONNECTION_SETTINGS.len());
    assert_eq!(names(|s| !s.is_secret()), fields_of("Connection"));
    let mut update = fields_of("UpdateDataSourceRequest");
    update.retain(|name| !["name", "version", "remarks"].contains(&name.as_str()));
    assert_eq!(names(ConnectionSetting::is_changeable), update);
    for request in ["CreateDataSourceRequest", "TestDataSourceRequest"] {
        assert!(names(ConnectionSetting::is_secret).is_subset(&fields_of(request)));
    }
    for (at, setting) in CONNECTION_SETTINGS.iter().enumerate() {
        let name = setting.name;
        assert!(
            !setting.label.contains(&"") && !setting.help.contains(&""),
            "{name}"
        );
        let is_choice = setting.value_type == SettingType::Choice;
        assert_eq!(is_choice, !setting.choices.is_empty(), "{name}");
        if let Some((other, _)) = setting.depends_on {
            assert!(
                CONNECTION_SETTINGS[..at].iter().any(|s| s.name == other),
                "{name}"
            );
        }
    }
    let host = ConnectionSetting::named("host").unwrap();
    assert_eq!(host.kinds.len(), DataSourceKind::NAMES.len());
}

#[test]
fn a_kind_refuses_exactly_the_settings_that_it_lacks() {
    for name in DataSourceKind::NAMES {
        let kind = DataSourceKind::from_name(name).unwrap();
        for setting in CONNECTION_SETTINGS
            .iter()
            .filter(|s| !s.is_secret() && s.name != "kind")
        {
            let mut connection = of_kind(kind);
            assert!(setting.set(&mut connection, &setting.default_for(kind)));
            assert_eq!(connection.check_settings(), Ok(()));
            assert!(setting.set(&mut connection, sample(setting)));
            let expected = (!setting.belongs_to(kind)).then_some(setting.name);
            assert_eq!(connection.misplaced_setting(), expected, "{name}");
        }
    }
    let connection = Connection {
        standby_host: "h".into(),
        ..of_kind(DataSourceKind::Postgres)
    };
    assert_eq!(
        connection.check_settings().unwrap_err(),
        "standby_host: postgres does not take it, only mysql and mariadb; leave it out"
    );
}

#[test]
fn an_update_changes_what_it_names() {
    for setting in CONNECTION_SETTINGS.iter().filter(|s| s.is_changeable()) {
        let (mut updated, mut expected) = (Connection::default(), Connection::default());
        let mut request = UpdateDataSourceRequest::default();
        assert!(setting.set_in_update(&mut request, sample(setting)));
        updated.apply(&request);
        assert_eq!(setting.set(&mut expected, sample(setting)), !setting.is_secret());
        assert_eq!(updated, expected, "{}", setting.name);
    }
    let mut connection = Connection {
        tls: TlsMode::Verify as i32,
        tls_ca_pem: "roots".into(),
        changefeed_kafka: "brokers".into(),
        changefeed_topic: "changes".into(),
        changefeed_time_zone: "UTC".into(),
        ..Default::default()
    };
    connection.apply(&UpdateDataSourceRequest {
        tls: Some(0),
        changefeed_kafka: Some(String::new()),
        capture: Some(99),
        ..Default::default()
    });
    let expected = Connection {
        tls_ca_pem: "roots".into(),
        capture: 99,
        ..Default::default()
    };
    assert_eq!(connection, expected);
}
