//! Tests the decoding of pgoutput records.

#![allow(clippy::unwrap_used, reason = "tests")]

use bytes::{BufMut as _, BytesMut};
use oms_core::{LogEvent, Row, Value};
use proptest::{
    prelude::*,
    test_runner::{Config, RngSeed},
};

use super::decode_any;
use crate::capture::frame;

/// A tuple of [`decode_any`]'s relation; columns that are not named are NULL, and `?` is an unchanged TOAST value.
fn tuple(kind: u8, values: &[&str]) -> Vec<u8> {
    let mut out = vec![kind, 0, 20];
    for at in 0..20 {
        match values.get(at) {
            None => out.push(b'n'),
            Some(&"?") => out.push(b'u'),
            Some(text) => {
                out.push(b't');
                out.put_u32(text.len() as u32);
                out.put_slice(text.as_bytes());
            }
        }
    }
    out
}

fn change(tag: u8, tuples: &[Vec<u8>]) -> BytesMut {
    let mut out = BytesMut::new();
    frame::put(&mut out, tag, &[vec![0, 0, 0, 1], tuples.concat()].concat());
    out
}

fn rows(frames: &[u8]) -> (Option<Row>, Option<Row>) {
    match &decode_any(frames).unwrap()[..] {
        [
            LogEvent::Begin { .. },
            LogEvent::Row(change),
            LogEvent::Commit { .. },
        ] => (change.before.clone(), change.after.clone()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_change_follows_its_coordinates_where_they_were_captured() {
    let mut frames = BytesMut::new();
    let transaction = [&7u32.to_be_bytes()[..], &[0; 24][..]].concat();
    frame::put(&mut frames, frame::TRANSACTION, &transaction);
    frame::put(&mut frames, frame::LSN, &900u64.to_be_bytes());
    frames.extend_from_slice(&change(b'I', &[tuple(b'N', &["1"])]));
    match &decode_any(&frames).unwrap()[..] {
        [_, LogEvent::Coordinates(at), LogEvent::Row(_), _] => {
            assert_eq!((at.xid, at.offset), (Some(7), 900))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn what_is_not_sent_is_absent_and_never_null() {
    let second = |row: Option<Row>| row.map(|row| format!("{:?}", row.get(1)));
    let text = format!("{:?}", Value::Text(b"old"));
    for (tag, tuples, before, after) in [
        (
            b'U',
            vec![tuple(b'N', &["1", "?"])],
            Some("Absent"),
            Some("Absent"),
        ),
        (
            b'U',
            vec![tuple(b'K', &["2"]), tuple(b'N', &["1", "?"])],
            Some("Absent"),
            Some("Absent"),
        ),
        (
            b'U',
            vec![tuple(b'O', &["1", "old"]), tuple(b'N', &["1", "?"])],
            Some(&*text),
            Some(&*text),
        ),
        (
            b'U',
            vec![tuple(b'O', &["1", "old"]), tuple(b'N', &["1"])],
            Some(&*text),
            Some("Null"),
        ),
        (b'D', vec![tuple(b'K', &["1"])], Some("Absent"), None),
    ] {
        let (old, new) = rows(&change(tag, &tuples));
        assert!(matches!(old.as_ref().unwrap().get(0), Value::Int(_)));
        assert_eq!((second(old).as_deref(), second(new).as_deref()), (before, after));
    }
}

proptest! {
#![proptest_config(Config { cases: 2_000, rng_seed: RngSeed::Fixed(28), failure_persistence: None, ..Config::default() })]

#[test]
fn any_text_gives_a_whole_row(values in prop::collection::vec("[-0-9tf:. {},\"\\\\x$()+eé\\[]{0,28}", 20)) {
let values: Vec<&str> = values.iter().map(String::as_str).collect();
let row = rows(&change(b'I', &[tuple(b'N', &values)])).1.unwrap();
prop_assert!(row.len() == 20 && row.iter().all(|value| !value.is_null() && !value.is_absent()));
prop_assert_eq!(row.get(1), Value::Text(values[1].as_bytes()));
}

#[test]
fn a_cut_change_is_refused_and_a_damaged_one_is_no_panic(cut in 1usize..90, at in 0usize..90, byte in any::<u8>()) {
let mut frames = change(b'U', &[tuple(b'O', &["1", "some text"]), tuple(b'N', &["2", "other text"])]);
prop_assert!(decode_any(&frames[..cut]).is_err());
frames[at] = byte;
if let Ok(events) = decode_any(&frames) {
let ends = matches!(events[..], [LogEvent::Begin { .. }, .., LogEvent::Commit { .. }]);
prop_assert!(ends);
}
}
}
