//! Parses an account's authentication and restrictions from `SHOW CREATE USER`, or from OceanBase's `mysql.user`.

use oms_core::Failure;
use oms_mysql_family::{
    connection::{Flavor, Side},
    precheck::account_name,
};
use oms_sql::{Dialect, Lexer, Token, TokenKind};

use crate::server::ServerSession;

/// Hashes that no password has.
const NO_NATIVE: &str = "*FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF";
const NO_SHA2: &str = "$A$005$THISISACOMBINATIONOFINVALIDSALTANDPASSWORDTHATMUSTNEVERBRBEUSED";
/// Plugins that take the empty password when they have no hash. Others, such as `auth_socket`, never have one.
const PASSWORD_PLUGINS: [&str; 3] = [
    "mysql_native_password",
    "caching_sha2_password",
    "sha256_password",
];

/// An account's means of authentication. It holds a hash, and so has no `Debug`.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) enum Password {
    /// Nobody can log in.
    #[default]
    Unset,
    Empty,
    /// The hash of `mysql_native_password`, which all kinds of server take.
    Native(String),
    /// The clause IDENTIFIED, for a server of the same kind.
    Other(String),
    /// A hash of an unknown kind, which cannot be given to another account.
    Opaque(String),
}

fn is_native_hash(text: &str) -> bool {
    let digits = text.strip_prefix('*');
    text.len() == NO_NATIVE.len() && digits.is_some_and(|h| h.bytes().all(|b| b.is_ascii_hexdigit()))
}

impl Password {
    /// The clauses that may give it to an account at another server, to be tried in order.
    pub(super) fn clauses(&self, from: Flavor, to: Flavor) -> Vec<String> {
        let native = |hash: &str| match to {
            Flavor::Mysql => format!("IDENTIFIED WITH mysql_native_password AS '{hash}'"),
            _ => format!("IDENTIFIED BY PASSWORD '{hash}'"),
        };
        match self {
            Self::Unset if to == Flavor::Mysql => vec![
                format!("IDENTIFIED WITH caching_sha2_password AS '{NO_SHA2}'"),
                native(NO_NATIVE),
            ],
            Self::Unset => vec![native(NO_NATIVE)],
            Self::Empty => vec!["IDENTIFIED BY ''".to_owned()],
            Self::Native(hash) => vec![native(hash)],
            // Older servers print the bytes of a hash as text.
            Self::Other(clause) if from == to && !clause.contains(char::REPLACEMENT_CHARACTER) => {
                vec![clause.clone()]
            }
            Self::Other(_) | Self::Opaque(_) => Vec::new(),
        }
    }

    fn from_hash(hash: &str) -> Self {
        match hash {
            "" => Self::Empty,
            _ if hash.eq_ignore_ascii_case(NO_NATIVE) => Self::Unset,
            _ if is_native_hash(hash) => Self::Native(hash.to_uppercase()),
            _ => Self::Opaque(hash.to_owned()),
        }
    }

    fn from_clause(clause: &[Token<'_>], text: &str) -> Self {
        let content = |token: &Token<'_>| match &token.kind {
            TokenKind::String(content) => Some(content.clone()),
            _ => token.name(),
        };
        let words: Vec<String> = clause.iter().filter_map(content).collect();
        if words
            .iter()
            .any(|word| word == NO_SHA2 || word.eq_ignore_ascii_case(NO_NATIVE))
        {
            return Self::Unset;
        }
        match (words.iter().find(|word| is_native_hash(word)), words.as_slice()) {
            // The hash alone would let in without the further factors.
            _ if clause.iter().any(|t| t.is("AND")) => Self::Other(text.to_owned()),
            (Some(hash), _) => Self::Native(hash.to_uppercase()),
            (None, [_, _, plugin]) if PASSWORD_PLUGINS.contains(&plugin.as_str()) => Self::Empty,
            (None, _) => Self::Other(text.to_owned()),
        }
    }
}

/// An account without its privileges.
#[derive(Clone, Default)]
pub(super) struct AccountLogin {
    pub(super) password: Password,
    pub(super) locked: bool,
    pub(super) expired: bool,
    /// The clause REQUIRE, unless it requires nothing.
    pub(super) require: Option<String>,
    /// Resource limits and password policies, as clauses of ALTER USER.
    pub(super) limits: Vec<String>,
    /// The account's attributes and its exemptions from the server's password policies, as clauses for a server of the
    /// same kind.
    pub(super) settings: Vec<String>,
}

/// The tokens of a statement that a server has printed.
pub(super) fn tokens(statement: &str) -> Option<Vec<Token<'_>>> {
    let mut lexer = Lexer::new(statement, Dialect::CLIENT);
    let all: Result<Vec<_>, _> = std::iter::from_fn(|| lexer.next_token().transpose()).collect();
    all.ok()
}

fn is_resource(token: &Token<'_>) -> bool {
    token.kind == TokenKind::Word && token.text.to_uppercase().starts_with("MAX_")
}

