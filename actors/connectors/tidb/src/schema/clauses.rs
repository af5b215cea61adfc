//! Translates the TiDB-specific clauses of `SHOW CREATE` output to MySQL's SQL.

use oms_schema::{ConversionNote, Loss};
use oms_sql::{EscapeMode, unquote};

/// A DDL statement translated to MySQL's SQL.
#[derive(Debug, Default)]
pub(crate) struct TranslatedDdl {
    pub(crate) text: String,
    /// One for each clause that was converted or left out.
    pub(crate) notes: Vec<ConversionNote>,
    /// Shard bits and value bits (the range without the sign) of the AUTO_RANDOM column.
    auto_random: Option<(u32, u32)>,
    auto_random_base: u128,
}

impl TranslatedDdl {
    /// The least number above all that AUTO_RANDOM has given; `None` without such a column.
    pub(crate) fn auto_random_ceiling(&self) -> Option<u128> {
        let (shard_bits, value_bits) = self.auto_random?;
        let last_shard = (1u128 << shard_bits) - 1;
        Some((last_shard << (value_bits - shard_bits)) + self.auto_random_base.max(1))
    }

    fn note(&mut self, object: &str, what: &str, from: &str, to: &str, lossy: bool) {
        self.notes.push(ConversionNote {
            object: object.to_owned(),
            what: what.to_owned(),
            from: from.to_owned(),
            to: to.to_owned(),
            lossy,
            loss: from.starts_with("TTL=").then_some(Loss::Expiry),
        });
    }

    /// Converts a clause or leaves it out. `line` is what precedes it in its line.
    fn clause(&mut self, clause: &str, line: &str, whole: &str) {
        let keyword = clause.split([' ', '=', '(']).next().unwrap_or_default();
        let argument = clause.get(keyword.len()..).unwrap_or_default();
        let object = part_of(line, whole);
        let (what, lossy) = match keyword {
            "AUTO_RANDOM" => {
                self.auto_random = random_bits(argument, line.contains(" unsigned"));
                self.text.push_str("AUTO_INCREMENT");
                let what = "new values rise from the greatest one instead of being scattered";
                return self.note(&object, what, clause, "AUTO_INCREMENT", true);
            }
            "AUTO_RANDOM_BASE" => {
                self.auto_random_base = argument.trim_start_matches('=').parse().unwrap_or_default();
                ("the switchover raises AUTO_INCREMENT above it", false)
            }
            "CLUSTERED" | "NONCLUSTERED" | "SHARD_ROW_ID_BITS" | "PRE_SPLIT_REGIONS" | "SPLIT"
            | "AFFINITY" => ("how TiKV lays out the rows", false),
            "AUTO_ID_CACHE" | "CACHED" => ("a cache of TiDB", false),
            "PLACEMENT" => ("the destination places the rows by its own rules", true),
            "TTL" | "TTL_ENABLE" | "TTL_JOB_INTERVAL" => ("rows no longer expire at the destination", true),
            "GLOBAL" => ("an index over all partitions", true),
            "FOREIGN" => ("TiDB does not enforce this key, and the destination will", true),
            _ => ("a clause of TiDB that omsnode does not know", true),
        };
        self.note(&object, what, clause, "", lossy);
    }
}

/// Shard bits and value bits of `(S)` or `(S, R)`.
fn random_bits(argument: &str, is_unsigned: bool) -> Option<(u32, u32)> {
    let numbers = argument.trim_matches(['(', ')']);
    let (shard, range) = numbers.split_once(',').unwrap_or((numbers, "64"));
    let (shard, range): (u32, u32) = (shard.trim().parse().ok()?, range.trim().parse().ok()?);
    (shard < range && range <= 64).then(|| (shard, range - u32::from(!is_unsigned)))
}

