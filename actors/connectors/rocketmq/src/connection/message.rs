//! The wire format of sent and stored messages.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The separators between a property's name and its value, and after the value.
const NAME_END: char = '\u{1}';
const VALUE_END: char = '\u{2}';
/// Bytes of a key that go into the properties, of which brokers take 32 kB in all.
const MAX_KEY_BYTES: usize = 2_000;
/// The magic number of a message whose topic length has two bytes instead of one.
const LONG_TOPIC: i32 = -626_843_477;
/// The flags for IPv6 addresses and for compressed content.
const BORN_V6: i32 = 1 << 4;
const STORED_V6: i32 = 1 << 5;
const COMPRESSED: i32 = 1;

/// A message to send: its body and its serialized properties.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OutgoingMessage {
    pub(crate) body: Bytes,
    pub(crate) properties: String,
}

/// Builds the serialized properties of a message.
#[derive(Debug, Default)]
pub(crate) struct Properties(String);

impl Properties {
    /// Adds one. Characters that would end it become `_`.
    pub(crate) fn push(&mut self, name: &str, value: &str) {
        self.0.push_str(name);
        self.0.push(NAME_END);
        self.0.extend(
            value
                .chars()
                .map(|c| if matches!(c, NAME_END | VALUE_END) { '_' } else { c }),
        );
        self.0.push(VALUE_END);
    }

    /// Adds a message's key as what it is found by: one word, so white space and control characters become `_`, and no more than its
    /// beginning when it is very long.
    pub(crate) fn push_key(&mut self, key: &[u8]) {
        let text = String::from_utf8_lossy(key);
        let mut word = String::new();
        for c in text.chars() {
            if word.len() + c.len_utf8() > MAX_KEY_BYTES {
                break;
            }
            word.push(if c.is_whitespace() || c.is_control() {
                '_'
            } else {
                c
            });
        }
        self.push("KEYS", &word);
    }

    pub(crate) fn finish(self) -> String {
        self.0
    }
}

/// Bytes that a message has in a batch.
pub(crate) fn size_in_batch(message: &OutgoingMessage) -> usize {
    22 + message.body.len() + message.properties.len()
}

/// Messages of one queue as the content of one request.
pub(crate) fn batch(messages: &[OutgoingMessage]) -> Bytes {
    let mut out = BytesMut::with_capacity(messages.iter().map(size_in_batch).sum());
    for message in messages {
        let number = |n: usize| i32::try_from(n).unwrap_or(i32::MAX);
        out.put_i32(number(size_in_batch(message)));
        // Magic code, checksum and flag are left to the broker.
        out.put_bytes(0, 12);
        out.put_i32(number(message.body.len()));
        out.put_slice(&message.body);
        // Longer ones are refused before.
        out.put_i16(i16::try_from(message.properties.len()).unwrap_or(i16::MAX));
        out.put_slice(message.properties.as_bytes());
    }
    out.freeze()
}

/// A message read from a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "audit"),
    allow(unreachable_pub, reason = "only audits see it outside")
)]
pub struct StoredMessage {
    /// The broker's number of its queue.
    pub queue: i32,
    /// The message's place in the queue.
    pub offset: i64,
    /// The message's properties by name.
    pub properties: BTreeMap<String, String>,
    /// The message's content.
    pub body: Bytes,
}

/// Reads the messages of an answer.
///
/// # Errors
/// In words what is wrong with them.
pub(crate) fn parse_stored(mut bytes: Bytes) -> Result<Vec<StoredMessage>, String> {
    let mut all = Vec::new();
    while bytes.has_remaining() {
        all.push(next(&mut bytes)?);
    }
    Ok(all)
}

