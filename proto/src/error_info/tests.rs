//! Tests the rendering of errors and their advice.

use oms_types::{ErrorCode, ErrorFields, catalogue, codes};

use crate::v1::ErrorInfo;

const GTID: &str = "6dd24271-0281-11f2-b153-c270dde12887:483";

fn stopped(code: ErrorCode, detail: &str, fields: &ErrorFields) -> ErrorInfo {
    ErrorInfo::new(code, format!("{}: {detail}", code.title()), fields, 1)
}

fn customers(position: &str) -> ErrorFields {
    ErrorFields {
        database: "shop".to_owned(),
        table: "customers".to_owned(),
        position: position.to_owned(),
        ..ErrorFields::default()
    }
}

/// The English sentence, the Chinese one and the detail.
fn rendered(error: &ErrorInfo) -> [String; 3] {
    let report = error.report();
    let sentence = report.sentence.unwrap();
    [sentence.en, sentence.zh, report.detail]
}

#[test]
fn a_missing_row_names_each_field_once() {
    let detail = format!(
        "transaction 242 (GTID {GTID}): `shop`.`customers`: update, change 0 of the batch: 0 rows found where 1 were expected"
    );
    let error = stopped(codes::apply::ROW_MISSING, &detail, &customers(GTID));
    assert_eq!(
        rendered(&error),
        [
            format!(
                "The row to change is not at the destination (table `shop`.`customers`, position {GTID})."
            ),
            format!("目标端缺少要修改的行（表 `shop`.`customers`，位点 {GTID}）。"),
            "transaction 242, update, change 0 of the batch, 0 rows found where 1 were expected".to_owned(),
        ]
    );
    assert_eq!(error.report().fields.unwrap().end, "destination");
}

#[test]
fn an_error_of_an_earlier_release_is_rendered_without_fields() {
    let detail = "transaction 242 (GTID a:483, after binlog.000001:11 (a:1-482)): lane 0: transaction 242, ending at \
                  binlog.000001:12 (a:1-483): `shop`.`customers`: update, change 0 of the batch: 0 rows found where 1 were expected";
    let mut error = stopped(codes::apply::ROW_MISSING, detail, &ErrorFields::default());
    error.fields = None;
    let [en, _, detail] = rendered(&error);
    assert_eq!(
        en,
        "The row to change is not at the destination (table `shop`.`customers`)."
    );
    assert!(detail.starts_with("transaction 242 (GTID a:483"), "{detail}");
}

#[test]
fn the_sentence_keeps_the_servers_error_and_the_statement() {
    let fields = ErrorFields {
        column: "name".to_owned(),
        server_code: "1406".to_owned(),
        ..customers("")
    };
    let refusal = "1406 (22001): Data too long for column 'name' at row 1";
    let detail = format!("`shop`.`customers`: `copy`.`clients`: load: error {refusal}");
    assert_eq!(
        rendered(&stopped(codes::dst::VALUE_NOT_REPRESENTABLE, &detail, &fields)),
        [
            format!(
                "A value does not fit the destination column (table `shop`.`customers`): error {refusal}"
            ),
            format!("目标端的列无法容纳某个值（表 `shop`.`customers`）：数据库错误 {refusal}"),
            "`copy`.`clients`, load".to_owned(),
        ]
    );

    let detail = "DROP TABLE in database `shop`, ending at binlog.000001:9: DROP TABLE customers";
    let error = stopped(
        codes::apply::DDL_NOT_FOLLOWED,
        detail,
        &customers("binlog.000001:9"),
    );
    assert_eq!(
        error.summary(),
        "a table of the project was changed by DDL (table `shop`.`customers`, position binlog.000001:9): DROP TABLE customers"
    );
}

#[test]
fn a_tested_data_source_is_not_called_the_source() {
    let error = crate::error_of(&crate::status_of(codes::src::ACCESS_DENIED, "denied"));
    let [en, zh, _] = rendered(&error);
    assert_eq!(en, "The database refuses the account: denied");
    assert_eq!(zh, "数据库拒绝该账号登录：denied");
    let error = stopped(codes::src::ACCESS_DENIED, "denied", &ErrorFields::default());
    assert_eq!(error.summary(), "the source refuses the account: denied");
}

#[test]
fn unknown_codes_and_odd_messages_lose_nothing() {
    for message in ["", ": ", "`", "订单: `a`.`b", "lane x: y"] {
        let error = ErrorInfo {
            code: "OMS-NEW-0001".to_owned(),
            message: message.to_owned(),
            ..ErrorInfo::default()
        };
        assert_eq!(rendered(&error), [message, message, ""]);
        assert_eq!(error.advice("shop"), None);
    }
}

#[test]
fn advice_has_real_names() {
    for code in catalogue().filter(|code| *code != codes::api::REPLICATION_CYCLE) {
        let advice = stopped(code, "x", &customers("")).advice("shop").unwrap();
        for text in [advice.en, advice.zh] {
            assert!(!text.contains("PROJECT") && !text.contains("DB.TABLE"), "{text}");
        }
    }
    let error = stopped(codes::dst::TABLE_MISSING, "x", &customers(""));
    let advice = error.advice("shop (reverse)").unwrap().en;
    assert!(
        advice.contains("`omsnode project recopy 'shop (reverse)' --table shop.customers`"),
        "{advice}"
    );
}

#[test]
fn the_advice_of_a_wrapped_cause_comes_first_unless_it_would_be_refused() {
    let wrapper = codes::api::ADDITION_FAILED;
    let advice = |cause: ErrorCode| {
        let error = stopped(wrapper, &format!("{cause} words"), &ErrorFields::default());
        error.advice("").unwrap().en
    };
    assert!(advice(codes::dst::PRIVILEGE_MISSING).starts_with(codes::dst::PRIVILEGE_MISSING.action()));
    assert_eq!(advice(codes::import::DESTINATION_NOT_EMPTY), wrapper.action());
}