/// The part that a line of a definition defines, as notes name it.
fn part_of(line: &str, whole: &str) -> String {
    let line = line.trim_start_matches([' ', '(']);
    let kinds = [
        ("`", "column"),
        ("KEY", "key"),
        ("UNIQUE", "key"),
        ("CONSTRAINT", "foreign key"),
        ("PARTITION `", "partition"),
    ];
    let kind = kinds.iter().find(|(start, _)| line.starts_with(start));
    let name = line.find('`').and_then(|at| quoted(line.get(at..)?));
    match (kind, name) {
        (Some((_, kind)), Some(name)) => format!("{kind} {name}"),
        _ if line.starts_with("PRIMARY") => "primary key".to_owned(),
        _ => whole.to_owned(),
    }
}

/// The string or name with which the text begins, in its quotes.
fn quoted(text: &str) -> Option<&str> {
    let escapes = match text.chars().next()? {
        '\'' => EscapeMode::Server,
        '`' => EscapeMode::None,
        _ => return None,
    };
    text.get(..unquote(text, escapes)?.1)
}

/// The clause in the comment with which the text begins, and the comment's length. `None`: there is no comment, or MySQL reads it.
fn comment(text: &str) -> Option<(&str, usize)> {
    let body = text.strip_prefix("/*")?;
    let body = match body.strip_prefix("T!") {
        Some(rest) if rest.starts_with('[') => rest.split_once(']')?.1,
        Some(rest) => rest.trim_start_matches(|c: char| c.is_ascii_digit()),
        // Before `T!`, TiDB put its clauses in comments for a version that MySQL did not have.
        None if body.starts_with('!') => body.strip_prefix("!90000")?,
        None => body,
    };
    let mut rest = body;
    while !rest.starts_with("*/") {
        let skipped = quoted(rest).map_or(rest.chars().next()?.len_utf8(), str::len);
        rest = rest.get(skipped..)?;
    }
    Some((
        body.get(..body.len() - rest.len())?.trim(),
        text.len() - rest.len() + 2,
    ))
}

/// Translates the definition of a table or a database; `whole` says which, for the notes. What is not understood stays, so that
/// the reader of MySQL's definitions refuses it.
pub(crate) fn translate(printed: &str, whole: &str) -> TranslatedDdl {
    let mut out = TranslatedDdl::default();
    let (mut rest, mut line_start) = (printed, 0);
    while let Some(first) = rest.chars().next() {
        let at = printed.len() - rest.len();
        let line = printed.get(line_start..at).unwrap_or_default();
        if let Some((clause, length)) = comment(rest) {
            out.clause(clause, line, whole);
            rest = rest.get(length..).unwrap_or_default();
            continue;
        }
        let word = rest
            .find(|c: char| !c.is_alphanumeric() && c != '_')
            .unwrap_or(rest.len());
        let length = quoted(rest).map_or(word.max(first.len_utf8()), str::len);
        let (piece, behind) = rest.split_at_checked(length).unwrap_or((rest, ""));
        match piece {
            "latin1" => {
                let what = "TiDB lets latin1 hold any UTF-8 text";
                out.note(&part_of(line, whole), what, piece, "utf8mb4", false);
                out.text.push_str("utf8mb4");
            }
            "latin1_bin" => out.text.push_str("utf8mb4_bin"),
            _ => out.text.push_str(piece),
        }
        if piece == "\n" {
            line_start = at + 1;
        }
        rest = behind;
    }
    out
}

#[cfg(test)]
mod tests {
    use oms_schema::{DatabaseDefinition, TableDefinition};
    use proptest::prelude::*;

    use super::*;

