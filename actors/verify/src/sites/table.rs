//! A table as all sites share it: the identity of its keys and the digests of its rows. No I/O.
//!
//! Each column has one common type, to and from which every site's key values are converted. In the rules here [`Side::Source`] is that
//! type and [`Side::Destination`] is the site.

use std::sync::Arc;

use bytes::Bytes;
use oms_converge::{RowDigest, RowKey, RowVersion, SiteId};
use oms_core::{
    ColumnType, Failure, Key, KeyPart, Row, RowBuilder, StorageEngineClass, TablePair, TableSchema, Value,
};
use ring::digest;

use super::{TopologyTable, keyless, precedence};
use crate::{
    Charsets, Side, VerifyError,
    compare::{ColumnRule, ComparisonForm, TableRule},
};

const UTF8: &str = "utf8mb4";

/// The table at one site.
struct SiteTable {
    /// Pairs site 0 with this site. Its columns are the shared ones, in the same order at all sites.
    rule: TableRule,
    content: Vec<ColumnRule>,
    counters: Vec<ColumnRule>,
}

/// A table whose definitions agree at all sites. Column numbers count its columns that are not generated.
pub(super) struct SharedTable {
    pub(super) number: u32,
    /// Empty without a key.
    pub(super) key: Vec<usize>,
    /// Without a key: the columns whose values a [`RowKey`] keeps, to narrow the search for its rows.
    pub(super) lookup_columns: Vec<usize>,
    sites: Vec<SiteTable>,
    precedence: Option<usize>,
    /// Of the key's definition, so that a key saved before DDL is not looked up as another.
    fingerprint: Vec<u8>,
}

/// Pairs a site's table with site 0's, with the stored columns in the latter's order.
fn site_rule(
    first: &Arc<TableSchema>,
    own: &Arc<TableSchema>,
    charsets: &Arc<dyn Charsets>,
    is_keyless: bool,
) -> Result<TableRule, String> {
    if StorageEngineClass::of(&own.engine) == StorageEngineClass::TableLocks {
        return Err(format!("its engine {} has no transactions", own.engine));
    }
    let pair = TablePair::by_name(first.clone(), own.clone()).map_err(|f| f.detail().to_owned())?;
    let mut rule = TableRule::new(pair, charsets.clone(), true).map_err(|e| e.to_string())?;
    rule.columns
        .retain(|c| !c.computed && first.columns[c.source].generated.is_none());
    rule.columns.sort_by_key(|c| c.source);
    let stored = |table: &TableSchema| table.columns.iter().filter(|c| c.generated.is_none()).count();
    if rule.columns.len() != stored(first) || rule.columns.len() != stored(own) {
        return Err("its columns are not the same at all sites".to_owned());
    }
    if is_keyless {
        return Ok(rule);
    }
    let key = rule.key.as_ref().ok_or("it has no key that finds its rows")?;
    let own_key = own.row_key_columns().unwrap_or_default();
    if own_key.len() != key.columns.len() || !key.columns.iter().all(|c| own_key.contains(&c.destination)) {
        return Err("its key is not the same at all sites".to_owned());
    }
    Ok(rule)
}

/// The form that serves wherever either does.
fn joined(a: ComparisonForm, b: ComparisonForm) -> Option<ComparisonForm> {
    use ComparisonForm as F;
    match (a, b) {
        _ if a == b => Some(a),
        (F::Same, other) | (other, F::Same) => Some(other),
        (F::Json, F::JsonDigits | F::Text) | (F::JsonDigits | F::Text, F::Json) => Some(F::Json),
        (F::Text, F::Label | F::Labels) | (F::Label | F::Labels, F::Text) => Some(F::Text),
        _ => None,
    }
}

/// Gives a column the same form and common type in all rules.
fn unify(rules: &mut [TableRule], column: usize) -> Result<(), String> {
    let mut forms = rules.iter().map(|rule| rule.columns[column].form);
    let form = forms.try_fold(ComparisonForm::Same, joined);
    for rule in rules {
        let own = &mut rule.columns[column];
        own.form =
            form.ok_or_else(|| format!("the types of column `{}` have no common meaning", own.name))?;
        if own.form == ComparisonForm::Text {
            own.source_type = ColumnType::Text {
                tier: 4,
                charset: UTF8.to_owned(),
                collation: format!("{UTF8}_bin"),
            };
        }
    }
    Ok(())
}