fn next(bytes: &mut Bytes) -> Result<StoredMessage, String> {
    let short = |_| "a message that ends early".to_owned();
    let skip = |bytes: &mut Bytes, count: usize| {
        if bytes.len() < count {
            return Err("a message that ends early".to_owned());
        }
        bytes.advance(count);
        Ok(())
    };
    let take = |bytes: &mut Bytes, count: usize| {
        if bytes.len() < count {
            return Err("a message that ends early".to_owned());
        }
        Ok(bytes.split_to(count))
    };
    let _size = bytes.try_get_i32().map_err(short)?;
    let kind = bytes.try_get_i32().map_err(short)?;
    let _checksum = bytes.try_get_i32().map_err(short)?;
    let queue = bytes.try_get_i32().map_err(short)?;
    let _flag = bytes.try_get_i32().map_err(short)?;
    let offset = bytes.try_get_i64().map_err(short)?;
    let _place = bytes.try_get_i64().map_err(short)?;
    let bits = bytes.try_get_i32().map_err(short)?;
    let address = |bit: i32| if bits & bit == 0 { 8 } else { 20 };
    // Skips the born and store times and hosts, the reconsume count and the transaction offset.
    skip(bytes, 8 + address(BORN_V6) + 8 + address(STORED_V6) + 4 + 8)?;
    let length = usize::try_from(bytes.try_get_i32().map_err(short)?).map_err(|_| "a length below 0")?;
    let body = take(bytes, length)?;
    if bits & COMPRESSED != 0 {
        return Err("a compressed message, which none of ours is".to_owned());
    }
    let topic = if kind == LONG_TOPIC {
        usize::from(bytes.try_get_u16().map_err(short)?)
    } else {
        usize::from(bytes.try_get_u8().map_err(short)?)
    };
    skip(bytes, topic)?;
    let length = usize::from(bytes.try_get_u16().map_err(short)?);
    let text = take(bytes, length)?;
    let properties = String::from_utf8_lossy(&text)
        .split(VALUE_END)
        .filter_map(|p| p.split_once(NAME_END))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    Ok(StoredMessage {
        queue,
        offset,
        properties,
        body,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_cannot_end_each_other() {
        let mut properties = Properties::default();
        properties.push_key("a b\u{1}c\u{2}TAGS\u{1}x".as_bytes());
        properties.push("TAGS", "shop");
        assert_eq!(
            properties.finish(),
            "KEYS\u{1}a_b_c_TAGS_x\u{2}TAGS\u{1}shop\u{2}"
        );
        let mut long = Properties::default();
        long.push_key("ü".repeat(3_000).as_bytes());
        assert_eq!(long.finish(), format!("KEYS\u{1}{}\u{2}", "ü".repeat(1_000)));
    }

    #[test]
    fn a_batch_is_its_messages_one_behind_the_other() {
        let message = |body: &'static str, properties: &str| OutgoingMessage {
            body: Bytes::from_static(body.as_bytes()),
            properties: properties.into(),
        };
        let bytes = batch(&[message("ab", "p"), message("", "")]);
        let expected = [
            &[0, 0, 0, 25, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2][..],
            b"ab\0\x01p",
            &[0, 0, 0, 22, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
        ];
        assert_eq!(bytes, expected.concat());
    }

    /// As brokers of 4.9.7 and 5.3.3 gave it, each for the first message of a batch.
    #[test]
    fn messages_of_both_versions_are_read() {
        let v4 = "000000c2daa320a703dcefb70000000100000000000000000000000000000000000003b200000000000001a28aa055687f000001\
            00009d44000001a28aa055857f0000010000614f0000000000000000000000000000000131086f7264657273613400\
            5e4b455953016b3102544147530164656661756c745f746167026f6d732d77726974657201705f6f61342e696e63722d73796e63\
            026f6d732d636c61696d01312e31026f6d732d6e756d626572013102434c55535445520174657374626564";
        let v5 = "000000eadaa320a703dcefb70000000100000000000000000000000000000000000004d600000000000001a28aa064467f000001\
            0000c93e000001a28aa0644b7f000001000065370000000000000000000000000000000131086f7264657273613500\
            864b455953016b3102544147530164656661756c745f746167026f6d732d77726974657201705f6f61352e696e63722d73796e63\
            026f6d732d636c61696d01312e31026f6d732d6e756d6265720131024d53475f524547494f4e0144656661756c74526567696f6e\
            02434c555354455201746573746265640254524143455f4f4e017472756502";
        for (text, properties) in [(v4, 6), (v5, 8)] {
            let bytes = Bytes::from(hex::decode(text).unwrap());
            let twice = Bytes::from([&bytes[..], &bytes[..]].concat());
            let found = parse_stored(twice).unwrap();
            assert_eq!(found.len(), 2);
            let message = &found[1];
            assert_eq!(
                (message.queue, message.offset, &message.body[..]),
                (1, 0, &b"1"[..])
            );
            assert_eq!(message.properties["TAGS"], "default_tag");
            assert_eq!(message.properties["oms-claim"], "1.1");
            assert_eq!(message.properties.len(), properties);
            for end in 1..bytes.len() {
                assert!(parse_stored(bytes.slice(..end)).is_err(), "{end}");
            }
        }
    }
}
