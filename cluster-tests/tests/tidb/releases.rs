//! A project through TiCDC 6.1 and its upgrade to 8, with both protocols.

use oms_testbed::{ServerKind, ServerOptions};

use super::{TidbFixture, bank::table, changefeed::Changefeed, encoder::Format, profile::TicdcProfile, spec};

const LINES: [&str; 11] = [
    "`id` int(11) NOT NULL",
    "`was` int(11) NOT NULL",
    "`n` int(11) NOT NULL DEFAULT '0'",
    "`added_int` int(11) NOT NULL DEFAULT '5'",
    "`added_double` double NOT NULL DEFAULT '-1.5'",
    "`added_year` year(4) NOT NULL DEFAULT '2001'",
    "`added_enum` enum('x','y') NOT NULL DEFAULT 'y'",
    "`added_set` set('p','q','r') NOT NULL DEFAULT 'p,r'",
    "`added_bit` bit(16) NOT NULL DEFAULT b'100000010'",
    "`added_high_bit` bit(8) NOT NULL DEFAULT b'0'",
    "PRIMARY KEY (`id`)",
];

#[tokio::test(flavor = "multi_thread")]
async fn rows_older_than_their_columns_change_through_ticdc_61_and_8_long() {
    let bed = Box::pin(TidbFixture::start(
        (6, 1),
        ServerKind::MariaDb,
        ServerOptions::destination(),
    ))
    .await;
    bed.tidb.create(&table("aged", &LINES, "")).await;
    // Even rows have a default that JSON cannot hold, so they are read from TiDB.
    bed.tidb
        .commit(&["INSERT INTO aged (id, was, added_high_bit) SELECT seq, seq, IF(seq % 2, 0, 255) FROM seq_1_to_40"])
        .await;
    let mut checkpoint = bed.tidb.now().await;
    let changefeeds = [
        (TicdcProfile::V6_1, Format::Open),
        (TicdcProfile::V6_1, Format::Canal),
        (TicdcProfile::V8, Format::Open),
        (TicdcProfile::V8, Format::Canal),
    ];
    for ((profile, format), first) in changefeeds.into_iter().zip([1, 11, 21, 31]) {
        let mut changefeed = Changefeed::start_as(&bed.tidb, &bed.topic, format, profile, checkpoint).await;
        if first == 1 {
            bed.node.launch(spec("")).await.unwrap();
            bed.verified().await;
        }
        let rows = |offset: u32| format!("WHERE was IN ({}, {})", first + offset, first + offset + 1);
        let changes = [
            format!("UPDATE aged SET n = 1 {}", rows(0)),
            format!(
                "UPDATE aged SET added_int = 6, added_enum = 'x', added_set = '', added_bit = 1 {}",
                rows(2)
            ),
            format!("UPDATE aged SET id = id + 100 {}", rows(4)),
            format!("DELETE FROM aged {}", rows(6)),
        ];
        bed.tidb.commit(&changes).await;
        bed.assert_caught_up(&["aged"]).await;
        changefeed.reach(bed.tidb.now().await).await;
        checkpoint = changefeed.stop().await;
    }
}
