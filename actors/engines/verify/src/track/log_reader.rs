//! Reads one side's change log and collects the keys of the changed rows.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use oms_core::{
    Capture, DecodeProgress, Failure, LogDecoder, LogEvent, LoggedDdl, Position, Row, RowBuilder, RowChange,
    Source, TableMap, TableName, TableSchema, Value, codes,
};

use super::{
    ChangeLogs, DdlTargets, PolledSource, UntrackedReason,
    cascades::ForeignKeyCascades,
    changed_keys::{ChangedKey, ChangedKeys},
    sums::RunningSums,
};
use crate::{Side, VerifyError, compare::TableRule, scan::RowSum};

/// Bytes of a record's rows that are decoded together.
const DECODE_PART_BYTES: usize = 1 << 20;
/// A polled server refuses reads for a moment before its dictionary shows the DDL that is the cause.
const REDEFINITION_ATTEMPTS: u32 = 60;
const REDEFINITION_PAUSE: Duration = Duration::from_millis(500);

/// A table as the decoder numbers it.
struct DecodedTable {
    /// The table's place among the tracked tables.
    place: usize,
    schema: Arc<TableSchema>,
    /// The names by which DDL can mean it.
    names: Vec<TableName>,
}

/// A connection to the log.
struct LogConnection {
    capture: Box<dyn Capture>,
    decoder: Box<dyn LogDecoder>,
}

/// Reads one side's change log and holds the position reached.
pub(super) struct LogReader {
    side: Side,
    log: Arc<dyn Source>,
    /// The database's changes are found by comparing snapshots, which begins with each connection.
    polled: bool,
    open_polled: PolledSource,
    ddl_targets: DdlTargets,
    tables: Vec<DecodedTable>,
    pub(super) cascades: ForeignKeyCascades,
    /// The keys of all transactions up to here are noted.
    pub(super) position: Position,
    /// The open transaction's effect on the sums of tables without a key, by place.
    uncommitted: BTreeMap<usize, RowSum>,
    open: Option<LogConnection>,
}

/// The definition by which one side of a table is compared.
fn compared_schema(rules: &[Option<TableRule>], place: usize, side: Side) -> Option<&Arc<TableSchema>> {
    let pair = &rules.get(place)?.as_ref()?.pair;

    Some(match side {
        Side::Source => &pair.source,
        Side::Destination => &pair.destination,
    })
}

impl LogReader {
    /// A reader for these tables, by their places and the names that the log has for them.
    pub(super) async fn new(
        side: Side,
        logs: &ChangeLogs,
        tables: Vec<(usize, TableName)>,
        position: Position,
    ) -> Result<Self, Failure> {
        let [source_polled, destination_polled] = logs.polled;
        let no_traits = BTreeMap::new();
        let (log, polled, traits) = match side {
            Side::Source => (logs.source.clone(), source_polled, &logs.traits),
            Side::Destination => (logs.destination.clone(), destination_polled, &no_traits),
        };

        let (places, names): (Vec<usize>, Vec<TableName>) = tables.into_iter().unzip();
        let schemas = log.load_tables(&names).await?.into_iter().map(Arc::new);
        let tables: Vec<(usize, Arc<TableSchema>)> = places.into_iter().zip(schemas).collect();
        let cascades = match log.logs_cascades().await? {
            true => ForeignKeyCascades::default(),
            false => ForeignKeyCascades::among(&tables, traits),
        };
        let decoded = |(place, schema): (usize, Arc<TableSchema>)| {
            let mut names = traits
                .get(&schema.name)
                .map(|t| t.members.clone())
                .unwrap_or_default();
            names.push(schema.name.clone());
            DecodedTable { place, schema, names }
        };
        Ok(Self {
            side,
            log,
            polled,
            open_polled: logs.open_polled.clone(),
            ddl_targets: logs.ddl_targets.clone(),
            tables: tables.into_iter().map(decoded).collect(),
            cascades,
            position,
            uncommitted: BTreeMap::new(),
            open: None,
        })
    }

    /// Gives up the tables that the log defines otherwise than they are compared. Their earlier rows could not be decoded.
    pub(super) fn drop_redefined(&mut self, rules: &[Option<TableRule>], keys: &mut ChangedKeys) {
        let side = self.side;

        self.drop_tables(keys, |table| {
            let compared = compared_schema(rules, table.place, side);
            compared.is_none_or(|schema| schema.columns != table.schema.columns)
        });
    }

