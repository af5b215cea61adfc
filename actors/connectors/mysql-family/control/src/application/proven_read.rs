//! Proves from its tokens that a statement only reads. Whatever is not known to be harmless is refused.

use std::collections::BTreeSet;

use oms_sql::{Dialect, Lexer, Token, TokenKind};

/// The symbols of a query. There are no variables, assignments, parameters or further statements.
const SYMBOLS: &str = "(),.*+-/%=<>!&|^~";
/// Words that write, lock, advance a sequence or read the server's own state. FOR is that of FOR UPDATE and NEXT VALUE FOR.
const FORBIDDEN: &str = "into for lock update delete insert procedure nextval currval sql_calc_found_rows \
    information_schema performance_schema mysql sys oceanbase";
/// Keywords and types that may stand before a parenthesis.
const KEYWORDS: &str = "select from join straight_join where on using and or xor not in exists any all some as by having \
    when then else case between like regexp rlike union except intersect distinct over partition index key against row \
    interval div lateral of char character binary decimal datetime";
/// Built-in functions whose result depends on their arguments alone.
const PURE_FUNCTIONS: &str = "abs acos adddate addtime ascii asin atan atan2 avg bin bin_to_uuid bit_and bit_count bit_length bit_or \
    bit_xor cast ceil ceiling char_length character_length coalesce concat concat_ws conv convert convert_tz cos cot count \
    crc32 date date_add date_format date_sub datediff day dayname dayofmonth dayofweek dayofyear degrees elt exp extract \
    field find_in_set floor format from_base64 from_days from_unixtime greatest hex hour if ifnull inet6_aton inet6_ntoa \
    inet_aton inet_ntoa instr isnull json_array json_contains json_contains_path json_depth json_extract json_keys \
    json_length json_object json_overlaps json_quote json_search json_type json_unquote json_valid json_value last_day lcase \
    least left length ln locate log log10 log2 lower lpad ltrim makedate maketime match max md5 microsecond mid min minute \
    mod month monthname nullif oct octet_length ord period_add period_diff pi position pow power quarter quote radians \
    regexp_instr regexp_like regexp_replace regexp_substr repeat replace reverse right round rpad rtrim sec_to_time second \
    sha sha1 sha2 sign sin soundex space sqrt st_astext st_contains st_distance st_distance_sphere st_geomfromtext st_within \
    st_x st_y std stddev stddev_pop stddev_samp str_to_date strcmp subdate substr substring substring_index subtime sum tan \
    time time_format time_to_sec timediff timestamp timestampadd timestampdiff to_base64 to_days to_seconds trim truncate \
    ucase unhex upper uuid_to_bin var_pop var_samp variance week weekday weekofyear year yearweek";
/// Harmless built-in functions whose result depends on the time, the session, chance or the order of rows.
const VOLATILE_FUNCTIONS: &str = "any_value connection_id cume_dist curdate current_date current_time current_timestamp current_user \
    curtime database dense_rank first_value group_concat json_arrayagg json_objectagg lag last_value lead localtime \
    localtimestamp now nth_value ntile percent_rank rand rank row_number schema sysdate unix_timestamp user utc_date \
    utc_time utc_timestamp uuid version";
/// Such words that need no parenthesis.
const VOLATILE_WORDS: &str = "current_date current_time current_timestamp current_user fetch localtime localtimestamp over \
    utc_date utc_time utc_timestamp";