fn begins_clause(before: &Token<'_>, token: &Token<'_>) -> bool {
    let words = [
        "ACCOUNT",
        "FAILED_LOGIN_ATTEMPTS",
        "PASSWORD_LOCK_TIME",
        "ATTRIBUTE",
    ];
    words.iter().any(|word| token.is(word))
        || is_resource(token)
        || (token.is("IDENTIFIED") && !before.is("AND"))
        || (token.is("WITH") && !before.is("IDENTIFIED"))
        || (token.is("REQUIRE") && !before.is("PASSWORD"))
        || (token.is("PASSWORD") && !before.is("BY"))
        || (token.is("DEFAULT")
            && !["EXPIRE", "HISTORY", "INTERVAL", "CURRENT"]
                .iter()
                .any(|word| before.is(word)))
}

impl AccountLogin {
    /// Reads the login of `user@host`, or says why it cannot.
    pub(super) async fn read(
        server: &mut ServerSession,
        plain: &str,
    ) -> Result<Result<Self, String>, Failure> {
        let (flavor, name) = (server.info.flavor, account_name(plain));
        if flavor == Flavor::OceanBase {
            return Self::read_user_table(server, plain).await;
        }
        if flavor == Flavor::Mysql {
            // Hashes of MySQL 8 are bytes. Older releases do not know the setting.
            server
                .execute("SET SESSION print_identified_with_as_hex = ON")
                .await?
                .ok();
        }
        let shown = match server.value(&format!("SHOW CREATE USER {name}"), 0).await? {
            Ok(shown) => shown,
            Err(refusal) => return Ok(Err(refusal.to_string())),
        };
        Ok(Self::parse(&shown).ok_or_else(|| "SHOW CREATE USER is not understood".to_owned()))
    }

    /// OceanBase 4.2.1 has no `SHOW CREATE USER`, and later releases print no lock there.
    async fn read_user_table(
        server: &mut ServerSession,
        plain: &str,
    ) -> Result<Result<Self, String>, Failure> {
        // The columns ignore case, and names of accounts do not.
        let query = format!(
            "SELECT password, account_locked, ssl_type, ssl_cipher, x509_issuer, x509_subject, max_connections, \
             max_user_connections FROM mysql.user WHERE HEX(CONCAT(user, '@', host)) = '{}'",
            hex::encode_upper(plain)
        );
        let rows = match server.rows(&query).await? {
            Ok(rows) => rows,
            Err(refusal) => return Ok(Err(refusal.to_string())),
        };
        let Some(mut login) = rows.first().and_then(|row| Self::from_user_row(row)) else {
            return Ok(Err(
                "its row of mysql.user is missing or not understood".to_owned()
            ));
        };

        // A withheld hash looks like a missing one.
        if login.password == Password::Empty && server.side == Side::Source {
            login.password = Password::Unset;
        }
        Ok(Ok(login))
    }

    fn from_user_row(row: &[String]) -> Option<Self> {
        let [hash, locked, ssl_type, cipher, issuer, subject, per_hour, at_once] = row else {
            return None;
        };

        let require = match ssl_type.as_str() {
            "" => None,
            "ANY" => Some("REQUIRE SSL".to_owned()),
            "X509" => Some("REQUIRE X509".to_owned()),
            "SPECIFIED" => {
                let options = [("SUBJECT", subject), ("ISSUER", issuer), ("CIPHER", cipher)];
                let given = options.into_iter().filter(|(_, value)| !value.is_empty());
                let given: Vec<String> = given
                    .map(|(option, value)| {
                        format!("{option} '{}'", value.replace('\\', "\\\\").replace('\'', "''"))
                    })
                    .collect();
                Some(format!("REQUIRE {}", given.join(" AND ")))
            }
            _ => return None,
        };

        let limits = [
            ("MAX_CONNECTIONS_PER_HOUR", per_hour),
            ("MAX_USER_CONNECTIONS", at_once),
        ];
        let limits = limits.into_iter().filter(|(_, value)| *value != "0");
        Some(Self {
            password: Password::from_hash(hash),
            locked: locked == "Y",
            require,
            limits: limits
                .map(|(name, value)| format!("WITH {name} {value}"))
                .collect(),
            ..Self::default()
        })
    }

