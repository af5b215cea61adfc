//! Tests the conversion of non-transactional tables and of tables with the character set `binary`.

use oms_schema::{ConvertOptions, NoteSeverity};

use crate::conversion::case::{MA, MY, converted, sql};

#[test]
fn tables_without_transactions_become_innodb() {
    let body = "`a` int NOT NULL, `n` int NOT NULL AUTO_INCREMENT, `t` text, PRIMARY KEY (`a`,`n`), FULLTEXT KEY `t` (`t`)) \
                ENGINE=Aria DEFAULT CHARSET=utf8mb4 PAGE_CHECKSUM=1 ROW_FORMAT=FIXED";
    let result = converted(MA, "mysql-9.7", body, &ConvertOptions::default());
    let text = sql(&result);
    assert!(
        text.contains("KEY `auto_increment_key` (`n`)) ENGINE=InnoDB"),
        "{text}"
    );
    assert!(!text.contains("FIXED") && !text.contains("CHECKSUM"), "{text}");
    let lossy = result
        .notes
        .iter()
        .filter(|n| n.severity() == NoteSeverity::Lossy);
    let parts: Vec<&str> = lossy.map(|n| n.object.as_str()).collect();
    assert_eq!(parts, ["key `t`", "column `n`"]);

    let body = "`a` int NOT NULL, PRIMARY KEY (`a`) USING HASH) ENGINE=MEMORY DEFAULT CHARSET=utf8mb4";
    let text = sql(&converted(MY, "seekdb", body, &ConvertOptions::default()));
    assert!(text.contains("PRIMARY KEY (`a`)) DEFAULT CHARSET"), "{text}");
}

#[test]
fn the_collation_of_bytes_is_no_keyword() {
    let body = "`e` enum('a')) ENGINE=InnoDB DEFAULT CHARSET=binary";
    let options = ConvertOptions::default();
    let text = sql(&converted(MY, "seekdb", body, &options));
    assert!(
        text.ends_with("DEFAULT CHARSET=binary COLLATE=`binary`;"),
        "{text}"
    );
}

#[test]
fn members_beyond_the_basic_plane_stay_apart() {
    let body = "`e` enum('🍎','🍐')) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci";
    let text = sql(&converted(MY, "seekdb", body, &ConvertOptions::default()));
    assert!(
        text.contains("enum('🍎','🍐') CHARACTER SET utf8mb4 COLLATE utf8mb4_bin"),
        "{text}"
    );
}
