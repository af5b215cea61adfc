//! Encodes request frames and decodes response frames.
//!
//! A frame consists of its length, the header's length with the header's encoding in the highest byte, the header,
//! and a body. The connection adds and strips the leading length.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::signature::sign;
use crate::Account;

/// Numbers of requests and answers.
pub(crate) mod code {
    pub(crate) const PULL_MESSAGE: i32 = 11;
    pub(crate) const UPDATE_AND_CREATE_TOPIC: i32 = 17;
    pub(crate) const GET_BROKER_CONFIG: i32 = 26;
    pub(crate) const GET_BROKER_RUNTIME_INFO: i32 = 28;
    pub(crate) const GET_MAX_OFFSET: i32 = 30;
    pub(crate) const GET_MIN_OFFSET: i32 = 31;
    pub(crate) const GET_ROUTE: i32 = 105;
    pub(crate) const GET_CLUSTER: i32 = 106;
    pub(crate) const DELETE_TOPIC_IN_BROKER: i32 = 215;
    pub(crate) const DELETE_TOPIC_IN_NAME_SERVER: i32 = 216;
    pub(crate) const SEND_MESSAGE: i32 = 310;
    pub(crate) const SEND_BATCH_MESSAGE: i32 = 320;

    pub(crate) const SUCCESS: i32 = 0;
    pub(crate) const SYSTEM_ERROR: i32 = 1;
    pub(crate) const SYSTEM_BUSY: i32 = 2;
    pub(crate) const REQUEST_UNKNOWN: i32 = 3;
    pub(crate) const MESSAGE_ILLEGAL: i32 = 13;
    pub(crate) const NO_PERMISSION: i32 = 16;
    pub(crate) const TOPIC_MISSING: i32 = 17;
    pub(crate) const PULL_NOT_FOUND: i32 = 19;
    pub(crate) const PULL_RETRY: i32 = 20;
    pub(crate) const PULL_OFFSET_MOVED: i32 = 21;
    pub(crate) const INVALID_PARAMETER: i32 = 29;
    pub(crate) const FLOW_CONTROL: i32 = 215;
}

/// The header's encoding: JSON is number 0, in the highest byte.
const ENCODING_MASK: u32 = 0xff00_0000;
/// The bit of `flag` that says that this is an answer.
const RESPONSE_FLAG: i32 = 1;

/// A request to a name server or broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    code: i32,
    fields: BTreeMap<&'static str, String>,
    body: Bytes,
}

#[derive(Serialize)]
struct RequestHeader<'a> {
    code: i32,
    #[serde(rename = "extFields")]
    fields: &'a BTreeMap<&'static str, String>,
    flag: i32,
    language: &'static str,
    opaque: i32,
    version: i32,
}

/// A server's response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Response {
    pub(crate) code: i32,
    /// The server's words about an error.
    pub(crate) remark: String,
    pub(crate) fields: BTreeMap<String, String>,
    pub(crate) body: Bytes,
}

#[derive(Deserialize)]
struct ResponseHeader {
    code: i32,
    #[serde(default)]
    flag: i32,
    opaque: i32,
    #[serde(default)]
    remark: Option<String>,
    #[serde(default, rename = "extFields")]
    fields: Option<BTreeMap<String, String>>,
}

impl Request {
    pub(crate) fn new(code: i32) -> Self {
        Self {
            code,
            fields: BTreeMap::new(),
            body: Bytes::new(),
        }
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.fields.insert(name, value.to_string());
        self
    }

