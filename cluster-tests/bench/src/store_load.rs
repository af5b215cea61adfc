//! A schema and a load shaped like an application's: two levels of CASCADE, a second unique key, hot rows and a table without a key.

use std::time::Duration;

use oms_testbed::{Client, Server};
use tokio::{task::JoinHandle, time::MissedTickBehavior};
use tokio_util::sync::CancellationToken;

/// The tables.
pub(crate) const TABLES: [&str; 5] = ["buyer", "article", "purchase", "line", "audit"];
/// A purchase has three lines and a row in `audit`.
pub(crate) const ROWS_PER_PURCHASE: u64 = 5;
pub(crate) const BUYERS: u64 = 1_000;
pub(crate) const ARTICLES: u64 = 40;
/// One in so many transactions deletes a purchase.
pub(crate) const DELETE_EVERY: u64 = 20;

/// Creates the database at MariaDB, with about this many rows.
pub(crate) async fn prepare(server: &Server, database: &str, rows: u64) -> anyhow::Result<()> {
    let purchases = (rows / ROWS_PER_PURCHASE).max(1);
    let statements = [
        format!("CREATE DATABASE {database}"),
        format!("USE {database}"),
        "CREATE TABLE buyer (id INT PRIMARY KEY, login VARCHAR(60) NOT NULL UNIQUE, balance DECIMAL(14,2) NOT NULL)"
            .to_owned(),
        "CREATE TABLE article (id INT PRIMARY KEY, shipped BIGINT NOT NULL)".to_owned(),
        "CREATE TABLE purchase (id INT AUTO_INCREMENT PRIMARY KEY, buyer INT NOT NULL, remark VARCHAR(90), \
         FOREIGN KEY (buyer) REFERENCES buyer (id) ON DELETE CASCADE)"
            .to_owned(),
        "CREATE TABLE line (id INT AUTO_INCREMENT PRIMARY KEY, purchase INT NOT NULL, article INT NOT NULL, label VARCHAR(120), \
         FOREIGN KEY (purchase) REFERENCES purchase (id) ON DELETE CASCADE)"
            .to_owned(),
        "CREATE TABLE audit (purchase INT NOT NULL, action VARCHAR(50))".to_owned(),
        format!("INSERT INTO buyer SELECT seq, CONCAT('buyer', seq), 0 FROM seq_1_to_{BUYERS}"),
        format!("INSERT INTO article SELECT seq, 0 FROM seq_1_to_{ARTICLES}"),
        format!("INSERT INTO purchase SELECT seq, 1 + seq % {BUYERS}, SHA1(seq) FROM seq_1_to_{purchases}"),
        format!(
            "INSERT INTO line SELECT seq, (seq + 2) DIV 3, 1 + seq % {ARTICLES}, SHA2(seq, 384) FROM seq_1_to_{}",
            3 * purchases
        ),
        format!("INSERT INTO audit SELECT seq, SHA1(-seq) FROM seq_1_to_{purchases}"),
    ];
    let mut client = server.client().await?;
    client.run_all(&statements).await?;
    Ok(client.close().await?)
}

/// One connection that buys, and now and then deletes an earlier purchase.
pub(crate) struct StoreLoad {
    stop: CancellationToken,
    writer: JoinHandle<anyhow::Result<()>>,
}

impl StoreLoad {
    /// At most `rate` transactions a second. The first deletes a purchase.
    pub(crate) async fn start(server: &Server, database: &str, rate: u32) -> anyhow::Result<Self> {
        let mut client = server.client().await?;
        client.query_drop(&format!("USE {database}")).await?;
        let stop = CancellationToken::new();
        let writer = tokio::spawn(write(client, rate, stop.clone()));
        Ok(Self { stop, writer })
    }

    /// Returns when the last transaction is committed.
    pub(crate) async fn stop(self) -> anyhow::Result<()> {
        self.stop.cancel();
        self.writer.await?
    }
}

async fn write(mut client: Client, rate: u32, stop: CancellationToken) -> anyhow::Result<()> {
    let mut tick = tokio::time::interval(Duration::from_secs(1) / rate);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut number = 0u64;
    while stop.run_until_cancelled(tick.tick()).await.is_some() && !stop.is_cancelled() {
        let (buyer, article) = (1 + number * 37 % BUYERS, 1 + number % ARTICLES);
        let mut statements = vec![
            "BEGIN".to_owned(),
            format!("INSERT INTO purchase (buyer, remark) VALUES ({buyer}, SHA1({number}))"),
            "SET @purchase = LAST_INSERT_ID(), @earlier = CEIL(RAND() * LAST_INSERT_ID())".to_owned(),
            format!(
                "INSERT INTO line (purchase, article, label) SELECT @purchase, {article}, seq FROM seq_1_to_3"
            ),
            format!("UPDATE article SET shipped = shipped + 3 WHERE id = {article}"),
            format!("UPDATE buyer SET balance = balance - 12.5 WHERE id = {buyer}"),
            "INSERT INTO audit VALUES (@purchase, 'bought')".to_owned(),
        ];
        if number.is_multiple_of(DELETE_EVERY) {
            statements.push("DELETE FROM purchase WHERE id >= @earlier ORDER BY id LIMIT 1".to_owned());
        }
        statements.push("COMMIT".to_owned());
        client.run_all(&statements).await?;
        number += 1;
    }
    Ok(client.close().await?)
}
