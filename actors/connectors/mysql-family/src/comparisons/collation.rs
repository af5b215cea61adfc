//! Reads a collation from the server: the weight of every character, its padding, and what LIKE matches.

use std::{collections::BTreeMap, fmt::Display, sync::Arc};

use oms_charset::{Collation, Encoder, Padding, Weights};
use oms_core::{CollationName, Failure};
use oms_sql::quote_identifier;
use parking_lot::Mutex;

use super::{CollationSession, ask, contractions};

/// Character sets that have one code for each character, so that a decoded value has the weights of the stored one.
const CHARSETS: [&str; 11] = [
    "utf8mb4", "utf8mb3", "utf8", "ascii", "latin1", "latin2", "cp1250", "cp1251", "gbk", "gb2312", "gb18030",
];

/// Collations with one level of weights and no contractions of a language, without their character set and `nopad`.
const ORDERS: [&str; 10] = [
    "bin",
    "0900_bin",
    "general_ci",
    "general_cs",
    "swedish_ci",
    "chinese_ci",
    "unicode_ci",
    "unicode_520_ci",
    "0900_ai_ci",
    "uca1400_ai_ci",
];

/// Stands between the texts that are weighed in one string. No character weighs as these two do.
const SEPARATOR: &str = "!z";
const TEXTS_PER_STRING: usize = 2_048;
/// A query stays below the smallest default of `max_allowed_packet`.
const STRINGS_PER_QUERY: usize = 16;
const MATCHES_PER_QUERY: usize = 256;
/// More characters than this weigh the same only where a collation knows none of them.
const MAX_LIKE_CANDIDATES: usize = 8_192;

/// Texts on whose order the weights must agree with the server's comparison.
const SAMPLES: [&str; 22] = [
    "", " ", "\t", "a", "A", "a ", "a\t", "a\0", "a\u{a0}", "ä", "a\u{308}", "ae", "b", "ss", "ß", "Z", "_",
    "я", "中", "啊", "😀", "😁",
];

/// The errors of a server that lacks a function, a character set or a collation.
const UNSUPPORTED_ERRORS: [u16; 8] = [1046, 1064, 1115, 1235, 1253, 1273, 1305, 1370];

/// A server's address and version, and one of its collations.
type CacheKey = (String, CollationName);

/// Reading a collation takes about a second, and every component of a project needs it.
static COLLATIONS: Mutex<BTreeMap<CacheKey, Arc<Collation>>> = Mutex::new(BTreeMap::new());