impl SharedTable {
    /// Takes the definitions by site. The error says why the table cannot be corrected.
    pub(super) fn new(
        number: u32,
        table: &TopologyTable,
        schemas: &[Arc<TableSchema>],
        charsets: &Arc<dyn Charsets>,
    ) -> Result<Self, String> {
        let first = schemas.first().ok_or("it has no site")?;
        let is_keyless = table.may_lack_key && schemas.iter().all(|own| own.row_key().is_none());
        let rules = schemas
            .iter()
            .map(|own| site_rule(first, own, charsets, is_keyless));
        let mut rules: Vec<TableRule> = rules.collect::<Result<_, _>>()?;
        for column in 0..rules[0].columns.len() {
            unify(&mut rules, column)?;
        }
        let columns = rules[0].columns.clone();
        let place = |index: usize| columns.iter().position(|c| c.source == index);
        let named = |name: &String| place(first.column_index(name)?);
        let key: Option<Vec<usize>> = first
            .row_key_columns()
            .and_then(|key| key.into_iter().map(place).collect());
        let key = key.or(is_keyless.then(Vec::new));
        let key = key.ok_or("its key has a generated column")?;
        let mut counters: Vec<usize> = table.counters.iter().filter_map(named).collect();
        let mut lookup_columns: Vec<usize> = Vec::new();
        if is_keyless {
            counters.clear();
            let is_lookup = |column: &usize| {
                rules.iter().all(|rule| {
                    let own = &rule.columns[*column];
                    own.form == ComparisonForm::Same && keyless::is_lookup_type(&own.destination_type)
                })
            };
            let usable = (0..columns.len()).filter(is_lookup);
            lookup_columns.extend(usable.take(keyless::MAX_LOOKUP_COLUMNS));
        }
        if let Some(counter) = counters
            .iter()
            .find(|c| columns[**c].form != ComparisonForm::Same)
        {
            return Err(format!(
                "counter `{}` has different types",
                columns[*counter].name
            ));
        }
        let is_ordered = |column: &usize| {
            rules
                .iter()
                .all(|rule| precedence::is_ordered(&rule.columns[*column].destination_type))
        };
        let deciding = table.column.as_ref().map(|name| {
            let column = named(name).filter(is_ordered);
            column.ok_or_else(|| format!("it has no number or timestamp `{name}`"))
        });
        let precedence = deciding.transpose()?;
        let key_types: Vec<_> = key
            .iter()
            .chain(&lookup_columns)
            .map(|c| (&columns[*c].name, &columns[*c].source_type))
            .collect();
        let mut definition = serde_json::to_vec(&key_types).unwrap_or_default();
        // The lookup columns may become the key.
        definition.extend(is_keyless.then_some(0u8));
        let fingerprint = digest::digest(&digest::SHA256, &definition);
        let site = |rule: TableRule| {
            let part = |is_counter: bool| -> Vec<ColumnRule> {
                let numbered = rule.columns.iter().enumerate();
                let chosen = numbered.filter(|(column, _)| counters.contains(column) == is_counter);
                chosen.map(|(_, own)| own.clone()).collect()
            };
            let (content, counters) = (part(false), part(true));
            SiteTable {
                rule,
                content,
                counters,
            }
        };
        Ok(Self {
            number,
            key,
            lookup_columns,
            sites: rules.into_iter().map(site).collect(),
            precedence,
            fingerprint: fingerprint.as_ref().iter().take(4).copied().collect(),
        })
    }

    pub(super) fn is_keyless(&self) -> bool {
        self.key.is_empty()
    }

    pub(super) fn rule(&self, site: SiteId) -> &TableRule {
        &self.sites[site].rule
    }

    pub(super) fn schema(&self, site: SiteId) -> &Arc<TableSchema> {
        &self.rule(site).pair.destination
    }

    pub(super) fn column(&self, site: SiteId, column: usize) -> &ColumnRule {
        &self.rule(site).columns[column]
    }