    const TABLE: &str = "CREATE TABLE `t` (
  `id` bigint(20) NOT NULL /*T![auto_rand] AUTO_RANDOM(5) */ COMMENT 'it''s /*T! no */ latin1',
  `a /* b` varchar(9) CHARACTER SET latin1 COLLATE latin1_bin DEFAULT NULL,
  `at` timestamp(3) DEFAULT CURRENT_TIMESTAMP(3),
  PRIMARY KEY (`id`) /*T![clustered_index] CLUSTERED */,
  UNIQUE KEY `u` (`at`) /*!80000 INVISIBLE */ /*T![global_index] GLOBAL */,
  CONSTRAINT `f` FOREIGN KEY (`at`) REFERENCES `p` (`at`) /* FOREIGN KEY INVALID */
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin /*T![auto_id_cache] AUTO_ID_CACHE=1 */ \
/*T![auto_rand_base] AUTO_RANDOM_BASE=30001 */ /*T! SHARD_ROW_ID_BITS=4 PRE_SPLIT_REGIONS=2 */ \
/*!90000 SHARD_ROW_ID_BITS=3 */ /*T![placement] PLACEMENT POLICY=`p*/` */ /* CACHED ON */ \
/*T![ttl] TTL=`at` + INTERVAL 3 MONTH */ /*T![ttl] TTL_ENABLE='ON' */ /*T![later] NOVEL=1 */
PARTITION BY RANGE (`id`)
(PARTITION `p0` VALUES LESS THAN (10) /*T![placement] PLACEMENT POLICY=`q` */,
 PARTITION `p1` VALUES LESS THAN (MAXVALUE))";

    #[test]
    fn every_clause_is_converted_or_reported() {
        let translated = translate(TABLE, "table");
        let table = TableDefinition::parse(&translated.text).unwrap();
        assert!(table.columns[0].auto_increment && table.columns[2].nullable);
        assert_eq!(table.columns[0].comment, "it's /*T! no */ latin1");
        assert_eq!(table.columns[1].collation.as_deref(), Some("utf8mb4_bin"));
        assert_eq!(table.partitioning.unwrap().definitions.len(), 2);
        let notes = translated.notes.iter();
        let notes: Vec<_> = notes
            .map(|n| (n.object.as_str(), n.from.as_str(), n.lossy))
            .collect();
        let wanted = [
            ("column `id`", "AUTO_RANDOM(5)", true),
            ("column `a /* b`", "latin1", false),
            ("primary key", "CLUSTERED", false),
            ("key `u`", "GLOBAL", true),
            ("foreign key `f`", "FOREIGN KEY INVALID", true),
            ("table", "AUTO_ID_CACHE=1", false),
            ("table", "AUTO_RANDOM_BASE=30001", false),
            ("table", "SHARD_ROW_ID_BITS=4 PRE_SPLIT_REGIONS=2", false),
            ("table", "SHARD_ROW_ID_BITS=3", false),
            ("table", "PLACEMENT POLICY=`p*/`", true),
            ("table", "CACHED ON", false),
            ("table", "TTL=`at` + INTERVAL 3 MONTH", true),
            ("table", "TTL_ENABLE='ON'", true),
            ("table", "NOVEL=1", true),
            ("partition `p0`", "PLACEMENT POLICY=`q`", true),
        ];
        assert_eq!(notes, wanted);

        let database = "CREATE DATABASE `d` /*!40100 DEFAULT CHARACTER SET utf8mb4 */ /*T![placement] PLACEMENT POLICY=`p` */";
        let translated = translate(database, "database");
        assert!(DatabaseDefinition::parse(&translated.text).is_ok());
        assert_eq!(translated.notes[0].object, "database");
    }

    #[test]
    fn the_ceiling_lies_in_the_last_shard() {
        let ceiling = |text: &str| translate(text, "table").auto_random_ceiling();
        assert_eq!(ceiling(TABLE), Some((31 << 58) + 30_001));
        let unsigned = "  `id` bigint unsigned NOT NULL /*T![auto_rand] AUTO_RANDOM(4, 53) */";
        assert_eq!(ceiling(unsigned), Some((15 << 49) + 1));
        assert_eq!(
            ceiling("  `id` bigint NOT NULL /*T!30100 AUTO_RANDOM(1) */"),
            Some((1 << 62) + 1)
        );
        assert_eq!(ceiling("  `id` bigint NOT NULL AUTO_INCREMENT"), None);
    }

    proptest! {
        #[test]
        fn a_comment_that_is_cut_off_stays_for_the_parser_to_refuse(end in 0..TABLE.len()) {
            let cut = &TABLE[..end];
            let is_open = cut.ends_with("/*T") || cut.ends_with("/*T!");
            let text = translate(cut, "table").text;
            prop_assert!(!is_open || TableDefinition::parse(&text).is_err());
        }
    }
}
