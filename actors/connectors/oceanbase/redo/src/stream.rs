//! Reads one log stream, a group at a time.
//!
//! A transaction without a prepare commits at the SCN of its entry, and one with a prepare not before the SCN of that prepare.
//! So the stream's progress is the SCN that it has read, but below its oldest prepare without an outcome.

use bytes::{Buf, Bytes};

use crate::RedoError;
use crate::assembler::{Assembler, Part};
use crate::decode::group::{Chain, Content, Group};
use crate::decode::wire::Cursor;
use crate::decode::{Dialect, Malformed};
use crate::earlier::EarlierEntries;
use crate::group_index::GroupIndex;
use crate::merge::{ENDED, Merge};
use crate::replicas::{ReplicaCircle, Servers};
use crate::transport::Request;

/// An answer of this size shows a backlog.
const BACKLOG_BYTES: usize = 256 << 10;

/// A stream's share of the reader's memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Share {
    pub(crate) unread_bytes: usize,
    pub(crate) open_transactions: usize,
}

#[derive(Debug)]
pub(crate) struct Stream {
    replicas: ReplicaCircle,
    chain: Chain,
    assembler: Assembler,
    pub(crate) index: GroupIndex,
    /// Whether it was `NORMAL` at the last change of the streams that has been emitted.
    pub(crate) is_normal: bool,
    is_offline: bool,
    /// Fetched groups from the chain's LSN on.
    unread: Option<Unread>,
    /// How many of the last answers in a row have shown a backlog.
    pub(crate) backlog_answers: u64,
}

#[derive(Debug)]
struct Unread {
    groups: Bytes,
    dialect: Dialect,
    /// The size of the buffer that `groups` keeps alive.
    allocated: usize,
}

impl Stream {
    pub(crate) fn new(replicas: ReplicaCircle, lsn: u64, index: GroupIndex, assembler: Assembler) -> Self {
        Self {
            assembler,
            replicas,
            chain: Chain::starting_at(lsn),
            index,
            is_normal: true,
            is_offline: false,
            unread: None,
            backlog_answers: 0,
        }
    }

    pub(crate) fn read_scn(&self) -> u64 {
        self.chain.scn
    }

    pub(crate) fn progress(&self) -> u64 {
        match self.assembler.oldest_prepare() {
            Some(scn) => scn.saturating_sub(1),
            None if self.is_offline => ENDED,
            None => self.chain.scn,
        }
    }

    pub(crate) fn has_unread(&self) -> bool {
        self.unread.is_some()
    }

    /// Fetches the next groups, and returns their size.
    pub(crate) async fn fetch(&mut self, servers: &mut Servers) -> Result<usize, RedoError> {
        self.replicas.reached(self.chain.scn);
        let answer = match self
            .replicas
            .ask(servers, &Request::Groups { lsn: self.chain.lsn })
            .await
        {
            // The stream has been read up to its drop, and its log was deleted before its last entry could be fetched.
            Err(RedoError::LogGone { .. })
                if !self.is_normal && self.assembler.oldest_prepare().is_none() =>
            {
                self.is_offline = true;
                return Ok(0);
            }
            other => other?,
        };

        let allocated = answer.bytes.len();
        self.backlog_answers = match allocated {
            BACKLOG_BYTES.. => self.backlog_answers + 1,
            _ => 0,
        };
        self.unread = (allocated > 0).then_some(Unread {
            groups: answer.bytes,
            dialect: answer.dialect,
            allocated,
        });
        Ok(allocated)
    }

    /// Begins to fetch the groups after the unread ones.
    pub(crate) fn prefetch(&mut self, servers: &mut Servers) {
        let unread_bytes = self.unread.as_ref().map_or(0, |unread| unread.groups.len());
        let lsn = self.chain.lsn.saturating_add(unread_bytes as u64);
        self.replicas.prefetch(servers, lsn);
    }

    pub(crate) fn has_prefetch(&self) -> bool {
        self.replicas.has_prefetch()
    }

    /// Decodes one fetched group, and gives the merge the parts that it commits.
    pub(crate) async fn read_group(
        &mut self,
        servers: &mut Servers,
        merge: &mut Merge<Part>,
        share: Share,
    ) -> Result<(), RedoError> {
        let Some(mut unread) = self.unread.take() else {
            return Ok(());
        };
        let stream = self.replicas.stream();
        let dialect = unread.dialect;
        let lsn = self.chain.lsn;

        let mut cursor = Cursor::new(&unread.groups);
        let entries = self
            .chain
            .advance(&mut cursor, dialect)
            .map_err(|error| error.at(stream, lsn))?;
        self.index.note(lsn, self.chain.scn);

        for entry in &entries {
            let committed = match entry.content().map_err(|error| error.at(stream, entry.lsn))? {
                Content::Block(bytes) => self.assembler.add(entry, bytes, dialect)?,
                Content::Offline if self.assembler.oldest_prepare().is_some() => {
                    return Err(
                        Malformed::new("the stream ends with a prepared transaction").at(stream, entry.lsn)
                    );
                }
                Content::Offline => {
                    self.is_offline = true;
                    None
                }
                Content::Other => None,
            };
            let Some((commit, mut open)) = committed else {
                continue;
            };

            if !open.is_complete() {
                let earlier = EarlierEntries {
                    replicas: &mut self.replicas,
                    servers,
                    index: &mut self.index,
                    dialect,
                    current_lsn: lsn,
                    transaction: commit.transaction,
                    open: &mut open,
                };
                earlier.complete().await?;
            }
            merge
                .add(stream, commit, open.part)
                .map_err(|error| error.at(stream, entry.lsn))?;
        }
        self.assembler
            .forget_idle(self.chain.scn, share.open_transactions);

        let consumed = unread.groups.len() - cursor.rest().len();
        unread.groups.advance(consumed);
        unread.shorten(share.unread_bytes);
        self.unread = (!unread.groups.is_empty()).then_some(unread);
        Ok(())
    }
}

impl Unread {
    /// Keeps the whole groups that fit the limit. The others are fetched again, which also reports a damaged one.
    fn shorten(&mut self, limit: usize) {
        if self.allocated <= limit {
            return;
        }

        let window = self.groups.get(..limit).unwrap_or(&self.groups);
        let mut cursor = Cursor::new(window);
        let mut kept = 0;
        while Group::read(&mut cursor, 0).is_ok() {
            kept = window.len() - cursor.rest().len();
        }

        self.groups = Bytes::copy_from_slice(window.split_at(kept).0);
        self.allocated = kept;
    }
}
