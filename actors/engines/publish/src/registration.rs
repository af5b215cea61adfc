//! Registers the Avro schemas of a table's messages, in a form that the subject's compatibility allows.

use std::sync::Arc;

use oms_codec::{MessageSettings, TablePlan};
use oms_core::{Failure, SchemaRegistry, TableSchema, codes};

/// Registers the plan's schemas, if it has any, and gives it their numbers.
///
/// A new NOT NULL column is a required field, which old messages lack and BACKWARD compatibility refuses. After a refusal the plan
/// is replaced by one with optional fields for all columns outside the key, if the registry takes that.
pub(crate) async fn register(
    registry: &dyn SchemaRegistry,
    topic: &str,
    plan: &mut TablePlan,
    key_columns: &[String],
    settings: &MessageSettings,
) -> Result<(), Failure> {
    let Some(schemas) = plan.avro_schemas() else {
        return Ok(());
    };
    let key = match schemas.key {
        Some(schema) => registry.register(&format!("{topic}-key"), schema).await?,
        None => 0,
    };
    let subject = format!("{topic}-value");
    let answer = registry.register(&subject, schemas.value).await;
    let value = match answer {
        Err(refusal) if refusal.code() == codes::message::REGISTRY_REFUSED => {
            let schema = Arc::new(with_optional_columns(plan.schema(), key_columns));
            let relaxed = TablePlan::new(schema, settings, None, key_columns)?;
            let Some(other) = relaxed
                .avro_schemas()
                .filter(|other| other.value != schemas.value)
            else {
                return Err(refusal);
            };
            let value = registry.register(&subject, other.value).await?;
            *plan = relaxed;
            value
        }
        answer => answer?,
    };
    plan.set_registered(key, value);
    Ok(())
}

fn with_optional_columns(table: &TableSchema, key_columns: &[String]) -> TableSchema {
    let mut key = table.row_key_columns().unwrap_or_default();
    key.extend(key_columns.iter().filter_map(|name| table.column_index(name)));
    let mut relaxed = table.clone();
    for (at, column) in relaxed.columns.iter_mut().enumerate() {
        column.nullable |= !key.contains(&at);
    }
    relaxed
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use oms_codec::{DbType, Dialect, Encoding, Format};
    use oms_core::{ColumnDefault, TablePair};
    use parking_lot::Mutex;
    use serde_json::Value;

    use super::*;
    use crate::{
        composer::ComposerContext,
        example::tests::{publication, table},
    };

    /// Refuses a value schema in which this field has no default.
    #[derive(Debug)]
    struct BackwardRegistry(&'static str);

    #[async_trait]
    impl SchemaRegistry for BackwardRegistry {
        async fn register(&self, subject: &str, schema: &str) -> Result<u32, Failure> {
            let schema: Value = serde_json::from_str(schema).unwrap();
            let mut fields = schema["fields"][0]["type"][1]["fields"]
                .as_array()
                .into_iter()
                .flatten();
            let is_refused = |field: &Value| field["name"] == self.0 && field.get("default").is_none();
            match subject.ends_with("-value") && fields.any(is_refused) {
                true => Err(Failure::new(codes::message::REGISTRY_REFUSED, subject)),
                false => Ok(1),
            }
        }
    }

    #[tokio::test]
    async fn fields_become_optional_only_after_a_refusal_and_never_those_of_the_key() {
        let settings = MessageSettings {
            dialect: Dialect::Upstream,
            encoding: Encoding::Avro,
            ..MessageSettings::new(Format::Debezium, DbType::Mysql)
        };
        let mut schema = table();
        Arc::make_mut(&mut schema).columns[1].nullable = false;
        for (new_column, expected) in [("none", Some(false)), ("c1", Some(true)), ("c0", None)] {
            let mut plan = TablePlan::new(schema.clone(), &settings, None, &[]).unwrap();
            let done = register(&BackwardRegistry(new_column), "t", &mut plan, &[], &settings).await;
            let is_optional = done.ok().map(|()| plan.schema().columns[1].nullable);
            assert_eq!(is_optional, expected, "{new_column}");
        }
    }

    #[derive(Debug, Default)]
    struct RecordingRegistry(Mutex<Vec<String>>);

    #[async_trait]
    impl SchemaRegistry for RecordingRegistry {
        async fn register(&self, subject: &str, _: &str) -> Result<u32, Failure> {
            self.0.lock().push(subject.to_owned());
            Ok(1)
        }
    }

    #[tokio::test]
    async fn a_later_claim_registers_a_table_only_if_it_has_changed() {
        let unchanged = table();
        let mut with_default = table();
        Arc::make_mut(&mut with_default).columns[1].declared.default =
            Some(ColumnDefault::Literal("1".into()));

        let mut published = publication(Format::Debezium, &unchanged, &unchanged.name);
        published.settings.dialect = Dialect::Upstream;
        published.settings.encoding = Encoding::Avro;

        let mut earlier = None;
        for (schema, registrations) in [(table(), 2), (unchanged, 0), (with_default, 2)] {
            let pairs = [TablePair::by_name(schema.clone(), schema).unwrap()];
            let mut context =
                ComposerContext::succeeding(earlier.as_ref(), &published, &pairs, "s".to_owned(), |_| {
                    Some(1)
                })
                .unwrap();

            let registry = RecordingRegistry::default();
            context.register(&registry).await.unwrap();
            assert_eq!(registry.0.lock().len(), registrations);
            earlier = Some(context);
        }
    }
}
