//! Row and chunk checksums that the database server computes.

/// How a column's value is encoded for a checksum. Each form is *injective*: two values that a client would read as
/// different never have the same encoding, on one server or across two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestForm {
    /// The exact digits of an integer, DECIMAL, BIT or YEAR.
    Number,
    /// The bits of a FLOAT or DOUBLE, as a double. Never its text: servers round that.
    Real,
    /// The text of a temporal value, with all digits of its fraction, in UTC.
    Time,
    /// The stored bytes of text or binary strings, without conversion.
    Bytes,
    /// Like [`DigestForm::Bytes`], by the SHA-256 of the bytes: for values that may be long.
    LongBytes,
    /// The number of an ENUM's member, the bits of a SET.
    Member,
    /// The text that the server makes of a value (JSON, UUID), by its SHA-256.
    Characters,
}

/// A column included in a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DigestColumn {
    /// Index into [`crate::TableSchema::columns`].
    pub column: usize,
    /// The form in which the column's value enters the checksum.
    pub form: DigestForm,
    /// Whether NULL is encoded distinctly. The same on both sides, whatever the definitions say.
    pub nullable: bool,
}

/// The SHA-256 of a row's columns, in lower-case hexadecimal, which is how servers give it.
pub type RowDigest = [u8; 64];

/// A server-computed checksum of a chunk's currently committed rows.
///
/// Barring SHA-256 collisions, two checksums over columns of the same forms are equal only if the chunks have equal
/// rows in the same order. Equal rows in a different order have different checksums.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkDigest {
    /// Rows of the chunk.
    pub rows: u64,
    /// SHA-256 over the rows' SHA-256, in lower-case hexadecimal. Empty for no rows.
    pub digest: String,
}
