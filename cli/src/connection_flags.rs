//! The flags of connection settings, derived from their declarations.

use std::collections::BTreeMap;

use clap::{
    Arg, ArgMatches, Args, Command, FromArgMatches,
    builder::{PossibleValuesParser, TypedValueParser as _},
};
use oms_proto::{CONNECTION_SETTINGS, ConnectionSetting, v1::SettingType};

use crate::{client::Context, connection::certificates, error::CliError, password::secret_of};

/// Setting values as text, by setting name.
pub(crate) type SettingValues = BTreeMap<&'static str, String>;

/// The flags that were given: of a new connection, or with `UPDATE` of a change to a stored one.
#[derive(Debug, Default)]
pub(crate) struct ConnectionFlags<const UPDATE: bool>(SettingValues);

impl<const UPDATE: bool> ConnectionFlags<UPDATE> {
    fn offered() -> impl Iterator<Item = &'static ConnectionSetting> {
        CONNECTION_SETTINGS
            .iter()
            .filter(|setting| setting.flag.is_some() && (!UPDATE || setting.is_changeable()))
    }

    /// The values that are not secret. Files are read.
    pub(crate) fn values(&self) -> Result<SettingValues, CliError> {
        let mut values = SettingValues::new();
        for setting in CONNECTION_SETTINGS.iter().filter(|setting| !setting.is_secret()) {
            if let Some(given) = self.0.get(setting.name) {
                values.insert(setting.name, content(setting, given)?);
            }
        }
        Ok(values)
    }

    /// The secrets other than the password, from their files, their variables or the terminal.
    pub(crate) async fn secrets(&self, context: &Context) -> Result<SettingValues, CliError> {
        let mut secrets = SettingValues::new();
        for setting in CONNECTION_SETTINGS {
            if !setting.is_secret() {
                continue;
            }
            let given = self.0.get(setting.name).map(String::as_str);
            let owner = setting.depends_on.and_then(|(name, _)| self.0.get(name));
            let is_needed = given.is_some() || owner.is_some_and(|text| !text.is_empty());
            if setting.value_type == SettingType::Pem {
                if let Some(path) = given {
                    secrets.insert(setting.name, content(setting, path)?);
                }
            } else if is_needed {
                secrets.insert(setting.name, secret_of(setting, given, context).await?);
            }
        }
        Ok(secrets)
    }
}

/// The value that a flag's text stands for.
fn content(setting: &ConnectionSetting, given: &str) -> Result<String, CliError> {
    if setting.value_type != SettingType::Pem || given.is_empty() {
        return Ok(given.to_owned());
    }
    if setting.name == "tls_ca_pem" {
        return certificates(given.into());
    }
    let (flag, _) = setting.flag.unwrap_or_default();
    std::fs::read_to_string(given).map_err(CliError::io(format!("--{flag} {given}")))
}

fn argument(setting: &'static ConnectionSetting, is_update: bool) -> Arg {
    let (flag, value_name) = setting.flag.unwrap_or_default();
    let [help, _] = setting.help;
    let mut help = match setting.value_type {
        SettingType::Pem => format!("{help}; read from a file"),
        _ if setting.is_secret() => format!("{help}; read from this environment variable"),
        _ => help.to_owned(),
    };
    // An update keeps what it does not name, whatever the default of the kind is.
    let has_default = !is_update || setting.kind_default.is_none();
    if let Some(note) = setting.default_note.filter(|_| has_default) {
        help = format!("{help} [default: {note}]");
    }
    let mut arg = Arg::new(setting.name)
        .long(flag)
        .value_name(value_name)
        .help(help)
        .allow_hyphen_values(setting.allows_hyphen);
    if let Some(heading) = setting.heading {
        arg = arg.help_heading(heading);
    }
    if let Some((owner, _)) = setting.depends_on
        && setting.is_secret()
        && setting.value_type == SettingType::Pem
    {
        arg = arg.requires(owner);
    }
    match setting.value_type {
        SettingType::Choice => arg.value_parser(PossibleValuesParser::new(setting.choices)),
        SettingType::Number => {
            let (least, most) = setting.range;
            let number = clap::value_parser!(u32).range(i64::from(least)..=i64::from(most));
            arg.value_parser(number.map(|value: u32| value.to_string()))
        }
        _ => arg,
    }
}

impl<const UPDATE: bool> Args for ConnectionFlags<UPDATE> {
    fn augment_args(mut command: Command) -> Command {
        for setting in Self::offered() {
            let arg = argument(setting, UPDATE);
            command = command.arg(match setting.name {
                "kind" => arg.requires("host"),
                "host" if !UPDATE => arg.requires("kind"),
                _ => arg,
            });
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const UPDATE: bool> FromArgMatches for ConnectionFlags<UPDATE> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Self::default();
        flags.update_from_arg_matches(matches)?;
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for setting in Self::offered() {
            if let Some(text) = matches.get_one::<String>(setting.name) {
                self.0.insert(setting.name, text.clone());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{Connection, DataSourceKind, TlsMode};

    use super::*;

    fn parse<const UPDATE: bool>(line: &str) -> Result<ConnectionFlags<UPDATE>, clap::Error> {
        let command = ConnectionFlags::<UPDATE>::augment_args(Command::new("x").no_binary_name(true));
        ConnectionFlags::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)
    }

    #[test]
    fn flags_win_over_the_url_and_the_url_over_the_defaults() {
        let flags = parse::<false>("--user oms --changefeed-time-zone -05:00").unwrap();
        let (connection, password) = flags.connection(Some("tidb://ann:pw@db/shop")).unwrap();
        let expected = Connection {
            kind: DataSourceKind::from_name("tidb").unwrap() as i32,
            host: "db".into(),
            port: 4000,
            user: "oms".into(),
            tls: TlsMode::Prefer as i32,
            database: "shop".into(),
            changefeed_time_zone: "-05:00".into(),
            ..Default::default()
        };
        assert_eq!((connection, password.as_deref()), (expected, Some("pw")));
        let flags = parse::<false>("--kind postgres --host db:6432").unwrap();
        let (connection, _) = flags.connection(None).unwrap();
        assert_eq!((connection.port, connection.user.as_str()), (6432, "postgres"));
    }

    #[test]
    fn a_login_that_sends_its_secret_gets_tls_unless_a_mode_is_named() {
        for (login, expected) in [
            ("--sasl plain", TlsMode::Verify),
            ("--sasl oauthbearer", TlsMode::Verify),
            ("--sasl plain --tls disable", TlsMode::Disable),
            ("--sasl scram_sha_512", TlsMode::Disable),
        ] {
            let flags = parse::<false>(&format!("--kind kafka --host b --user u {login}")).unwrap();
            let (connection, _) = flags.connection(None).unwrap();
            assert_eq!(connection.tls(), expected, "{login}");
        }
    }

    #[test]
    fn wrong_flags_are_refused() {
        for line in [
            "--host db",
            "--kind mysql",
            "--port 0",
            "--port 65536",
            "--tls on",
            "--tls-key k",
        ] {
            assert!(parse::<false>(line).is_err(), "{line}");
        }
        for line in ["--kind mysql", "--database shop", "--broker-version 0.9"] {
            assert!(parse::<true>(line).is_err(), "{line}");
        }
        let values = parse::<true>("--host db --tls-ca=").unwrap().values().unwrap();
        assert_eq!(
            (values["host"].as_str(), values["tls_ca_pem"].as_str()),
            ("db", "")
        );
    }
}