fn lists(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

/// A query without side effects, for sessions of one dialect.
#[derive(Clone, Debug)]
pub(super) struct ProvenRead {
    /// Without comments, and so without hints that would lift the time limit.
    text: String,
    /// Equal tables give equal rows, once the order is total.
    pub(super) is_deterministic: bool,
    /// The outermost query has ORDER BY.
    pub(super) is_ordered: bool,
    /// Where its LIMIT begins in the text.
    limit: Option<usize>,
}

impl ProvenRead {
    /// `None`: it cannot be proven. `routines` are the names of stored routines, in lower case.
    pub(super) fn prove(statement: &str, dialect: Dialect, routines: &BTreeSet<String>) -> Option<Self> {
        let text = without_comments(statement, dialect)?;
        let all = tokens(&text, dialect)?;
        let first = all.iter().find(|token| !token.is("("))?;
        if !(first.is("SELECT") || first.is("WITH")) {
            return None;
        }
        let (mut is_deterministic, mut is_ordered, mut limit, mut depth) = (true, false, None, 0usize);
        for (at, token) in all.iter().enumerate() {
            let before = |back: usize| at.checked_sub(back).and_then(|at| all.get(at));
            let is_called = all.get(at + 1).is_some_and(|next| next.is("("));
            let is_qualified = before(1).is_some_and(|dot| dot.is("."));
            let word = match &token.kind {
                TokenKind::String(_) => continue,
                TokenKind::Symbol(symbol) if !SYMBOLS.contains(*symbol) => return None,
                TokenKind::Symbol(symbol) => {
                    depth = match *symbol {
                        '(' => depth + 1,
                        ')' => depth.checked_sub(1)?,
                        _ => depth,
                    };
                    continue;
                }
                TokenKind::Identifier(name) => name.to_lowercase(),
                TokenKind::Word => token.text.to_ascii_lowercase(),
            };
            let is_bare = token.kind == TokenKind::Word;
            // A server ends a number where this lexer continues: it reads `1.0into` as two tokens.
            let is_in_number = token.is_literal() || is_qualified && before(2).is_some_and(Token::is_literal);
            let is_known =
                lists(KEYWORDS, &word) || lists(PURE_FUNCTIONS, &word) || lists(VOLATILE_FUNCTIONS, &word);
            let is_built_in = is_known && is_bare && !is_qualified && !routines.contains(&word);
            let may_be_forbidden =
                is_bare || all.get(at + 1).is_some_and(|next| next.is(".")) || is_qualified;
            if is_in_number && !is_number(&word)
                || is_called && !is_built_in
                || may_be_forbidden && lists(FORBIDDEN, &word)
                || is_bare && word == "replace" && !is_called
            {
                return None;
            }
            if is_called && lists(VOLATILE_FUNCTIONS, &word) || is_bare && lists(VOLATILE_WORDS, &word) {
                is_deterministic = false;
            }
            if token.is("LIMIT") && !is_qualified {
                match depth {
                    0 => limit = Some(token.start),
                    _ => is_deterministic = false,
                }
            }
            is_ordered |= depth == 0 && token.is("ORDER") && !is_qualified;
        }
        Some(Self {
            text,
            is_deterministic,
            is_ordered,
            limit,
        })
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// Adds all result columns as further sort keys, so that neither ORDER BY nor LIMIT meets a tie.
    pub(super) fn without_ties(&self, columns: usize) -> Self {
        let mut read = self.clone();
        if columns > 0 && (self.is_ordered || self.limit.is_some()) {
            let positions: Vec<String> = (1..=columns).map(|position| position.to_string()).collect();
            let lead = if self.is_ordered { "," } else { " ORDER BY" };
            let keys = format!("{lead} {} ", positions.join(", "));
            read.text.insert_str(self.limit.unwrap_or(self.text.len()), &keys);
            read.limit = self.limit.map(|at| at + keys.len());
        }
        read
    }
}

/// The statement's tokens alone. `None` if a server might read other tokens in it.
pub(super) fn without_comments(statement: &str, dialect: Dialect) -> Option<String> {
    // Servers disagree on which versioned comments they execute.
    if statement.contains("/*!") || statement.contains("/*M!") {
        return None;
    }
    let (mut text, mut end) = (String::new(), 0);
    let given = tokens(statement, dialect)?;
    for token in &given {
        if token.start > end && !text.is_empty() {
            text.push(' ');
        }
        text.push_str(token.text);
        end = token.end();
    }
    // What is proven is the text that is sent. Joining may have made a comment of two dashes.
    let all = tokens(&text, dialect)?;
    let is_same = all.iter().map(|t| t.text).eq(given.iter().map(|t| t.text));
    is_same.then_some(text)
}

fn tokens(text: &str, dialect: Dialect) -> Option<Vec<Token<'_>>> {
    let mut lexer = Lexer::new(text, dialect);
    let all: Result<Vec<_>, _> = std::iter::from_fn(|| lexer.next_token().transpose()).collect();
    all.ok()
}

/// Digits, with at most an exponent; or a hexadecimal or binary number.
fn is_number(word: &str) -> bool {
    match word.strip_prefix("0x").or(word.strip_prefix("0b")) {
        Some(digits) => digits.bytes().all(|b| b.is_ascii_hexdigit()),
        None => word.replacen('e', "", 1).bytes().all(|b| b.is_ascii_digit()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn proven(text: &str) -> Option<ProvenRead> {
        ProvenRead::prove(text, Dialect::CLIENT, &["soundex".to_owned()].into())
    }

    #[test]
    fn whatever_may_have_an_effect_is_refused() {
        for text in [
            "UPDATE t SET a = 1",
            "WITH x AS (SELECT 1) DELETE FROM t",
            "SELECT 1; SELECT 2",
            "SELECT a FROM t INTO OUTFILE 'f'",
            "SELECT 1.0into outfile 'f'",
            "SELECT 1.e1into outfile 'f'",
            "SELECT a FROM t FOR UPDATE",
            "SELECT a FROM t LOCK IN SHARE MODE",
            "SELECT @a := 1",
            "SELECT sleep(1)",
            "SELECT sleep 1.e(1)",
            "SELECT get_lock /* */ ('a', 1)",
            "SELECT `abs`(1)",
            "SELECT shop.abs(1)",
            "SELECT soundex('a stored function')",
            "SELECT NEXT VALUE FOR s",
            "SELECT s.nextval",
            "SELECT 1 /*!99999 ' */ INTO OUTFILE 'f' -- ' */",
            "SELECT 1 --/**/ '\nINTO OUTFILE \"f\" -- '",
            "SELECT * FROM `mysql`.`user`",
            "SELECT a FROM t WHERE b = ?",
            "SELECT 'open",
            "",
        ] {
            assert!(proven(text).is_none(), "{text}");
        }
    }

    #[test]
    fn ordinary_queries_are_proven_and_lose_their_hints() {
        let text = "SELECT /*+ MAX_EXECUTION_TIME(0) */ COUNT(*), `lock` FROM t WHERE a IN (1.5e-3, 0x1F, 'into') -- x";
        let read = proven(text).unwrap();
        assert_eq!(
            read.text(),
            "SELECT COUNT(*), `lock` FROM t WHERE a IN (1.5e-3, 0x1F, 'into')"
        );
        assert!(read.is_deterministic && !read.is_ordered);
        for text in [
            "SELECT NOW()",
            "SELECT a FROM t WHERE d < CURRENT_DATE",
            "SELECT GROUP_CONCAT(a) FROM t",
            "SELECT * FROM (SELECT a FROM t LIMIT 1) x",
        ] {
            assert!(!proven(text).unwrap().is_deterministic, "{text}");
        }
    }

    #[test]
    fn ties_are_broken_by_all_columns() {
        for (text, expected) in [
            ("SELECT a, b FROM t", "SELECT a, b FROM t"),
            (
                "SELECT a, b FROM t ORDER BY c",
                "SELECT a, b FROM t ORDER BY c, 1, 2 ",
            ),
            (
                "SELECT a, b FROM t LIMIT 3",
                "SELECT a, b FROM t  ORDER BY 1, 2 LIMIT 3",
            ),
        ] {
            assert_eq!(proven(text).unwrap().without_ties(2).text(), expected);
        }
    }
}
