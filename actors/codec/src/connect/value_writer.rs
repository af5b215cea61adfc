//! Writes Kafka Connect values as JSON or Avro.

use crate::{
    CodecError, Encoding, binary, json,
    number::{self, FloatValue},
};

/// Writes the values of a schema in order, in JSON or Avro. In Avro, an optional value is preceded by its union
/// branch index, and field names are not written.
pub(crate) struct ValueWriter<'a> {
    pub(crate) out: &'a mut Vec<u8>,
    encoding: Encoding,
    /// Whether the values are those of a snapshot row, some of which Debezium spells differently.
    pub(crate) in_snapshot: bool,
    /// Whether the values go into a header, where Kafka Connect writes its logical types as bare text.
    pub(crate) in_header: bool,
}

impl<'a> ValueWriter<'a> {
    pub(crate) fn new(out: &'a mut Vec<u8>, encoding: Encoding) -> Self {
        Self {
            out,
            encoding,
            in_snapshot: false,
            in_header: false,
        }
    }

    pub(crate) fn is_avro(&self) -> bool {
        self.encoding == Encoding::Avro
    }

    pub(crate) fn open(&mut self) {
        if !self.is_avro() {
            self.out.push(b'{');
        }
    }

    pub(crate) fn close(&mut self) {
        if !self.is_avro() {
            self.out.push(b'}');
        }
    }

    /// A field of a struct, by its name with quotes and colon.
    pub(crate) fn field(&mut self, label: &[u8]) {
        if !self.is_avro() {
            if self.out.last() != Some(&b'{') {
                self.out.push(b',');
            }
            self.out.extend_from_slice(label);
        }
    }

    /// A value that may be missing, and is.
    pub(crate) fn null(&mut self) {
        self.branch(0);
        if !self.is_avro() {
            json::raw("null", self.out);
        }
    }

    /// A value that may be missing follows.
    pub(crate) fn some(&mut self) {
        self.branch(1);
    }

    /// Selects the union's first branch, which holds the value in a field with a default.
    pub(crate) fn first(&mut self) {
        self.branch(0);
    }

    fn branch(&mut self, number: i64) {
        if self.is_avro() {
            long(number, self.out);
        }
    }

    pub(crate) fn boolean(&mut self, value: bool) {
        if self.is_avro() {
            self.out.push(u8::from(value));
        } else {
            json::raw(if value { "true" } else { "false" }, self.out);
        }
    }

    /// An integer of any width.
    pub(crate) fn integer(&mut self, value: i64) {
        if self.is_avro() {
            long(value, self.out);
        } else {
            number::signed(value, self.out);
        }
    }

    /// An array, whose items `write` writes. `None` as soon as that gives none.
    pub(crate) fn array<T>(
        &mut self,
        items: &[T],
        mut write: impl FnMut(&T, &mut Self) -> Option<()>,
    ) -> Option<()> {
        if !self.is_avro() {
            self.out.push(b'[');
        } else if !items.is_empty() {
            long(items.len() as i64, self.out);
        }
        for (at, item) in items.iter().enumerate() {
            if at > 0 && !self.is_avro() {
                self.out.push(b',');
            }
            write(item, self)?;
        }
        // Avro ends an array with an empty block.
        let end = if self.is_avro() { 0 } else { b']' };
        self.out.push(end);
        Some(())
    }

    /// A float; in JSON a string if it is not finite, as `JsonConverter` writes it. Returns whether it was written.
    pub(crate) fn float(&mut self, value: FloatValue) -> bool {
        if !self.is_avro() {
            let Some(name) = value.non_finite_name() else {
                return number::shortest(value, self.out);
            };
            json::string(name, self.out);
            return true;
        }
        match value {
            FloatValue::Single(v) => self.out.extend_from_slice(&v.to_le_bytes()),
            FloatValue::Double(v) => self.out.extend_from_slice(&v.to_le_bytes()),
        }
        true
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        if self.is_avro() {
            long(bytes.len() as i64, self.out);
            self.out.extend_from_slice(bytes);
        } else {
            self.out.push(b'"');
            binary::base64(bytes, self.out);
            self.out.push(b'"');
        }
    }

    pub(crate) fn text(&mut self, text: &str) {
        if self.is_avro() {
            long(text.len() as i64, self.out);
            self.out.extend_from_slice(text.as_bytes());
        } else {
            json::string(text, self.out);
        }
    }

    /// Writes the text that `write` appends. Its argument says whether to escape.
    pub(crate) fn text_by(
        &mut self,
        write: impl FnOnce(bool, &mut Vec<u8>) -> Result<(), CodecError>,
    ) -> Result<(), CodecError> {
        if !self.is_avro() {
            self.out.push(b'"');
            write(true, self.out)?;
            self.out.push(b'"');
            return Ok(());
        }
        // The length precedes the text, but is known only after it is written.
        let start = self.out.len();
        write(false, self.out)?;
        let end = self.out.len();
        long((end - start) as i64, self.out);
        let length = self.out.len() - end;
        if let Some(written) = self.out.get_mut(start..) {
            written.rotate_right(length);
        }
        Ok(())
    }
}

/// An integer of Avro: small magnitudes are short.
fn long(value: i64, out: &mut Vec<u8>) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest > 0x7f {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}