    /// The numbers of columns; `None` if one is generated or missing.
    pub(super) fn columns_named(&self, names: &[String]) -> Option<Vec<usize>> {
        let number = |name: &String| {
            let index = self.schema(0).column_index(name)?;
            self.rule(0).columns.iter().position(|c| c.source == index)
        };
        names.iter().map(number).collect()
    }

    fn charsets(&self) -> &dyn Charsets {
        self.rule(0).charsets.as_ref()
    }

    /// Converts values of these columns from one side's types. `None` if one is NULL, absent, or has no counterpart.
    fn convert<'v>(
        &self,
        (site, from): (SiteId, Side),
        columns: &[usize],
        values: impl Iterator<Item = Value<'v>>,
    ) -> Option<Row> {
        let mut builder = RowBuilder::new();
        builder.begin(u16::try_from(columns.len()).ok()?);
        for (column, value) in columns.iter().zip(values) {
            let rule = self.column(site, *column);
            if value.is_null()
                || value.is_absent()
                || !rule.convert(from, value, self.charsets(), &mut builder)
            {
                return None;
            }
        }
        builder.finish().ok()
    }

    /// Some values of a site's row, in the common types.
    pub(super) fn values(&self, site: SiteId, columns: &[usize], row: &Row) -> Option<Row> {
        let values = columns.iter().map(|c| row.get(self.column(site, *c).destination));
        self.convert((site, Side::Destination), columns, values)
    }

    /// Common values as [`Self::view`] takes them; `None` if the site cannot have them.
    pub(super) fn at_site(&self, site: SiteId, columns: &[usize], values: &Row) -> Option<Row> {
        self.convert((site, Side::Source), columns, values.iter())
    }

    /// Whether a log left one of the columns out.
    pub(super) fn lacks(&self, site: SiteId, columns: &[usize], row: &Row) -> bool {
        columns
            .iter()
            .any(|c| row.get(self.column(site, *c).destination).is_absent())
    }

    /// The definition by which a site's reader finds rows by these columns.
    pub(super) fn view(&self, site: SiteId, columns: &[usize]) -> Arc<TableSchema> {
        let mut view = TableSchema::clone(self.schema(site));
        let mut parts = Vec::new();
        for rule in columns.iter().map(|c| self.column(site, *c)) {
            let column = &mut view.columns[rule.destination];
            column.nullable = false;
            if rule.form == ComparisonForm::Text
                && let ColumnType::Char { charset, .. }
                | ColumnType::VarChar { charset, .. }
                | ColumnType::Text { charset, .. } = &mut column.ty
            {
                *charset = UTF8.to_owned();
            }
            parts.push(KeyPart {
                column: Some(rule.destination),
                prefix: None,
            });
        }
        let row_key = self
            .schema(site)
            .row_key()
            .filter(|_| columns == self.key.as_slice());
        view.keys = vec![Key {
            name: row_key.map(|key| key.name.clone()).unwrap_or_default(),
            primary: row_key.is_some_and(|key| key.primary),
            parts,
        }];
        Arc::new(view)
    }

    /// Equal for equal common values of these columns. Finer than the servers' collations.
    pub(super) fn identity(&self, columns: &[usize], values: &Row) -> Vec<u8> {
        let (mut identity, mut normal) = (Vec::new(), Vec::new());
        for (column, value) in columns.iter().zip(values.iter()) {
            normal.clear();
            self.column(0, *column)
                .normal(Side::Source, value, self.charsets(), &mut normal);
            identity.extend(u32::try_from(normal.len()).unwrap_or(u32::MAX).to_be_bytes());
            identity.extend_from_slice(&normal);
        }
        identity
    }

    /// The key with these common values.
    pub(super) fn key_with(&self, values: &Row) -> RowKey {
        let mut encoded = self.fingerprint.clone();
        encoded.extend_from_slice(values.as_bytes());
        RowKey {
            table: self.number,
            identity: self.identity(&self.key, values),
            values: encoded,
        }
    }

    /// The digest of all stored columns of a site's row, which is its identity in a table without a key.
    pub(super) fn row_digest(&self, site: SiteId, row: &Row) -> RowDigest {
        self.rule(site).digest(Side::Destination, row, &mut Vec::new())
    }

    /// `None` if a log left a column out. A long value of a lookup column is kept as NULL.
    fn key_of_content(&self, site: SiteId, row: &Row) -> Option<RowKey> {
        let mut columns = self.rule(site).columns.iter();
        if columns.any(|column| row.get(column.destination).is_absent()) {
            return None;
        }
        let values = self.lookup_columns.iter().map(|column| {
            let index = self.column(site, *column).destination;
            match row.cell(index).len() <= keyless::MAX_LOOKUP_VALUE_BYTES {
                true => row.get(index),
                false => Value::Null,
            }
        });
        let values = RowBuilder::build(values).ok()?;
        let mut encoded = self.fingerprint.clone();
        encoded.extend_from_slice(values.as_bytes());
        Some(RowKey {
            table: self.number,
            identity: self.row_digest(site, row).to_vec(),
            values: encoded,
        })
    }

    /// The key of a site's row.
    pub(super) fn key_of(&self, site: SiteId, row: &Row) -> Option<RowKey> {
        if self.is_keyless() {
            return self.key_of_content(site, row);
        }
        self.values(site, &self.key, row)
            .map(|values| self.key_with(&values))
    }

    /// The key with a site's values of the key's columns.
    pub(super) fn key_from(&self, site: SiteId, key: &Row) -> Option<RowKey> {
        let values = self.convert((site, Side::Destination), &self.key, key.iter())?;
        Some(self.key_with(&values))
    }

    /// The common values of a key; `None` if it was made under another definition.
    pub(super) fn key_values(&self, key: &RowKey) -> Option<Row> {
        let encoded = key.values.strip_prefix(self.fingerprint.as_slice())?;
        Row::from_bytes(Bytes::copy_from_slice(encoded)).ok()
    }

    /// The digests of a partial image equal those of no row that is read.
    pub(super) fn version(&self, site: SiteId, row: &Row) -> RowVersion {
        let (own, mut scratch) = (&self.sites[site], Vec::new());
        RowVersion {
            content: own
                .rule
                .digest_of(&own.content, Side::Destination, row, &mut scratch),
            counters: own
                .rule
                .digest_of(&own.counters, Side::Destination, row, &mut scratch),
            precedence: self.precedence_of(site, row),
        }
    }

    /// A site's row's value of the rule's column, as in [`RowVersion::precedence`].
    pub(super) fn precedence_of(&self, site: SiteId, row: &Row) -> Vec<u8> {
        let deciding = self.precedence.map(|c| row.get(self.column(site, c).destination));
        deciding.map(precedence::encode).unwrap_or_default()
    }

    pub(super) fn has_counters(&self) -> bool {
        !self.sites[0].counters.is_empty()
    }

    /// One site's row with the counters of another's.
    pub(super) fn with_counters(
        &self,
        (site, row): (SiteId, &Row),
        (other, counted): (SiteId, &Row),
    ) -> Result<Row, Failure> {
        let mut values: Vec<Value<'_>> = row.iter().collect();
        for (own, theirs) in self.sites[site].counters.iter().zip(&self.sites[other].counters) {
            if let Some(value) = values.get_mut(own.destination) {
                *value = counted.get(theirs.destination);
            }
        }
        build(values)
    }

    /// A site's row with NULL in these columns.
    pub(super) fn with_nulls(&self, site: SiteId, row: &Row, columns: &[usize]) -> Result<Row, Failure> {
        let mut values: Vec<Value<'_>> = row.iter().collect();
        for column in columns {
            if let Some(value) = values.get_mut(self.column(site, *column).destination) {
                *value = Value::Null;
            }
        }
        build(values)
    }
}

/// An after image, with the columns that it leaves out as unchanged taken from the before image.
pub(super) fn completed(before: &Row, after: &Row) -> Result<Row, Failure> {
    let value = |index: usize| match after.get(index) {
        Value::Absent => before.get(index),
        value => value,
    };
    build((0..after.len()).map(value).collect())
}

fn build(values: Vec<Value<'_>>) -> Result<Row, Failure> {
    RowBuilder::build(values.into_iter()).map_err(|e| VerifyError::Row(e).into())
}