    /// Frees the reader's own copy of each definition that the rules have too.
    pub(super) fn share_schemas(&mut self, rules: &[Option<TableRule>]) {
        for table in &mut self.tables {
            if let Some(compared) = compared_schema(rules, table.place, self.side)
                && *compared == table.schema
                && compared.has_defaults_of(&table.schema)
            {
                table.schema = compared.clone();
            }
        }
    }

    /// Stops decoding and tracking the tables that DDL has changed.
    fn drop_tables(&mut self, keys: &mut ChangedKeys, mut is_changed: impl FnMut(&DecodedTable) -> bool) {
        self.tables.retain(|table| {
            let is_dropped = is_changed(table);
            if is_dropped {
                keys.untrack(table.place, &UntrackedReason::Ddl);
            }
            !is_dropped
        });
    }

    /// The source of changes and snapshots. A polled one covers only the decoded tables, so DDL on others does not stop it.
    fn source(&self, as_of: Option<&Position>) -> Result<Arc<dyn Source>, Failure> {
        if !self.polled {
            return Ok(self.log.clone());
        }

        let names = self.tables.iter().flat_map(|table| &table.names);
        (self.open_polled)(self.side, names.cloned().collect(), as_of)
    }

    /// The source of a table's snapshot, its name there, and the position that the log is read to. A polling cycle cannot be
    /// divided, so that snapshot is as of this position.
    pub(super) fn snapshot_source(
        &self,
        place: usize,
    ) -> Result<(Arc<dyn Source>, TableName, Position), VerifyError> {
        let table = self.tables.iter().find(|table| table.place == place);
        let table = table.ok_or(VerifyError::Internal("the table is not decoded any more"))?;
        let source = self.source(Some(&self.position))?;
        Ok((source, table.schema.name.clone(), self.position.clone()))
    }

    /// Connects, where that does not read anything yet.
    pub(super) async fn connect(&mut self) -> Result<(), Failure> {
        if self.open.is_none() && !self.polled {
            self.log.check_continuity(&self.position).await?;
            self.open = Some(self.opened().await?);
        }
        Ok(())
    }

    /// Closes the connection; the next read opens another.
    pub(super) fn disconnect(&mut self) {
        self.open = None;
    }

    async fn opened(&mut self) -> Result<LogConnection, Failure> {
        let map = TableMap::new(self.tables.iter().map(|t| t.schema.clone()).collect());
        Ok(LogConnection {
            decoder: self.log.decoder(Arc::new(map), &self.position)?,
            capture: self.source(None)?.open_capture(&self.position).await?,
        })
    }

    /// Notes the keys of all that was committed before the call. Cancel safe.
    pub(super) async fn read(
        &mut self,
        rules: &[Option<TableRule>],
        keys: &mut ChangedKeys,
        sums: &mut RunningSums,
        round: u64,
    ) -> Result<(), Failure> {
        let mut attempts = 0;
        loop {
            let failure = match self.read_to_end(rules, keys, sums, round).await {
                Err(failure) if self.polled && !failure.is_transient() => failure,
                read => return read,
            };
            if self.pass_polled_ddl(keys).await? {
                continue;
            }

            if failure.code() != codes::src::REDEFINED || attempts == REDEFINITION_ATTEMPTS {
                return Err(failure);
            }
            // The first refusal may be that of a position of other tables, which has just been replaced.
            if attempts > 0 {
                tokio::time::sleep(REDEFINITION_PAUSE).await;
            }
            attempts += 1;
        }
    }

    /// Gives up the polled tables that were redefined after the position, so that the others can be read from there. Returns
    /// whether there were any.
    async fn pass_polled_ddl(&mut self, keys: &mut ChangedKeys) -> Result<bool, Failure> {
        let source = self.source(None)?;
        let Some(history) = source.extensions().layout_history else {
            return Ok(false);
        };
        let (unchanged, position) = history.unchanged_since(&self.position).await?;

        let before = self.tables.len();
        self.drop_tables(keys, |table| {
            !table.names.iter().all(|name| unchanged.contains(name))
        });
        self.position = position;
        Ok(self.tables.len() < before)
    }

