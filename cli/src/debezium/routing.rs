//! Translates topic names and the connector's transformations.

use oms_proto::v1::{KafkaOptions, TopicRule};
use regex::Regex;

use super::{ConnectorSettings, TakeoverError, patterns::whole_match, selection::SelectedTable, simple_name};

/// Names that stand for any database and table while the routes are applied.
const ANY_DATABASE: &str = "omsnodeanydatabase";
const ANY_TABLE: &str = "omsnodeanytable";

/// A transformation that renames topics.
struct TopicRoute {
    setting: String,
    regex: Regex,
    replacement: String,
}

/// How the connector names the topic of a table.
pub(super) struct TopicRouting {
    prefix: String,
    delimiter: String,
    routes: Vec<TopicRoute>,
}

impl TopicRouting {
    pub(super) fn new(
        settings: &mut ConnectorSettings,
        prefix: &str,
        kafka: &mut KafkaOptions,
    ) -> Result<Self, TakeoverError> {
        let delimiter = settings
            .take("topic.delimiter")?
            .unwrap_or_else(|| ".".to_owned());
        if delimiter != "." {
            settings.differs(
                "topic.delimiter",
                "the tables' topics keep their names, but those of schemas and of other topics have dots; a key with a schema may move to another partition",
            );
        }
        let mut routes = Vec::new();
        let aliases = settings.take("transforms")?.unwrap_or_default();
        for alias in aliases
            .split(',')
            .map(str::trim)
            .filter(|alias| !alias.is_empty())
        {
            routes.extend(transformation(settings, &format!("transforms.{alias}"), kafka)?);
        }
        // Kafka Connect ignores transformations that are not listed, and predicates act only through them.
        settings.discard("transforms.");
        settings.discard("predicates");
        Ok(Self {
            prefix: prefix.to_owned(),
            delimiter,
            routes,
        })
    }

    fn routed(&self, topic: String) -> String {
        self.routes.iter().fold(topic, |topic, route| {
            route
                .regex
                .replace(&topic, route.replacement.as_str())
                .into_owned()
        })
    }

    fn topic(&self, database: &str, table: &str) -> String {
        let name = [self.prefix.as_str(), database, table].join(self.delimiter.as_str());
        self.routed(sanitized(&name))
    }

    /// Writes the topics and keys of these tables into the options.
    pub(super) fn apply(
        &self,
        tables: &[SelectedTable],
        settings: &mut ConnectorSettings,
        kafka: &mut KafkaOptions,
    ) {
        // A route often names its database, so the pattern is tried with the first one too.
        let first = tables
            .first()
            .map_or(ANY_DATABASE, |table| table.database.as_str());
        let is_single = tables.iter().all(|table| table.database == first);
        let expanded = |pattern: &str, table: &SelectedTable| {
            let name = pattern.replace(ANY_DATABASE, &table.database);
            sanitized(&name.replace(ANY_TABLE, &table.name))
        };
        let fits = |pattern: &str, table: &SelectedTable| {
            expanded(pattern, table) == self.topic(&table.database, &table.name)
        };
        let mut pattern = self.topic(ANY_DATABASE, ANY_TABLE);
        if is_single && !tables.iter().all(|table| fits(&pattern, table)) {
            pattern = self.topic(first, ANY_TABLE);
        }
        let shown = pattern
            .replace(ANY_DATABASE, "${database}")
            .replace(ANY_TABLE, "${table}");
        let quoted = oms_sql::quote_identifier;
        for table in tables {
            let topic = match fits(&pattern, table) {
                true => String::new(),
                false => self.topic(&table.database, &table.name),
            };
            if !topic.is_empty() || !table.key_columns.is_empty() {
                kafka.topics.push(TopicRule {
                    tables: format!("{}.{}", quoted(&table.database), quoted(&table.name)),
                    topic,
                    key_columns: table.key_columns.clone(),
                });
            }
        }
        if kafka.topics.iter().any(|rule| !rule.topic.is_empty()) {
            settings.differs(
                "transforms",
                format!(
                    "the present tables keep their topics; a table that is created later goes to {shown}"
                ),
            );
        }
        let has_transactions = kafka
            .debezium
            .as_ref()
            .is_some_and(|options| options.transaction_metadata);
        let others = [
            (
                kafka.heartbeat_seconds > 0,
                format!("__debezium-heartbeat.{}", self.prefix),
            ),
            (has_transactions, format!("{}.transaction", self.prefix)),
        ];
        for (is_written, topic) in others {
            if is_written && let Some(route) = self.routes.iter().find(|route| route.regex.is_match(&topic)) {
                settings.differs(&route.setting, format!("the topic {topic} is not renamed"));
            }
        }
        if shown != format!("{}.${{database}}.${{table}}", self.prefix) {
            kafka.topic = shown;
        }
    }
}

