//! The encodings that all layers of the log and its requests are made of.

use super::Malformed;

/// CRC-32C without the initial and final inversion.
pub(crate) fn checksum(seed: u32, bytes: &[u8]) -> u32 {
    !crc32c::crc32c_append(!seed, bytes)
}

/// Reads fields from the front of some bytes. Fixed-width numbers are big-endian.
#[derive(Debug, Clone)]
pub(crate) struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(crate) fn rest(&self) -> &'a [u8] {
        self.0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn take(&mut self, count: u64) -> Result<&'a [u8], Malformed> {
        let count = usize::try_from(count).map_err(|_| cut_short())?;
        let (taken, rest) = self.0.split_at_checked(count).ok_or_else(cut_short)?;
        self.0 = rest;
        Ok(taken)
    }

    pub(crate) fn fixed<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (taken, rest) = self.0.split_first_chunk().ok_or_else(cut_short)?;
        self.0 = rest;
        Ok(*taken)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Malformed> {
        self.fixed().map(u8::from_be_bytes)
    }

    pub(crate) fn u16(&mut self) -> Result<u16, Malformed> {
        self.fixed().map(u16::from_be_bytes)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Malformed> {
        self.fixed().map(u32::from_be_bytes)
    }

    pub(crate) fn u64(&mut self) -> Result<u64, Malformed> {
        self.fixed().map(u64::from_be_bytes)
    }

    pub(crate) fn u32_le(&mut self) -> Result<u32, Malformed> {
        self.fixed().map(u32::from_le_bytes)
    }

    /// A LEB128 number, which may be padded.
    pub(crate) fn var(&mut self) -> Result<u64, Malformed> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(Malformed::new("a number has more than 64 bits"))
    }

    /// A LEB128 number in the two's complement of 32 bits.
    pub(crate) fn var_i32(&mut self) -> Result<i32, Malformed> {
        Ok(self.var()? as i32)
    }

    /// Bytes after their length.
    pub(crate) fn counted(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.var()?;
        self.take(length)
    }

    /// Bytes between their length and a terminator.
    pub(crate) fn text(&mut self) -> Result<&'a [u8], Malformed> {
        let text = self.counted()?;
        self.byte()?;
        Ok(text)
    }

    /// The body of a structure with a version and a length. Later releases append members, so the rest of a body may stay unread.
    pub(crate) fn structure(&mut self) -> Result<Self, Malformed> {
        self.var()?;
        self.counted().map(Self)
    }

    /// Elements after their count. `element` must consume at least a byte.
    pub(crate) fn array<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        (0..self.var()?).map(|_| element(self)).collect()
    }

    /// The bits that tell which members follow.
    pub(crate) fn presence(&mut self) -> Result<Presence, Malformed> {
        self.var().map(Presence)
    }
}

fn cut_short() -> Malformed {
    Malformed::new("a field runs past the end of its record")
}

/// Which members a structure has. An absent member takes no bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Presence(u64);

impl Presence {
    /// That of a structure without such bits.
    pub(crate) const ALL: Self = Self(u64::MAX);

    /// Members are numbered from 1.
    pub(crate) fn has(self, member: u32) -> bool {
        self.0 >> (member - 1) & 1 == 1
    }
}

/// Writes what [`Cursor`] reads.
#[derive(Debug, Default, Clone)]
pub(crate) struct Encoder(pub(crate) Vec<u8>);

impl Encoder {
    pub(crate) fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub(crate) fn u32(self, value: u32) -> Self {
        self.bytes(&value.to_be_bytes())
    }

    pub(crate) fn u64(self, value: u64) -> Self {
        self.bytes(&value.to_be_bytes())
    }

    pub(crate) fn var(mut self, mut value: u64) -> Self {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
        self
    }

    pub(crate) fn structure(self, body: &Self) -> Self {
        self.var(1).var(body.0.len() as u64).bytes(&body.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_may_be_padded_or_negative() {
        assert_eq!(Cursor::new(&[0x81, 0x80, 0x80, 0x80, 0]).var(), Ok(1));
        assert_eq!(Cursor::new(&[0xFF, 0xFF, 0xFF, 0xFF, 0x0F]).var_i32(), Ok(-1));
        assert_eq!(
            Cursor::new(&Encoder::default().var(u64::MAX).0).var(),
            Ok(u64::MAX)
        );
        assert!(Cursor::new(&[0x80; 11]).var().is_err());
    }

    #[test]
    fn a_huge_count_fails_without_allocating() {
        let bytes = Encoder::default().var(u64::MAX).u64(7).0;
        assert!(Cursor::new(&bytes).array(Cursor::u64).is_err());
        assert!(Cursor::new(&bytes).counted().is_err());
    }
}