    pub(crate) fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        self
    }

    /// Encodes the length-prefixed frame, signed if an account is given. `opaque` comes back with the answer.
    pub(crate) fn encode(
        mut self,
        opaque: i32,
        account: Option<&Account>,
    ) -> Result<Bytes, serde_json::Error> {
        if let Some(account) = account {
            sign(&mut self.fields, &self.body, account);
        }
        let header = serde_json::to_vec(&RequestHeader {
            code: self.code,
            fields: &self.fields,
            flag: 0,
            language: "OTHER",
            opaque,
            version: 0,
        })?;
        let mut frame = BytesMut::with_capacity(4 + header.len() + self.body.len());
        // A header has at most some kilobytes, so that the highest byte stays free.
        frame.put_u32(u32::try_from(header.len()).unwrap_or(u32::MAX) & !ENCODING_MASK);
        frame.put_slice(&header);
        frame.put_slice(&self.body);
        Ok(frame.freeze())
    }
}

impl Response {
    /// Reads a frame without its length. `None`: it is no answer but a request of the server's, which may be passed over.
    ///
    /// # Errors
    /// In words what is wrong with it.
    pub(crate) fn decode(mut frame: Bytes) -> Result<Option<(i32, Self)>, String> {
        let first = frame.try_get_u32().map_err(|_| "a frame without a header")?;
        if first & ENCODING_MASK != 0 {
            return Err(format!(
                "the header's encoding is number {}, not JSON: start the server without `rocketmq.serialize.type`",
                first >> 24
            ));
        }
        let length = first as usize;
        if frame.len() < length {
            return Err("a header that is longer than its frame".to_owned());
        }
        let header: ResponseHeader = serde_json::from_slice(&frame.split_to(length))
            .map_err(|e| format!("a header that cannot be read at column {}", e.column()))?;
        if header.flag & RESPONSE_FLAG == 0 {
            return Ok(None);
        }
        let response = Self {
            code: header.code,
            remark: header.remark.unwrap_or_default(),
            fields: header.fields.unwrap_or_default(),
            body: frame,
        };
        Ok(Some((header.opaque, response)))
    }

    /// A number among the fields.
    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        self.fields.get(name)?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_its_header_and_its_body() {
        let request = Request::new(code::GET_MAX_OFFSET)
            .with("topic", "orders")
            .with("queueId", 3)
            .body(&b"xy"[..]);
        let header = br#"{"code":30,"extFields":{"queueId":"3","topic":"orders"},"flag":0,"language":"OTHER","opaque":7,"version":0}"#;
        let mut expected = vec![0, 0, 0, u8::try_from(header.len()).unwrap()];
        expected.extend(header);
        expected.extend(b"xy");
        assert_eq!(request.encode(7, None).unwrap(), expected);
    }

    #[test]
    fn answers_of_brokers_are_read() {
        // As a broker of version 4.9.7 sent them.
        let frame = |header: &str, body: &str| {
            let mut frame = u32::try_from(header.len()).unwrap().to_be_bytes().to_vec();
            frame.extend(header.as_bytes());
            frame.extend(body.as_bytes());
            Bytes::from(frame)
        };
        let header = r#"{"code":0,"extFields":{"offset":"12"},"flag":1,"language":"JAVA","opaque":7,"serializeTypeCurrentRPC":"JSON","version":399}"#;
        let (opaque, answer) = Response::decode(frame(header, "xy")).unwrap().unwrap();
        assert_eq!((opaque, answer.code, answer.number("offset")), (7, 0, Some(12)));
        assert_eq!(answer.body, "xy");
        let header = r#"{"code":17,"flag":1,"language":"JAVA","opaque":8,"remark":"No topic","serializeTypeCurrentRPC":"JSON","version":399}"#;
        let (_, answer) = Response::decode(frame(header, "")).unwrap().unwrap();
        assert_eq!((answer.code, answer.remark.as_str()), (17, "No topic"));
        let asks = r#"{"code":40,"flag":2,"language":"JAVA","opaque":9,"version":399}"#;
        assert_eq!(Response::decode(frame(asks, "")), Ok(None));
        for bad in [
            &b""[..],
            b"\0\0",
            b"\0\0\0\x09{}",
            b"\x01\0\0\x02{}",
            b"\0\0\0\x02{}",
        ] {
            assert!(Response::decode(Bytes::from_static(bad)).is_err(), "{bad:?}");
        }
    }
}