impl CollationSession<'_> {
    pub(super) async fn collation(&mut self) -> Result<Option<Arc<Collation>>, Failure> {
        let server = format!("{} {}", self.endpoint.place(), self.conn.version());
        let key = (server, self.name.clone());
        if let Some(known) = COLLATIONS.lock().get(&key) {
            return Ok(Some(known.clone()));
        }

        let Some(collation) = self.read_collation().await? else {
            return Ok(None);
        };
        let collation = Arc::new(collation);
        COLLATIONS.lock().insert(key, collation.clone());
        Ok(Some(collation))
    }

    /// Equal weights are not enough for LIKE, which tells apart some characters that `=` does not.
    pub(super) async fn like_matches(&mut self, character: char) -> Result<Option<Vec<char>>, Failure> {
        let Some(collation) = self.collation().await? else {
            return Ok(None);
        };
        let candidates = collation.equal_characters(character);
        if candidates.len() > MAX_LIKE_CANDIDATES {
            return Ok(None);
        }

        let escape = if "%_!".contains(character) { "!" } else { "" };
        let pattern = self.literal(&format!("{escape}{character}"));

        let mut matches = Vec::new();
        for batch in candidates.chunks(MATCHES_PER_QUERY) {
            let test = |c: &char| format!("{} LIKE {pattern} ESCAPE '!'", self.literal(&c.to_string()));
            let tests: Vec<String> = batch.iter().map(test).collect();
            let Some(answers) = self.select(&tests).await? else {
                return Ok(None);
            };

            let matched = batch.iter().zip(answers).filter(|(_, answer)| answer == b"1");
            matches.extend(matched.map(|(candidate, _)| *candidate));
        }
        Ok(matches.contains(&character).then_some(matches))
    }

    async fn read_collation(&mut self) -> Result<Option<Collation>, Failure> {
        let CollationName { charset, collation } = self.name;
        let name = collation.replace("_nopad", "");
        let order = match name.split_once('_') {
            Some((prefix, order)) if CHARSETS.contains(&prefix) => order,
            _ => &name,
        };
        if !CHARSETS.contains(&charset.as_str()) || !ORDERS.contains(&order) {
            return Ok(None);
        }

        let Some(padding) = self.padding().await? else {
            return Ok(None);
        };
        let collation = if charset.starts_with("utf8") && order.ends_with("bin") {
            Collation::by_code_points(padding)
        } else {
            let Some(weights) = self.weights().await? else {
                return Ok(None);
            };
            Collation::by_weights(weights, padding)
        };

        Ok(self.agrees_with(&collation).await?.then_some(collation))
    }

    async fn padding(&mut self) -> Result<Option<Padding>, Failure> {
        let tests = [self.comparison("a ", "a"), self.comparison("a\t", "a")];
        let answers = self.select(&tests).await?;

        Ok(match answers.as_deref() {
            Some([space, _]) if space != b"0" => Some(Padding::None),
            Some([_, tab]) if tab == b"-1" => Some(Padding::Spaces),
            Some(_) => Some(Padding::Trimmed),
            None => None,
        })
    }

    async fn weights(&mut self) -> Result<Option<Weights>, Failure> {
        let is_in_charset = repertoire(&self.name.charset);
        let mut weights = Weights::default();

        let characters: Vec<char> = ('\0'..=char::MAX)
            .filter(|c| is_in_charset(c.encode_utf8(&mut [0; 4])))
            .collect();
        let add = |character: &char, weight: &[u8]| weights.add_character(*character, weight);
        if !self.weigh(&characters, add).await? {
            return Ok(None);
        }

        let sequences: Vec<String> = contractions::candidates().filter(|s| is_in_charset(s)).collect();
        let add = |sequence: &String, weight: &[u8]| weights.add_sequence(sequence, weight);
        Ok(self.weigh(&sequences, add).await?.then_some(weights))
    }

    /// Passes the weight of each text to `add`, in order. Returns false if the server gives none that can be used.
    async fn weigh<T: Display + Sync>(
        &mut self,
        texts: &[T],
        mut add: impl FnMut(&T, &[u8]) + Send,
    ) -> Result<bool, Failure> {
        for batch in texts.chunks(TEXTS_PER_STRING * STRINGS_PER_QUERY) {
            let strings = batch.chunks(TEXTS_PER_STRING).map(joined);
            let calls: Vec<String> = strings
                .chain([SEPARATOR.to_owned()])
                .map(|string| format!("WEIGHT_STRING({})", self.literal(&string)))
                .collect();
            let mut answers = self.select(&calls).await?.unwrap_or_default();
            let Some(separator) = answers.pop().filter(|weight| !weight.is_empty()) else {
                return Ok(false);
            };

            for (texts, answer) in batch.chunks(TEXTS_PER_STRING).zip(&answers) {
                let Some(weights) = split(answer, &separator).filter(|all| all.len() == texts.len()) else {
                    return Ok(false);
                };
                texts
                    .iter()
                    .zip(weights)
                    .for_each(|(text, weight)| add(text, weight));
            }
        }
        Ok(true)
    }

    /// Whether the server orders the samples as the collation does.
    async fn agrees_with(&mut self, collation: &Collation) -> Result<bool, Failure> {
        let is_in_charset = repertoire(&self.name.charset);
        let samples = SAMPLES.into_iter().filter(|sample| is_in_charset(sample));
        let mut samples: Vec<(Vec<u8>, &str)> = samples
            .filter_map(|sample| Some((collation.key(sample)?, sample)))
            .collect();
        samples.sort_by(|(left, _), (right, _)| collation.order(left, right));

        let mut tests = Vec::new();
        let mut expected = Vec::new();
        for ((left_key, left), (right_key, right)) in samples.iter().zip(samples.iter().skip(1)) {
            tests.push(self.comparison(left, right));
            expected.push(if left_key == right_key { "0" } else { "-1" }.as_bytes().to_vec());
        }
        Ok(self.select(&tests).await? == Some(expected))
    }

    fn comparison(&self, left: &str, right: &str) -> String {
        format!("STRCMP({}, {})", self.literal(left), self.literal(right))
    }

    fn literal(&self, text: &str) -> String {
        format!(
            "CONVERT(_utf8mb4 X'{}' USING {}) COLLATE {}",
            hex::encode(text),
            quote_identifier(&self.name.charset),
            quote_identifier(&self.name.collation)
        )
    }

    /// The values of the expressions. `None` if one is NULL, or the server lacks what they need.
    async fn select(&mut self, expressions: &[String]) -> Result<Option<Vec<Vec<u8>>>, Failure> {
        // Without an alias, the server would name each column by its whole expression.
        let query = format!("SELECT {} AS v", expressions.join(" AS v, "));
        let asked = async {
            match self.conn.query_first(query).await {
                Err(mysql_async::Error::Server(e)) if UNSUPPORTED_ERRORS.contains(&e.code) => Ok(None),
                answer => answer,
            }
        };

        let row: Option<mysql_async::Row> = ask(self.endpoint, asked).await?;
        Ok(row.and_then(|mut row| (0..expressions.len()).map(|at| row.take_opt(at)?.ok()).collect()))
    }
}

/// Tells whether a character set has all characters of a text.
fn repertoire(charset: &str) -> Box<dyn Fn(&str) -> bool + Send + Sync> {
    match charset {
        "utf8mb4" => Box::new(|_| true),
        "utf8mb3" | "utf8" => Box::new(|text| text.chars().all(|c| c.len_utf8() < 4)),
        "ascii" => Box::new(str::is_ascii),
        other => {
            let encoder = Encoder::find(other);
            Box::new(move |text| encoder.as_ref().is_some_and(|e| e.encode(text).is_some()))
        }
    }
}

/// The texts, each with the separator after it.
fn joined<T: Display>(texts: &[T]) -> String {
    use std::fmt::Write as _;

    let mut string = String::new();
    for text in texts {
        let _ = write!(string, "{text}{SEPARATOR}");
    }
    string
}

/// The parts before each separator. `None` if anything follows the last.
fn split<'w>(weights: &'w [u8], separator: &[u8]) -> Option<Vec<&'w [u8]>> {
    let mut parts = Vec::new();
    let mut start = 0;
    for end in memchr::memmem::find_iter(weights, separator) {
        parts.push(&weights[start..end]);
        start = end + separator.len();
    }
    (start == weights.len()).then_some(parts)
}
