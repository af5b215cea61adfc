//! Determines which values the sink or the server would refuse, by encoding them without sending them.

use std::collections::HashSet;

use oms_charset::Decoder;
use oms_core::{Column, ColumnRule, ColumnType, Failure, TableName, Value, ValueRules};

use super::{
    invalid_dates::{OLD_FORMAT, is_invalid},
    plan::{ColumnPlan, TextPath},
    value,
};
use crate::{
    connection::{Endpoint, Flavor, ServerInfo, Side, connect, failure, is_refusal},
    sink::{Dialect as _, MysqlDialect},
};

/// The [`ValueRules`] of a server of the MySQL family.
#[derive(Debug)]
pub struct MysqlValueRules {
    server: ServerInfo,
    /// New columns store dates such as February 30.
    invalid_dates: bool,
}

impl MysqlValueRules {
    /// Asks the server.
    ///
    /// # Errors
    /// As [`connect`].
    pub async fn of(endpoint: &Endpoint) -> Result<Self, Failure> {
        let mut conn = connect(endpoint, Side::Destination).await?;
        let server = ServerInfo::probe(&mut conn, Side::Destination).await?;
        let mut invalid_dates = true;
        if server.flavor == Flavor::OceanBase {
            let query = "SELECT CAST(CAST('2021-02-30' AS DATE) AS CHAR)";
            let kept: Option<Option<String>> = match conn.query_first(query).await {
                Err(error) if is_refusal(&error) => None,
                answer => answer.map_err(|e| failure(e, Side::Destination))?,
            };
            invalid_dates = kept.flatten().as_deref() == Some("2021-02-30");
        }
        Ok(Self {
            server,
            invalid_dates,
        })
    }
}

impl ValueRules for MysqlValueRules {
    fn column(&self, table: &TableName, from: &Column, to: &Column) -> Result<Box<dyn ColumnRule>, Failure> {
        let negative_zero = MysqlDialect.keeps_negative_zero(&self.server);
        let narrower = to.ty.charset().filter(|to| Some(*to) != from.ty.charset());
        Ok(Box::new(MysqlColumnRule {
            plan: ColumnPlan::new(table, 0, from, to, &self.server, negative_zero)?,
            nullable: to.nullable,
            json_is_text: self.server.flavor == Flavor::MariaDb,
            invalid_dates: self.invalid_dates,
            decoder: from.ty.charset().and_then(Decoder::find),
            repertoire: narrower.map_or(CharsetRepertoire::All, CharsetRepertoire::for_charset),
        }))
    }
}

/// The characters of a character set.
enum CharsetRepertoire {
    All,
    BasicPlane,
    These(HashSet<char>),
}

impl CharsetRepertoire {
    fn for_charset(charset: &str) -> Self {
        if ["utf8", "utf8mb3", "ucs2"].contains(&charset) {
            return Self::BasicPlane;
        }
        if charset == "ascii" {
            return Self::These(('\0'..='\x7f').collect());
        }
        let is_unicode = charset.starts_with("utf") || charset.starts_with("gb18030");
        let Some(decoder) = Decoder::find(charset).filter(|_| !is_unicode) else {
            return Self::All;
        };
        let mut characters = HashSet::new();
        for [first, second] in (0..=u16::MAX).map(u16::to_be_bytes) {
            // EUC-JP begins its characters of three bytes with 0x8F.
            for bytes in [&[first, second][..], &[0x8F, first, second][..]] {
                characters.extend(decoder.decode(bytes).unwrap_or_default().chars());
            }
        }
        Self::These(characters)
    }

    fn has(&self, character: char) -> bool {
        match self {
            Self::All => true,
            Self::BasicPlane => character <= '\u{ffff}',
            Self::These(characters) => characters.contains(&character),
        }
    }
}

struct MysqlColumnRule {
    plan: ColumnPlan,
    nullable: bool,
    /// A planned JSON column will be LONGTEXT, which keeps all digits.
    json_is_text: bool,
    invalid_dates: bool,
    /// Decodes the source's character set.
    decoder: Option<Decoder>,
    repertoire: CharsetRepertoire,
}

impl MysqlColumnRule {
    /// Checks text for the faults that the sink leaves to the server's strict mode.
    fn refusal_of_text(&self, bytes: &[u8]) -> Option<&'static str> {
        let text = self.decoder.as_ref()?.decode(bytes).ok()?;
        if !text.chars().all(|character| self.repertoire.has(character)) {
            return Some("a character that the destination's character set lacks");
        }
        let is_long = match *self.plan.to {
            ColumnType::Char { length, .. } | ColumnType::VarChar { length, .. } => {
                text.chars().count() > length as usize
            }
            ColumnType::Text { tier, .. } => value::fits_tier(bytes.len().min(text.len()), tier).is_err(),
            _ => false,
        };
        is_long.then_some(value::TOO_LONG.0)
    }
}

impl ColumnRule for MysqlColumnRule {
    fn has_hidden_limits(&self) -> bool {
        match *self.plan.to {
            ColumnType::Float | ColumnType::Double => !self.plan.negative_zero,
            ColumnType::Date | ColumnType::DateTime { .. } => !self.invalid_dates,
            // Every byte is a character of latin1.
            _ => matches!(self.plan.text, TextPath::Decode(_)) && self.plan.from.charset() != Some("latin1"),
        }
    }

    fn refusal(&self, value: Value<'_>) -> Option<&'static str> {
        if let Err(unfit) = value::write(&mut Vec::new(), &self.plan, value) {
            return (!(self.json_is_text && unfit == value::JSON_DIGITS)).then_some(unfit.0);
        }
        match value {
            Value::Null => (!self.nullable).then_some("NULL, which the destination's column does not take"),
            Value::Text(bytes) => self.refusal_of_text(bytes),
            _ => (!self.invalid_dates && is_invalid(value)).then_some(OLD_FORMAT.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn narrow_character_sets_lack_characters() {
        for (charset, expected) in [
            ("latin1", [true, false, false]),
            ("gbk", [true, true, false]),
            ("utf8mb3", [true, true, false]),
            ("utf8mb4", [true, true, true]),
        ] {
            let repertoire = CharsetRepertoire::for_charset(charset);
            assert_eq!(
                ['é', '数', '😀'].map(|c| repertoire.has(c)),
                expected,
                "{charset}"
            );
        }
    }
}
