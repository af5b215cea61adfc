//! Parses data source URLs and `HOST:PORT` addresses.

use oms_proto::{
    ConnectionSetting,
    v1::{DataSourceKind, TlsMode},
};
use percent_encoding::percent_decode_str;

/// `KIND://[USER[:PASSWORD]@]HOST[:PORT][/DATABASE][?tls=MODE&redo_log=WHERE]`. It has no `Debug`, because it holds a password.
pub(crate) struct ConnectionUrl {
    pub(crate) kind: DataSourceKind,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    /// With its port, if it has one.
    pub(crate) host: String,
    pub(crate) database: Option<String>,
    pub(crate) tls: Option<TlsMode>,
    pub(crate) redo_log: Option<String>,
}

impl ConnectionUrl {
    /// Reads a URL. The account ends at the last `@`, so that OceanBase's `user@tenant#cluster` and most passwords need no
    /// percent-encoding; a strict URL parser would cut them at the `#`.
    ///
    /// # Errors
    /// A description of the error, without any part of the text, which may be a password.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let form = || {
            let kinds = DataSourceKind::NAMES.join(", ");
            format!("a URL is KIND://USER:PASSWORD@HOST:PORT/DATABASE, where KIND is one of {kinds}")
        };
        let (scheme, rest) = text.split_once("://").ok_or_else(form)?;
        // libpq takes both spellings.
        let scheme = if scheme == "postgresql" {
            "postgres"
        } else {
            scheme
        };
        let kind = DataSourceKind::from_name(scheme).ok_or_else(form)?;
        let (account, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = account
            .split_once(':')
            .map_or((account, None), |(u, p)| (u, Some(p)));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (host, database) = rest.split_once('/').unwrap_or((rest, ""));
        if host.is_empty() {
            return Err(form());
        }

        let takes_redo_log =
            ConnectionSetting::named("redo_log").is_some_and(|setting| setting.belongs_to(kind));
        let mut tls = None;
        let mut redo_log = None;
        for option in query.split_terminator('&') {
            match option.split_once('=') {
                Some(("tls", mode)) if tls.is_none() => {
                    tls = Some(TlsMode::from_name(mode).ok_or_else(known_options)?);
                }
                Some(("redo_log", text)) if redo_log.is_none() && takes_redo_log => {
                    redo_log = Some(decoded(text)?);
                }
                _ => return Err(known_options()),
            }
        }

        let named = |part: &str| (!part.is_empty()).then(|| decoded(part)).transpose();
        Ok(Self {
            kind,
            user: named(user)?,
            password: password.map(decoded).transpose()?,
            host: host.to_owned(),
            database: named(database)?,
            tls,
            redo_log,
        })
    }
}

fn known_options() -> String {
    let modes = TlsMode::NAMES.join(", ");
    format!("the options of a URL are tls=MODE, with one of {modes}, and for oceanbase redo_log=WHERE")
}

fn decoded(part: &str) -> Result<String, String> {
    let text = percent_decode_str(part).decode_utf8();
    text.map(String::from)
        .map_err(|_| "the URL is not UTF-8 text once it is decoded; write a percent sign as %25".to_owned())
}

/// Takes the port off `HOST:PORT` or `[IPV6]:PORT`. A bare IPv6 address has none, and in a list each address keeps its own.
///
/// # Errors
/// When the port is none, or another one than `port`.
pub(crate) fn split_host(
    kind: DataSourceKind,
    text: &str,
    port: Option<u16>,
) -> Result<(String, Option<u16>), String> {
    let bracketed = text.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let (host, written) = match (bracketed, text.split_once(':')) {
        _ if kind.conventions().host_list => (text, None),
        (Some((host, rest)), _) => (host, (!rest.is_empty()).then(|| rest.trim_start_matches(':'))),
        (None, Some((host, written))) if !written.contains(':') => (host, Some(written)),
        _ => (text, None),
    };
    let Some(written) = written else {
        return Ok((host.to_owned(), port));
    };
    let written = written.parse::<u16>().ok().filter(|port| *port > 0);
    let written = written.ok_or("the port after the host is not a number from 1 to 65535")?;
    if port.is_some_and(|port| port != written) {
        return Err("the host and --port name different ports".to_owned());
    }
    Ok((host.to_owned(), Some(written)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(name: &str) -> DataSourceKind {
        DataSourceKind::from_name(name).unwrap()
    }

    #[test]
    fn accounts_need_no_encoding() {
        let url = ConnectionUrl::parse("oceanbase://oms@shop#eu:p@s:s/w?%25@db:2883/b%C3%BCcher?tls=require")
            .unwrap();
        assert_eq!((url.kind, url.host.as_str()), (kind("oceanbase"), "db:2883"));
        assert_eq!(url.user.as_deref(), Some("oms@shop#eu"));
        assert_eq!(url.password.as_deref(), Some("p@s:s/w?%"));
        assert_eq!(url.database.as_deref(), Some("bücher"));
        assert_eq!(url.tls.unwrap().name(), "require");

        let bare = ConnectionUrl::parse("mysql://db/").unwrap();
        assert_eq!((bare.user, bare.password, bare.database), (None, None, None));
    }

    #[test]
    fn only_oceanbase_takes_the_option_redo_log() {
        let url = ConnectionUrl::parse("oceanbase://db?redo_log=a:1,b:2&tls=require").unwrap();
        assert_eq!(url.redo_log.as_deref(), Some("a:1,b:2"));
        assert_eq!(url.tls, Some(TlsMode::Require));

        assert!(ConnectionUrl::parse("mysql://db?redo_log=off").is_err());
        assert!(ConnectionUrl::parse("oceanbase://db?redo_log=off&redo_log=auto").is_err());
    }

    #[test]
    fn a_refusal_shows_no_password() {
        for text in [
            "u:secret@h",
            "oracle://u:secret@h",
            "mysql://u:secret@",
            "mysql://h?password=secret",
        ] {
            let error = ConnectionUrl::parse(text).err().unwrap();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn ports_are_taken_off_single_hosts() {
        for (name, text, host, port) in [
            ("mysql", "db:3307", "db", Some(3307)),
            ("mysql", "db", "db", None),
            ("mysql", "[::1]:3307", "::1", Some(3307)),
            ("mysql", "::1", "::1", None),
            ("kafka", "a:9093", "a:9093", None),
            ("tidb", "db:4001", "db", Some(4001)),
            ("hbase", "a,b:2181", "a,b:2181", None),
        ] {
            assert_eq!(split_host(kind(name), text, None), Ok((host.to_owned(), port)));
        }
        assert!(split_host(kind("mysql"), "db:x", None).is_err());
        assert!(split_host(kind("mysql"), "db:1", Some(2)).is_err());
    }
}
