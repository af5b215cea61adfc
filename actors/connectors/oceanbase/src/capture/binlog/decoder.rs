//! Decodes Binlog Service records into log events.

use std::sync::Arc;

use oms_core::{CapturedRecord, CapturedTables, DdlContext, Failure, LogDecoder, LogEvent, TableMap, codes};
use oms_mysql::capture::BinlogDecoder;

use super::dropped_ddl;
use crate::capture::polling::Redefinition;

/// MySQL's binlog decoder, except that it discards a DDL statement's session settings: the service writes the same
/// placeholder settings for all statements. It stops where the service has dropped DDL on one of its tables.
pub(super) struct ServiceDecoder {
    pub(super) inner: BinlogDecoder,
    pub(super) tables: Arc<TableMap>,
    pub(super) selected: CapturedTables,
}

impl ServiceDecoder {
    fn refuse_own(&self, dropped: &[Redefinition]) -> Result<(), Failure> {
        let is_own = |one: &&Redefinition| {
            let may_be_new = self.selected.has_ddl() && !one.table.table.is_empty();
            self.tables.iter().any(|table| one.concerns(&table.name))
                || may_be_new && self.selected.has(&one.table)
        };
        let Some(one) = dropped.iter().find(is_own) else {
            return Ok(());
        };
        let message = format!("{} at SCN {} or later: {}", one.table, one.scn, one.statement);
        Err(Failure::new(codes::src::DDL_NOT_LOGGED, message))
    }
}

impl LogDecoder for ServiceDecoder {
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let known = out.len();
        match dropped_ddl::detach(&record.payload).transpose()? {
            Some((dropped, payload)) => {
                self.refuse_own(&dropped)?;
                self.inner.decode(
                    &CapturedRecord {
                        payload,
                        ..record.clone()
                    },
                    out,
                )?;
            }
            None => self.inner.decode(record, out)?,
        }
        if let Some(LogEvent::Ddl(ddl)) = out.get_mut(known) {
            ddl.context = DdlContext {
                exact: ddl.context.exact,
                in_transaction: ddl.context.in_transaction,
                unrelated: ddl.context.unrelated,
                coordinates: ddl.context.coordinates.take(),
                ..oms_core::DdlContext::of_unknown_session()
            };
        }
        Ok(())
    }
}
