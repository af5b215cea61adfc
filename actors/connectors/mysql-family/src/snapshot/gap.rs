//! Scans the binary log between the positions read before and after a snapshot, to find the snapshot's position.

use std::{sync::Arc, time::Duration};

use oms_core::{BinlogPosition, Failure, Gtid, GtidState, LogEvent, Position, Source, TableMap, codes};

/// The timeout for reading a gap's log.
const SCAN_TIMEOUT: Duration = Duration::from_secs(60);
/// The offset of a file's first event.
const FIRST_EVENT_OFFSET: u64 = 4;

/// Whether a transaction is in a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SnapshotMembership {
    In,
    Out,
    Unsure,
}

/// Scans the log between two positions for transactions that touch the given tables.
#[derive(Debug)]
pub(super) struct LogGapReader<'s> {
    source: &'s dyn Source,
    tables: Arc<TableMap>,
}

impl<'s> LogGapReader<'s> {
    pub(super) fn new(source: &'s dyn Source, tables: Arc<TableMap>) -> Self {
        Self { source, tables }
    }

    /// The position of a snapshot that holds everything before `low` and nothing after `high`, if
    /// no transaction between the two concerns the tables.
    pub(super) async fn untouched(
        &self,
        low: &Position,
        high: &Position,
    ) -> Result<Option<Position>, Failure> {
        if low == high {
            return Ok(Some(high.clone()));
        }
        self.cut(low, high, |_| SnapshotMembership::Unsure).await
    }

    /// The position, between `low` and `high`, of a snapshot for these tables: after every
    /// transaction on them that is in it, before every one that is not. `None` when there is none,
    /// or when it is unknown where one of them belongs.
    ///
    /// `member` decides that by the name of the transaction. The caller knows that transactions at or
    /// before `low` that a capture from there does not repeat are in the snapshot, and that those
    /// after `high` are not. Even if the two are one place there may be transactions to be judged:
    /// those that `low` does not count by name, because they were being committed.
    pub(super) async fn cut(
        &self,
        low: &Position,
        high: &Position,
        member: impl Fn(Option<&Gtid>) -> SnapshotMembership,
    ) -> Result<Option<Position>, Failure> {
        let read = async {
            let mut decoder = self.source.decoder(Arc::clone(&self.tables), low)?;
            let mut capture = self.source.open_capture(&start_of_reading(low)).await?;
            let mut events = Vec::new();
            let mut cut = PositionSearch::new(low.clone(), &member);
            loop {
                let record = capture.next().await?;
                decoder.decode(&record, &mut events)?;
                for event in events.drain(..) {
                    if !cut.accept(event) {
                        return Ok(None);
                    }
                }
                if record.position.as_ref().is_some_and(|p| p >= high) {
                    return Ok(Some(cut.position(high)));
                }
            }
        };
        match tokio::time::timeout(SCAN_TIMEOUT, read).await {
            Ok(result) => result,
            Err(_) => Err(Failure::new(
                codes::import::SNAPSHOT_POSITION_UNKNOWN,
                "the log between two positions could not be read within a minute",
            )),
        }
    }
}

/// `low` for a capture. One that goes by names takes the offset of its start for reached until
/// something else comes; but `low` may count transactions whose names it does not have, and which
/// come yet. From the head of the file on, heartbeats show what was really reached.
fn start_of_reading(low: &Position) -> Position {
    match low {
        Position::Binlog(p) if p.gtid != GtidState::None => Position::from(BinlogPosition {
            offset: FIRST_EVENT_OFFSET,
            ..BinlogPosition::clone(p)
        }),
        other => other.clone(),
    }
}

/// Looks for the position while the log goes by.
struct PositionSearch<'m, M> {
    low: Position,
    member: &'m M,
    /// After the last transaction that was read, with the names of all of them; never before `low`.
    reached: Position,
    /// Before the first transaction on the tables that is not in the snapshot.
    end: Option<Position>,
    id: Option<Gtid>,
    concerned: bool,
}

impl<'m, M: Fn(Option<&Gtid>) -> SnapshotMembership> PositionSearch<'m, M> {
    fn new(low: Position, member: &'m M) -> Self {
        Self {
            reached: low.clone(),
            low,
            member,
            end: None,
            id: None,
            concerned: false,
        }
    }

    /// `false`: this snapshot has no position.
    fn accept(&mut self, event: LogEvent) -> bool {
        match event {
            LogEvent::Begin { id } => {
                self.id = id;
                self.concerned = false;
            }
            LogEvent::Abort => self.concerned = false,
            LogEvent::Row(_) => self.concerned = true,
            LogEvent::Commit { position, .. } => {
                if std::mem::take(&mut self.concerned) {
                    // A capture that starts by GTID may repeat transactions before `low`.
                    let late = position > self.low;
                    match (self.member)(self.id.as_ref()) {
                        SnapshotMembership::In if self.end.is_none() => {}
                        SnapshotMembership::Out if late => {
                            if self.end.is_none() {
                                self.end = Some(self.reached.clone());
                            }
                        }
                        _ => return false,
                    }
                }
                self.reach(position);
            }
            // The effect of DDL on the snapshot is not worth determining.
            LogEvent::Ddl(ddl) if ddl.position > self.low => return false,
            LogEvent::Ddl(_) | LogEvent::Heartbeat { .. } | LogEvent::Coordinates(_) | LogEvent::Note(_) => {}
        }
        true
    }