    async fn read_to_end(
        &mut self,
        rules: &[Option<TableRule>],
        keys: &mut ChangedKeys,
        sums: &mut RunningSums,
        round: u64,
    ) -> Result<(), Failure> {
        let end = self.source(None)?.current_position().await?;
        // The compared rows were one server's. A promoted replica may have others.
        if let (Position::Binlog(read), Position::Binlog(now)) = (&self.position, &end)
            && read.server != now.server
        {
            let message = format!("server {} has taken the place of {}", now.server, read.server);
            return Err(Failure::new(codes::src::SERVER_CHANGED, message));
        }
        // A connection of its own, which ends with this call: a polled source would pause before its next cycle.
        let mut cycle = None;
        let mut events = Vec::new();
        while !self.tables.is_empty() && self.position.partial_cmp(&end).is_none_or(|order| order.is_lt()) {
            self.connect().await?;
            if self.polled && cycle.is_none() {
                cycle = Some(self.opened().await?);
            }
            let Some(open) = cycle.as_mut().or(self.open.as_mut()) else {
                break;
            };
            let record = open.capture.next().await?;
            let ddl = loop {
                let progress = open
                    .decoder
                    .decode_part(&record, &mut events, DECODE_PART_BYTES)?;
                let mut ddl = None;
                for event in events.drain(..) {
                    match event {
                        LogEvent::Row(change) => {
                            let table = self.tables.get(change.table as usize).ok_or_else(|| {
                                Failure::new(
                                    codes::api::INTERNAL,
                                    format!("a change of table number {}", change.table),
                                )
                            })?;
                            let place = table.place;
                            self.cascades.note_actions(place, &change, keys, round);
                            match rules.get(place).and_then(Option::as_ref) {
                                Some(rule) if rule.key.is_none() => {
                                    let sum = self.uncommitted.entry(place).or_default();
                                    if !add_change(sum, self.side, rule, &change) {
                                        keys.untrack(place, &UntrackedReason::KeyNotLogged);
                                    } else if !sums.is_complete(place) {
                                        keys.untrack(place, &UntrackedReason::NoKey);
                                    }
                                }
                                rule => {
                                    note_keys(self.side, table, rule, &self.cascades, &change, keys, round);
                                }
                            }
                        }
                        LogEvent::Ddl(statement) => ddl = ddl.or(Some(statement)),
                        LogEvent::Commit { position, .. } => {
                            for (place, change) in std::mem::take(&mut self.uncommitted) {
                                if !sums.commit(place, self.side, &position, change) {
                                    keys.untrack(place, &UntrackedReason::NoKey);
                                }
                            }
                        }
                        // The keys of a transaction that is aborted are compared, too, which does no harm.
                        LogEvent::Begin { .. } | LogEvent::Abort => self.uncommitted.clear(),
                        LogEvent::Heartbeat { .. } | LogEvent::Coordinates(_) | LogEvent::Note(_) => {}
                    }
                }
                if ddl.is_some() || progress == DecodeProgress::Done {
                    break ddl;
                }
            };
            if let Some(ddl) = ddl {
                // The statement's transaction is read again by a decoder that does not know these tables.
                (cycle, self.open) = (None, None);
                self.give_up(&ddl, keys);
            } else if let Some(position) = record.position {
                open.capture.confirm(&position);
                self.position = position;
            }
        }

        if self.tables.is_empty() {
            self.disconnect();
            self.position = if self.polled {
                end
            } else {
                self.log.start_position().await?
            };
        }
        Ok(())
    }

    /// Stops decoding the tables that a statement may be about: those that it names, or all if it names none.
    fn give_up(&mut self, ddl: &LoggedDdl, keys: &mut ChangedKeys) {
        let names: Vec<&[TableName]> = self.tables.iter().map(|table| table.names.as_slice()).collect();
        let mut targets = (self.ddl_targets)(self.side, ddl, &names);
        if !targets.contains(&true) {
            targets = targets_by_text(ddl, &names);
        }

        let mut targets = targets.into_iter();
        self.drop_tables(keys, |_| targets.next().unwrap_or(true));
    }
}