    fn parse(statement: &str) -> Option<Self> {
        let all = tokens(statement).filter(|all| all.first().is_some_and(|t| t.is("CREATE")))?;
        let mut login = Self {
            password: Password::Empty,
            ..Self::default()
        };
        // The first names the account.
        for clause in all
            .chunk_by(|before, token| !begins_clause(before, token))
            .skip(1)
        {
            let (first, last) = (clause.first()?, clause.last()?);
            let text = statement.get(first.start..last.end())?;
            let restricts_nothing = ["WITH", "DEFAULT", "ATTRIBUTE"].iter().any(|word| first.is(word))
                || ["DEFAULT", "NONE", "UNLOCK", "NEVER", "OPTIONAL", "0"]
                    .iter()
                    .any(|word| last.is(word));
            if first.is("IDENTIFIED") {
                login.password = Password::from_clause(clause, text);
                continue;
            }
            if restricts_nothing {
                if first.is("ATTRIBUTE") || (first.is("PASSWORD") && !last.is("DEFAULT")) {
                    login.settings.push(text.to_owned());
                }
                continue;
            }
            if first.is("REQUIRE") {
                login.require = Some(text.to_owned());
            } else if last.is("LOCK") {
                login.locked = true;
            } else if last.is("EXPIRE") {
                login.expired = true;
            } else if is_resource(first) {
                login.limits.push(format!("WITH {text}"));
            } else {
                login.limits.push(text.to_owned());
            }
        }
        Some(login)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: &str = "*B69027D44F6E5EDC07F1AEAD1477967B16F28227";

    #[test]
    fn restrictions_are_read_one_by_one() {
        let login = AccountLogin::parse(&format!(
            "CREATE USER `account`@`%` IDENTIFIED WITH 'mysql_native_password' AS '{HASH}' DEFAULT ROLE `r`@`%` REQUIRE SUBJECT \
             'ACCOUNT UNLOCK' WITH MAX_QUERIES_PER_HOUR 5 MAX_USER_CONNECTIONS 6 PASSWORD EXPIRE ACCOUNT LOCK PASSWORD HISTORY 3 \
             PASSWORD REUSE INTERVAL DEFAULT PASSWORD REQUIRE CURRENT DEFAULT"
        ))
        .unwrap();
        assert!(login.locked && login.expired);
        assert_eq!(login.require.as_deref(), Some("REQUIRE SUBJECT 'ACCOUNT UNLOCK'"));
        assert_eq!(
            login.limits,
            [
                "WITH MAX_QUERIES_PER_HOUR 5",
                "WITH MAX_USER_CONNECTIONS 6",
                "PASSWORD HISTORY 3"
            ]
        );
        assert_eq!(
            login.password.clauses(Flavor::Mysql, Flavor::MariaDb),
            [format!("IDENTIFIED BY PASSWORD '{HASH}'")]
        );
    }

    #[test]
    fn a_row_of_oceanbase_gives_the_clauses_of_other_servers() {
        let read = |row: [&str; 8]| AccountLogin::from_user_row(&row.map(str::to_owned));
        let lower = HASH.to_lowercase();

        let login = read([&lower, "Y", "SPECIFIED", "", "/CN=ca", "/CN=o'ms", "0", "6"]).unwrap();
        assert!(login.locked && login.password == Password::Native(HASH.to_owned()));
        assert_eq!(
            login.require.as_deref(),
            Some("REQUIRE SUBJECT '/CN=o''ms' AND ISSUER '/CN=ca'")
        );
        assert_eq!(login.limits, ["WITH MAX_USER_CONNECTIONS 6"]);

        let login = read(["$A$005$other", "N", "", "", "", "", "0", "0"]).unwrap();
        assert!(!login.locked && login.require.is_none() && login.limits.is_empty());
        assert!(
            login
                .password
                .clauses(Flavor::OceanBase, Flavor::OceanBase)
                .is_empty()
        );

        assert!(read([&lower, "N", "NEWER", "", "", "", "0", "0"]).is_none());
    }

    #[test]
    fn attributes_and_exemptions_are_settings() {
        let login = AccountLogin::parse(
            "CREATE USER `a`@`%` IDENTIFIED WITH 'auth_socket' REQUIRE NONE PASSWORD EXPIRE NEVER ACCOUNT UNLOCK PASSWORD HISTORY 0 \
             PASSWORD REUSE INTERVAL DEFAULT ATTRIBUTE '{\"team\": 1}'",
        )
        .unwrap();
        assert!(login.limits.is_empty() && !login.expired);
        assert_eq!(
            login.settings,
            [
                "PASSWORD EXPIRE NEVER",
                "PASSWORD HISTORY 0",
                "ATTRIBUTE '{\"team\": 1}'"
            ]
        );
    }

    #[test]
    fn another_kind_of_server_never_gets_an_easier_way_to_log_in() {
        let two_factors =
            format!("WITH 'mysql_native_password' AS '{HASH}' AND IDENTIFIED WITH 'authentication_fido'");
        for (clause, moves) in [
            ("WITH 'caching_sha2_password'", true),
            ("WITH 'caching_sha2_password' AS 0x2441", false),
            ("WITH 'auth_socket'", false),
            (two_factors.as_str(), false),
        ] {
            let shown = format!(
                "CREATE USER `x`@`%` IDENTIFIED {clause} REQUIRE NONE PASSWORD EXPIRE DEFAULT ACCOUNT UNLOCK"
            );
            let login = AccountLogin::parse(&shown).unwrap();
            assert!(
                !login.locked && !login.expired && login.require.is_none(),
                "{clause}"
            );
            let there = login.password.clauses(Flavor::Mysql, Flavor::OceanBase);
            assert_eq!(!there.is_empty(), moves, "{clause}");
            assert_eq!(
                login.password.clauses(Flavor::Mysql, Flavor::Mysql).len(),
                1,
                "{clause}"
            );
        }
    }
}
