//! Computes the checksum that identifies a transaction when it is read again. Pure.

use oms_core::BinlogSample;

/// Bounds what is read again of a large transaction.
const SAMPLE_BYTES: usize = 64 << 10;

/// Checksums the first event of a transaction, and the following ones as long as they fit into [`SAMPLE_BYTES`].
#[derive(Debug)]
pub(super) struct TransactionSampler {
    pub(super) sample: BinlogSample,
    bytes: usize,
}

impl TransactionSampler {
    pub(super) fn new(file: u64, offset: u64) -> Self {
        Self {
            sample: BinlogSample {
                file,
                offset,
                events: 0,
                crc: 0,
            },
            bytes: 0,
        }
    }

    /// Takes the next event, without its own checksum. False once the sample is full.
    pub(super) fn add(&mut self, event: &[u8]) -> bool {
        self.bytes = self.bytes.saturating_add(event.len());
        let fits = self.bytes <= SAMPLE_BYTES || self.sample.events == 0;
        if fits {
            let mut hasher = crc32fast::Hasher::new_with_initial(self.sample.crc);
            hasher.update(event);
            self.sample.crc = hasher.finalize();
            self.sample.events += 1;
        }
        fits
    }
}