/// Debezium replaces each UTF-16 unit that a topic's name cannot have.
fn sanitized(name: &str) -> String {
    let allowed = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    name.encode_utf16()
        .map(|unit| char::from_u32(unit.into()).filter(allowed).unwrap_or('_'))
        .collect()
}

/// Takes one transformation. What is neither a route nor `ExtractNewRecordState` is reported.
fn transformation(
    settings: &mut ConnectorSettings,
    setting: &str,
    kafka: &mut KafkaOptions,
) -> Result<Option<TopicRoute>, TakeoverError> {
    let required = |settings: &mut ConnectorSettings, name: &str| {
        let name = format!("{setting}.{name}");
        let value = settings.take(&name);
        value.and_then(|value| {
            value.ok_or_else(|| TakeoverError(format!("the configuration has no `{name}`")))
        })
    };
    let class = required(settings, "type")?;
    let has_predicate = settings.take(&format!("{setting}.predicate"))?.is_some();
    let (regex, replacement) = match simple_name(&class) {
        "RegexRouter" if !has_predicate => ("regex", "replacement"),
        "ByLogicalTableRouter" | "ToLogicalTopicRouter" if !has_predicate => {
            let adds_field = settings.flag(&format!("{setting}.key.enforce.uniqueness"))? != Some(false);
            let effect = match adds_field {
                true => {
                    "topics keep their names, but keys lack the field that names the table: they move to other partitions, and equal keys of two tables collide"
                }
                false => {
                    "topics keep their names, but schemas are named after each table; a key with a schema may move to another partition"
                }
            };
            settings.differs(setting, effect);
            ("topic.regex", "topic.replacement")
        }
        "ExtractNewRecordState" if !has_predicate => {
            return super::flatten::translate(settings, setting, kafka).map(|()| None);
        }
        other => {
            let effect = match other {
                "ExtractNewRecordState" => {
                    "with a predicate it is not applied, so messages have the whole envelope; `kafka.debezium.flatten` makes those of all tables flat"
                }
                "EventRouter" => {
                    "outbox rows arrive as change events in the table's topic, and nothing in the events' topics"
                }
                "RegexRouter" | "ByLogicalTableRouter" | "ToLogicalTopicRouter" => {
                    "a route with a predicate is not applied; name the topics in `kafka.topics`"
                }
                _ => "it is not applied: consumers get every message as it is before this transformation",
            };
            settings.differs(setting, format!("{other}: {effect}"));
            return Ok(None);
        }
    };
    Ok(Some(TopicRoute {
        setting: setting.to_owned(),
        regex: whole_match(setting, &required(settings, regex)?, false)?,
        replacement: group_references(&required(settings, replacement)?),
    }))
}

/// Rewrites Java's `$1_x`, which [`Regex`] would take for a group named `1_x`.
fn group_references(replacement: &str) -> String {
    let (mut rewritten, mut chars) = (String::new(), replacement.chars().peekable());
    while let Some(c) = chars.next() {
        if c == '\\' {
            rewritten.extend(chars.next());
        } else if c == '$'
            && let Some(digit) = chars.next_if(char::is_ascii_digit)
        {
            rewritten.push_str(&format!("${{{digit}}}"));
        } else {
            rewritten.push(c);
        }
    }
    rewritten
}