    /// A repeated transaction ends before `low`, which does not name it: the place stays, and the name is added. A
    /// capture from a place without it would deliver it again, on top of a snapshot that holds it.
    fn reach(&mut self, position: Position) {
        if position > self.reached {
            self.reached = position;
        } else if let (Position::Binlog(reached), Position::Binlog(read)) = (&mut self.reached, position) {
            Arc::make_mut(reached).gtid = Arc::unwrap_or_clone(read).gtid;
        }
    }

    fn position(self, high: &Position) -> Position {
        self.end.unwrap_or_else(|| high.clone())
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{LoggedDdl, RowChange};

    use super::*;

    fn at(offset: u64) -> Position {
        Position::from(BinlogPosition {
            server: "s".into(),
            file: "b.000001".into(),
            offset,
            gtid: GtidState::None,
            proof: oms_core::ContinuityProof::default(),
        })
    }

    /// Begins a transaction whose GTID's tag is this name.
    fn named(name: &str) -> LogEvent {
        let id = Gtid::Mysql {
            server: uuid::Uuid::nil(),
            tag: name.into(),
            number: 1,
        };
        LogEvent::Begin { id: Some(id) }
    }

    fn name(id: Option<&Gtid>) -> &str {
        match id {
            Some(Gtid::Mysql { tag, .. }) => tag,
            _ => "",
        }
    }

    /// A log of transactions `(name, ends at, concerns the tables)` between 100 and 1000; their names say where they
    /// belong.
    fn cut(log: &[(&str, u64, bool)]) -> Option<Position> {
        let member = |id: Option<&Gtid>| match name(id) {
            "in" => SnapshotMembership::In,
            "out" => SnapshotMembership::Out,
            _ => SnapshotMembership::Unsure,
        };
        let mut cut = PositionSearch::new(at(100), &member);
        for (id, end, concerned) in log {
            let mut events = vec![named(id)];
            if *concerned {
                events.push(LogEvent::Row(RowChange {
                    table: 0,
                    before: None,
                    after: None,
                    cascades: false,
                }));
            }
            events.push(LogEvent::Commit {
                position: at(*end),
                source_time_us: 0,
            });
            if !events.into_iter().all(|event| cut.accept(event)) {
                return None;
            }
        }
        Some(cut.position(&at(1000)))
    }

    #[test]
    fn the_cut_lies_between_what_is_in_and_what_is_not() {
        assert_eq!(cut(&[]), Some(at(1000)));
        assert_eq!(cut(&[("in", 200, true), ("?", 300, false)]), Some(at(1000)));
        let log = [
            ("in", 200, true),
            ("?", 300, false),
            ("out", 400, true),
            ("out", 500, true),
        ];
        assert_eq!(cut(&log), Some(at(300)));
        assert_eq!(cut(&[("out", 200, true)]), Some(at(100)));
        // Repeated ones before the start do not move it back.
        assert_eq!(cut(&[("in", 50, true), ("out", 200, true)]), Some(at(100)));
        // Others may come in any order.
        let log = [
            ("out", 200, false),
            ("in", 300, true),
            ("out", 400, true),
            ("in", 500, false),
        ];
        assert_eq!(cut(&log), Some(at(300)));
    }

    #[test]
    fn a_repeated_transaction_is_named_by_the_cut() {
        let at = |offset, names: &str| {
            Position::from(BinlogPosition {
                server: "s".into(),
                file: "b.000001".into(),
                offset,
                gtid: GtidState::Mysql(
                    format!("8f55295b-e4c4-11f1-a147-02fc00000001:{names}")
                        .parse()
                        .unwrap(),
                ),
                proof: oms_core::ContinuityProof::default(),
            })
        };
        // The end of the log already counts 8 and 9, which were being committed.
        let member = |id: Option<&Gtid>| {
            if name(id) == "out" {
                SnapshotMembership::Out
            } else {
                SnapshotMembership::In
            }
        };
        let mut cut = PositionSearch::new(at(100, "1-7"), &member);
        for (id, position) in [
            ("8", at(90, "1-8")),
            ("9", at(100, "1-9")),
            ("out", at(200, "1-10")),
        ] {
            let row = RowChange {
                table: 0,
                before: None,
                after: None,
                cascades: false,
            };
            assert!(cut.accept(named(id)));
            assert!(cut.accept(LogEvent::Row(row)));
            assert!(cut.accept(LogEvent::Commit {
                position,
                source_time_us: 0
            }));
        }
        assert_eq!(cut.position(&at(1000, "1-20")), at(100, "1-9"));
    }

    #[test]
    fn what_cannot_be_cut_is_refused() {
        assert_eq!(cut(&[("?", 200, true)]), None);
        assert_eq!(cut(&[("?", 50, true)]), None);
        assert_eq!(cut(&[("out", 200, true), ("in", 300, true)]), None);
        assert_eq!(cut(&[("out", 200, true), ("?", 300, true)]), None);
        assert_eq!(cut(&[("out", 50, true)]), None);
    }

    #[test]
    fn definitions_that_change_are_refused() {
        let member = |_: Option<&Gtid>| SnapshotMembership::In;
        let ddl = |offset| {
            LogEvent::Ddl(Box::new(LoggedDdl {
                database: String::new(),
                statement: String::new(),
                position: at(offset),
                source_time_us: 0,
                context: Default::default(),
            }))
        };
        let mut cut = PositionSearch::new(at(100), &member);
        assert!(cut.accept(ddl(100)));
        assert!(!cut.accept(ddl(101)));
    }
}
