//! Decodes Binlog Service records into log events.

use oms_core::{CapturedRecord, DdlContext, Failure, LogDecoder, LogEvent};
use oms_mysql::binlog::BinlogDecoder;

/// MySQL's binlog decoder, except that it discards a DDL statement's session settings: the service writes the same
/// placeholder settings for all statements.
pub(super) struct ServiceDecoder(pub(super) BinlogDecoder);

impl LogDecoder for ServiceDecoder {
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let known = out.len();
        self.0.decode(record, out)?;
        if let Some(LogEvent::Ddl(ddl)) = out.get_mut(known) {
            ddl.context = DdlContext {
                exact: ddl.context.exact,
                in_transaction: ddl.context.in_transaction,
                unrelated: ddl.context.unrelated,
                ..oms_core::DdlContext::of_unknown_session()
            };
        }
        Ok(())
    }
}