/// For each table, given by its names, whether a statement may be about it. If it names none, it counts for all.
fn targets_by_text(ddl: &LoggedDdl, tables: &[&[TableName]]) -> Vec<bool> {
    let text = ddl.statement.to_lowercase();
    let is_named = |name: &TableName| ddl.context.truncated.contains(name) || may_name(&text, &name.table);
    let named: Vec<bool> = tables.iter().map(|names| names.iter().any(is_named)).collect();
    let drops_database = ["database", "schema"].iter().any(|word| may_name(&text, word));
    let all = !ddl.context.exact || drops_database || !named.contains(&true);
    named.into_iter().map(|named| named || all).collect()
}

/// Whether a statement in lower case may hold the identifier. One with quotes in it is written otherwise, and always may.
fn may_name(text: &str, name: &str) -> bool {
    let name = name.to_lowercase();
    // A digit before it may be the version of a comment, as in `/*!50100t`.
    let goes_on = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let stands_alone = |at: usize| {
        let before = text.get(..at).and_then(|t| t.chars().next_back());
        let after = text.get(at + name.len()..).and_then(|t| t.chars().next());
        !before.is_some_and(|c| goes_on(c) && !c.is_ascii_digit()) && !after.is_some_and(goes_on)
    };
    name.contains(['`', '"']) || text.match_indices(&name).any(|(at, _)| stands_alone(at))
}

/// Takes the row before out of a sum, and adds the row after. False: an image lacks a column.
fn add_change(sum: &mut RowSum, side: Side, rule: &TableRule, change: &RowChange) -> bool {
    let sum_of = |image: &Option<Row>| {
        let mut sum = RowSum::default();
        if let Some(row) = image {
            let is_absent = |index: usize| matches!(row.get(index), Value::Absent);
            if rule.columns.iter().any(|c| is_absent(c.index(side))) {
                return None;
            }
            sum.add(&rule.digest(side, row, &mut Vec::new()));
        }
        Some(sum)
    };
    let (Some(before), Some(after)) = (sum_of(&change.before), sum_of(&change.after)) else {
        return false;
    };
    *sum = sum.minus(before).plus(after);
    true
}

fn note_keys(
    side: Side,
    table: &DecodedTable,
    rule: Option<&TableRule>,
    cascades: &ForeignKeyCascades,
    change: &RowChange,
    keys: &mut ChangedKeys,
    round: u64,
) {
    if !keys.is_tracked(table.place) {
        return;
    }
    let Some((rule, key_rule)) = rule.and_then(|r| Some((r, r.key.as_ref()?))) else {
        return keys.untrack(table.place, &UntrackedReason::NoKey);
    };
    let columns = || key_rule.columns.iter().map(|c| c.index(side));
    // An after image may leave out what did not change.
    let key_of = |row: &Row| {
        let mut key = RowBuilder::new();
        key.begin(u16::try_from(key_rule.columns.len()).ok()?);
        for column in columns() {
            let has = |row: &&Row| !matches!(row.get(column), Value::Absent);
            key.push_cell(
                [Some(row), change.before.as_ref()]
                    .into_iter()
                    .flatten()
                    .find(has)?
                    .cell(column),
            );
        }
        key.finish().ok()
    };
    // A new row hides that an action has deleted an earlier one with its key.
    if side == Side::Source
        && keys.has_unlogged_deletes(table.place)
        && let Some(key) = change.after.as_ref().and_then(key_of)
        && change.before.as_ref().and_then(key_of).as_ref() != Some(&key)
    {
        cascades.note_deleted(table.place, &key, keys, round);
    }
    for row in [&change.before, &change.after].into_iter().flatten() {
        let key = key_of(row).filter(|key| !key.iter().any(|value| value.is_null()));
        let Some(key) = key else {
            return keys.untrack(table.place, &UntrackedReason::KeyNotLogged);
        };
        let identity = key_rule.identity(side, &key, rule.charsets.as_ref());
        keys.note(table.place, identity, ChangedKey::new(side, key, round));
    }
}

#[cfg(test)]
mod tests {
    use super::may_name;

    #[test]
    fn a_statement_names_whole_identifiers() {
        for text in [
            "alter table t add c int",
            "truncate `shop`.`t`",
            "drop table a,t",
            "truncate /*!50100t*/",
        ] {
            assert!(may_name(text, "T"), "{text}");
        }
        for text in ["alter table t2 add c int", "alter table cat add c int"] {
            assert!(!may_name(text, "t"), "{text}");
        }
        assert!(may_name("truncate `a``b`", "a`b"));
    }
}
