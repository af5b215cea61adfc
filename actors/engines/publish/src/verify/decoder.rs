//! Decodes JSON and Avro messages to JSON text, and caches their schemas.

use std::{borrow::Cow, collections::HashMap, sync::Arc};

use oms_codec::Encoding;
use oms_core::{Failure, SchemaRegistry};
use oms_plan::Publication;

use super::{
    avro::{AvroSchema, schema_id},
    units::{ColumnUnits, units_of},
};

/// Schemas of each kind that are cached.
const MAX_CACHED_SCHEMAS: usize = 256;

/// The text of a message: transcoded if it has an Avro schema.
pub(super) fn json_text<'a>(message: &'a [u8], avro: Option<&AvroSchema>) -> Option<Cow<'a, str>> {
    match avro {
        Some(schema) => schema.json(message).map(Cow::Owned),
        None => std::str::from_utf8(message).ok().map(Cow::Borrowed),
    }
}

/// The schemas of the messages that were read so far.
#[derive(Default)]
pub(super) struct SchemaCache {
    registry: Option<Arc<dyn SchemaRegistry>>,
    avro: HashMap<u32, Option<Arc<AvroSchema>>>,
    units: HashMap<String, Arc<ColumnUnits>>,
}

impl SchemaCache {
    pub(super) fn new(publication: &Publication) -> Self {
        let is_avro = publication.settings.encoding == Encoding::Avro;
        Self {
            registry: publication.registry.clone().filter(|_| is_avro),
            avro: HashMap::new(),
            units: HashMap::new(),
        }
    }

    /// The Avro schema of a message; `None` if it names none that the registry knows.
    pub(super) async fn avro(&mut self, message: &[u8]) -> Result<Option<Arc<AvroSchema>>, Failure> {
        let (Some(registry), Some(id)) = (&self.registry, schema_id(message)) else {
            return Ok(None);
        };
        if let Some(known) = self.avro.get(&id) {
            return Ok(known.clone());
        }
        let text = registry.schema(id).await?;
        let schema = text.as_deref().and_then(AvroSchema::parse).map(Arc::new);
        if self.avro.len() >= MAX_CACHED_SCHEMAS {
            self.avro.clear();
        }
        self.avro.insert(id, schema.clone());
        Ok(schema)
    }

    /// The units that a message's Kafka Connect schema gives.
    pub(super) fn units(&mut self, schema: Option<&str>) -> Arc<ColumnUnits> {
        let schema = schema.unwrap_or_default();
        if let Some(known) = self.units.get(schema) {
            return known.clone();
        }
        if self.units.len() >= MAX_CACHED_SCHEMAS {
            self.units.clear();
        }
        let units = Arc::new(units_of(schema));
        self.units.insert(schema.to_owned(), units.clone());
        units
    }
}
