//! Reads the transactions of the binary log from the beginning of a file, to find where capture should start.

use std::time::Duration;

use mysql_async::Row;
use oms_core::{BinlogPosition, CapturedRecord, ContinuityProof, Failure, GtidState, Position, RecordFlags};

use super::place::{files, gtid_mode, parse, start_position};
use crate::{
    capture::{
        CaptureOptions,
        event::{event_header::EventHeader, event_kind},
        log_stream::{FIRST_EVENT, LogStream},
    },
    connection::{Conn, Endpoint, Flavor, ServerInfo, Side, connect, failure},
};

/// Short, because a heartbeat shows the end of the log, and a user is waiting for the search.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// A search for a start position in the log as it was when the search began.
pub(super) struct LogSearch<'a> {
    endpoint: &'a Endpoint,
    options: CaptureOptions,
    conn: Conn,
    info: ServerInfo,
    /// Transactions that commit after the search began lie after this position.
    pub(crate) end: Position,
    /// The names and sizes of the log's files, the oldest first.
    pub(crate) files: Vec<(String, u64)>,
}

impl<'a> LogSearch<'a> {
    pub(crate) async fn open(endpoint: &'a Endpoint, options: &CaptureOptions) -> Result<Self, Failure> {
        let mut conn = connect(endpoint, Side::Source).await?;
        let info = ServerInfo::probe(&mut conn, Side::Source).await?;
        Ok(Self {
            endpoint,
            options: CaptureOptions {
                heartbeat: HEARTBEAT_INTERVAL,
                own_writes: None,
                ..options.clone()
            },
            end: start_position(&mut conn, &info).await?,
            files: files(&mut conn).await?,
            conn,
            info,
        })
    }

    /// The position at the beginning of a file, with the transactions before it.
    pub(super) async fn file_start(&mut self, file: &str) -> Result<Position, Failure> {
        let gtid = self.gtids_before(file).await?;
        Ok(Position::from(BinlogPosition {
            server: self.info.server.clone(),
            file: file.to_owned(),
            offset: FIRST_EVENT,
            gtid,
            proof: ContinuityProof::default(),
        }))
    }

    /// The GTIDs of all transactions before a file.
    async fn gtids_before(&mut self, file: &str) -> Result<GtidState, Failure> {
        let query_failed = |error| failure(error, Side::Source);

        if self.info.flavor == Flavor::MariaDb {
            let query = "SELECT BINLOG_GTID_POS(?, ?)";
            let text: Option<Option<String>> = self
                .conn
                .exec_first(query, (file, FIRST_EVENT))
                .await
                .map_err(query_failed)?;
            return Ok(match text.flatten() {
                Some(text) => GtidState::MariaDb(parse(&text)?),
                None => GtidState::None,
            });
        }
        if !gtid_mode(&mut self.conn).await? {
            return Ok(GtidState::None);
        }

        // The name comes from the server, and is quoted all the same.
        let query = format!("SHOW BINLOG EVENTS IN '{}' LIMIT 3", file.replace('\'', "''"));
        let rows: Vec<Row> = self.conn.query(query).await.map_err(query_failed)?;
        let previous = rows
            .iter()
            .find(|row| row.get::<String, _>(2).as_deref() == Some("Previous_gtids"));
        let text: String = previous.and_then(|row| row.get(5)).unwrap_or_default();
        Ok(GtidState::Mysql(parse(&text)?))
    }

    /// Starts a scan at the beginning of a file, and returns it with that position.
    pub(crate) async fn scan_from(&mut self, file: &str) -> Result<(TransactionScan, Position), Failure> {
        let from = self.file_start(file).await?;
        let stream = LogStream::open(self.endpoint, &self.options, &from).await?;
        let scan = TransactionScan {
            stream,
            end: self.end.clone(),
            file_created_us: None,
            bytes: 0,
            begin_offset: None,
        };
        Ok((scan, from))
    }
}

/// Reads transactions up to where the log ended when the search began.
pub(super) struct TransactionScan {
    stream: LogStream,
    end: Position,
    /// The time of the first format description that has one.
    pub(super) file_created_us: Option<i64>,
    pub(crate) bytes: usize,
    /// The low 32 bits of the offset at which the last transaction begins.
    pub(super) begin_offset: Option<u32>,
}

impl TransactionScan {
    /// The last record of the next transaction, and the position after it.
    pub(crate) async fn next(&mut self) -> Result<Option<(CapturedRecord, Position)>, Failure> {
        loop {
            let record = self.stream.next().await?;
            self.bytes = self.bytes.saturating_add(record.payload.len());
            if record.flags.has(RecordFlags::TXN_FIRST) {
                let header = EventHeader::parse(&record.payload).ok();
                self.begin_offset = header.map(|(header, _)| header.end.wrapping_sub(header.size));
            }

            if let Some(position) = &record.position {
                // A transaction that ends exactly at the end still belongs to the scan.
                let ended = if record.flags.has(RecordFlags::HEARTBEAT) {
                    *position >= self.end
                } else {
                    *position > self.end
                };
                if ended {
                    return Ok(None);
                }
                if record.flags.has(RecordFlags::TXN_LAST) {
                    let after = position.clone();
                    return Ok(Some((record, after)));
                }
            }

            if let Ok((header, _)) = EventHeader::parse(&record.payload)
                && header.kind == event_kind::FORMAT_DESCRIPTION
                && header.timestamp != 0
                && self.file_created_us.is_none()
            {
                self.file_created_us = Some(i64::from(header.timestamp) * 1_000_000);
            }
        }
    }
}
