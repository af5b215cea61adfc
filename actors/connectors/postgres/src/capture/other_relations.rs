//! Removes from pgoutput's messages the relations that a user's publication has and the project does not replicate.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::frame;

/// Says whether anything is left of the message. A damaged one stays, for the assembler to refuse.
pub(super) fn remove(message: &mut Bytes, others: &BTreeSet<u32>) -> bool {
    let is_other = |oid: [u8; 4]| others.contains(&u32::from_be_bytes(oid));
    match **message {
        _ if others.is_empty() => true,
        [
            b'R' | frame::INSERT | frame::UPDATE | frame::DELETE,
            a,
            b,
            c,
            d,
            ..,
        ] => !is_other([a, b, c, d]),
        [b'T', a, b, c, d, options, ref list @ ..] => {
            let (oids, rest) = list.as_chunks::<4>();
            if !rest.is_empty() || u32::try_from(oids.len()) != Ok(u32::from_be_bytes([a, b, c, d])) {
                return true;
            }
            let kept: Vec<[u8; 4]> = oids.iter().copied().filter(|oid| !is_other(*oid)).collect();
            let count = u32::try_from(kept.len()).unwrap_or_default().to_be_bytes();
            *message = [b"T", &count[..], &[options], kept.as_flattened()]
                .concat()
                .into();
            !kept.is_empty()
        }
        _ => true,
    }
}
