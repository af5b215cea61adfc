//! Tests the translation of expressions. The inputs are what PostgreSQL prints. The outputs are shown without the quotes around names.

use super::*;

fn columns() -> ExpressionColumns {
    let columns = [
        ("id", TypeClass::Integer),
        ("s", TypeClass::Text),
        ("n", TypeClass::Integer),
        ("d", TypeClass::Decimal),
        ("ts", TypeClass::Timestamp),
        ("tz", TypeClass::Instant),
        ("b", TypeClass::Boolean),
        ("j", TypeClass::Json),
        ("e", TypeClass::Enum),
        ("top", TypeClass::Date),
    ];
    let column = |(name, class): (&str, TypeClass)| ReadableColumn {
        name: name.to_owned(),
        class,
        not_null: name == "id",
    };
    ExpressionColumns(columns.into_iter().map(column).collect())
}

fn translate_view(text: &str) -> Result<TranslatedView, String> {
    let environment = ViewEnvironment {
        relations: [(TableName::new("public", "t"), columns())].into(),
        concatenations: [(TableName::new("public", "group_concat"), ", ".to_owned())].into(),
        sorts_by_code_point: false,
        collation: Some("utf8mb4_bin"),
    };
    view(text, &[], &environment)
}

#[rustfmt::skip]
const ROW_EXPRESSIONS: &[(&str, &str)] = &[
    ("((n > 0) AND (d <= 1.5) AND (NOT b))", "((n > 0) AND (d <= 1.5) AND (NOT b))"),
    ("(('-7'::integer / n) + (n % 2))", "(((-7) DIV n) + (mod(n, 2)))"),
    ("((n)::double precision / (2)::double precision)", "(1e0 * (n) / (2))"),
    ("((s)::text = ANY ((ARRAY['a'::character varying, 'it''s'::character varying])::text[]))", "((s) IN ('a', 'it''s'))"),
    ("(n <> ALL (ARRAY[1, 2]))", "(n NOT IN (1, 2))"),
    ("(e = 'a'::public.state)", "(e = 'a')"),
    ("(n IS DISTINCT FROM 7)", "(NOT (n <=> 7))"),
    ("((s || n) || (b)::text)", "(concat((concat(s, concat(n))), (CASE (b) WHEN 1 THEN 'true' WHEN 0 THEN 'false' END)))"),
    ("char_length(TRIM(BOTH FROM s))", "char_length(trim(s))"),
    ("\"substring\"(s, 1, 1)", "substr(s, 1, 1)"),
    ("POSITION(('b'::text) IN (s))", "locate(('b'), (s))"),
    ("split_part(s, 'b'::text, 2)", "substring_index(substring_index(concat(s, repeat('b', 2)), 'b', 2), 'b', -1)"),
    ("(s !~ '^[0-9 ]*$'::text)", r"(s NOT REGEXP '(?s-i)^[0-9 ]*\\z')"),
    ("(s ~ '^[a-z:-]{1,4}$'::text)", r"(s REGEXP '(?s-i)^[a-z\\:\\-]{1,4}\\z')"),
    ("COALESCE(ts, '9999-12-31 23:59:59'::timestamp without time zone)", "coalesce(ts, TIMESTAMP '9999-12-31 23:59:59')"),
    ("LEAST(n, id)", "least(coalesce(n, id), coalesce(id, n))"),
    ("(top + 'P1MT1.5S'::interval)", "(((timestamp(top) + INTERVAL 1 MONTH) + INTERVAL 1500000 MICROSECOND))"),
    ("(ts - ((n)::double precision * 'P1D'::interval))", "((ts - INTERVAL ((n) * 1) DAY))"),
    ("((top + 7) - '2024-01-01'::date)", "(datediff((top + INTERVAL 7 DAY), DATE '2024-01-01'))"),
    ("(EXTRACT(year FROM ts))::integer", "round((year(ts)))"),
    ("(j ->> 'a'::text)", r#"((CASE WHEN json_type(json_extract(j, '$."a"')) <> 'NULL' THEN json_unquote(json_extract(j, '$."a"')) END))"#),
    ("((j -> 'i'::text))::bigint", r#"round(cast((CASE WHEN json_type(((json_extract(j, '$."i"')))) <> 'NULL' THEN json_unquote(((json_extract(j, '$."i"')))) END) AS decimal(65, 30)))"#),
    ("CASE e WHEN 'a'::public.state THEN 1 ELSE NULL::integer END", "(CASE e WHEN 'a' THEN 1 ELSE NULL END)"),
];

#[rustfmt::skip]
const VIEWS: &[(&str, &str)] = &[
    (
        "SELECT id FROM public.t ORDER BY id DESC LIMIT 1;",
        "SELECT t.id AS id FROM public.t t ORDER BY t.id DESC LIMIT 1",
    ),
    (
        "SELECT n AS id FROM public.t ORDER BY t.n OFFSET 1;",
        "SELECT t.n AS id FROM public.t t ORDER BY (t.n IS NULL), t.n LIMIT 4611686018427387904 OFFSET 1",
    ),
    (
        "SELECT u.id FROM (public.t LEFT JOIN public.t u ON ((u.id = t.n))) ORDER BY u.id DESC;",
        "SELECT u.id AS id FROM (public.t t LEFT JOIN public.t u ON ((u.id = t.n))) ORDER BY (u.id IS NULL) DESC, u.id DESC",
    ),
    (
        "SELECT (s || ','::text) AS c, sum(d) AS total FROM public.t GROUP BY s ORDER BY (sum(d)) DESC, s;",
        "SELECT c, total FROM (SELECT concat(t.s, ',') AS c, sum(t.d) AS total, t.s AS column3 FROM public.t t GROUP BY t.s) _oms_rows ORDER BY (total IS NULL) DESC, total DESC, (column3 IS NULL), column3",
    ),
    (
        "SELECT CASE WHEN b THEN 'active'::text ELSE ''::text END AS notes FROM public.t;",
        "SELECT ((CASE WHEN t.b THEN 'active' ELSE '' END) COLLATE utf8mb4_bin) AS notes FROM public.t t",
    ),
    (
        "SELECT t.id, public.group_concat(DISTINCT (t.s || ( SELECT public.group_concat(u.s) AS group_concat FROM public.t u WHERE (u.id = t.id) GROUP BY u.id))) AS g FROM public.t GROUP BY t.id;",
        "SELECT t.id AS id, group_concat(DISTINCT (concat(t.s, (SELECT group_concat(u.s SEPARATOR ', ') AS group_concat FROM public.t u WHERE (u.id = t.id) GROUP BY u.id))) SEPARATOR ', ') AS g FROM public.t t GROUP BY t.id",
    ),
    (
        "SELECT string_agg(s, '-'::text ORDER BY id DESC) AS a, count(*) FILTER (WHERE b) AS c, (sum(n) / 2) AS h, avg(n) AS m, bool_and(b) AS y FROM public.t;",
        "SELECT group_concat(t.s ORDER BY t.id DESC SEPARATOR '-') AS a, count((CASE WHEN t.b THEN 1 END)) AS c, sum(t.n) DIV 2 AS h, avg(cast(t.n AS decimal(65, 30))) AS m, min(t.b) AS y FROM public.t t",
    ),
    (
        "SELECT id, (rank() OVER w - 2) AS r, lag(n) OVER (ORDER BY id) AS l, sum(n) OVER (ORDER BY id ROWS 1 PRECEDING) AS q FROM public.t WINDOW w AS (ORDER BY n);",
        "SELECT t.id AS id, cast(rank() OVER (ORDER BY (t.n IS NULL), t.n) AS signed) - 2 AS r, lag(t.n, 1) OVER (ORDER BY t.id) AS l, sum(t.n) OVER (ORDER BY t.id ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) AS q FROM public.t t",
    ),
    (
        "SELECT DISTINCT ON (b) id FROM public.t ORDER BY b, id DESC;",
        "SELECT id FROM (SELECT t.id AS id, t.b AS column2, row_number() OVER (PARTITION BY t.b ORDER BY t.id DESC) AS _oms_row FROM public.t t) _oms_rows WHERE _oms_row = 1 ORDER BY (column2 IS NULL), column2, id DESC",
    ),
    (
        "SELECT t.n FROM public.t UNION ( SELECT t.id FROM public.t ORDER BY t.id LIMIT 1) ORDER BY 1;",
        "SELECT n FROM (SELECT t.n AS n FROM public.t t UNION SELECT id FROM (SELECT t.id AS id FROM public.t t ORDER BY t.id LIMIT 1) _oms_rows) _oms_rows ORDER BY (n IS NULL), n",
    ),
    (
        "SELECT t.id, x.y FROM (public.t JOIN ( VALUES (1,'a'::text), (2,'b'::text)) x(id, y) USING (id)) WHERE (EXISTS ( SELECT FROM public.t u WHERE (u.n > t.id)));",
        "SELECT t.id AS id, x.y AS y FROM (public.t t JOIN (SELECT 1 AS id, ('a' COLLATE utf8mb4_bin) AS y UNION ALL SELECT 2 AS id, ('b' COLLATE utf8mb4_bin) AS y) x USING (id)) WHERE (EXISTS (SELECT 1 AS column1 FROM public.t u WHERE (u.n > t.id)))",
    ),
    (
        "WITH RECURSIVE r(a, p) AS ( SELECT 1 AS a, 'x'::text AS text UNION ALL SELECT (r.a + 1), (r.p || 'y'::text) FROM r WHERE (r.a < 12)) SELECT r.a, r.p FROM r;",
        "WITH RECURSIVE r AS (SELECT cast(a AS decimal(40, 0)) AS a, (cast(p AS char(4000)) COLLATE utf8mb4_bin) AS p FROM (SELECT 1 AS a, ('x' COLLATE utf8mb4_bin) AS p) _oms_rows UNION ALL SELECT r.a + 1 AS a, concat(r.p, 'y') AS p FROM r r WHERE (r.a < 12)) SELECT r.a AS a, r.p AS p FROM r r",
    ),
    (
        "SELECT date_trunc('month'::text, tz) AS m, to_char(ts, 'YYYY-MM'::text) AS c, EXTRACT(epoch FROM ts) AS x FROM public.t WHERE (tz < (now() - 'P7D'::interval));",
        "SELECT timestamp(date_format(t.tz, '%Y-%m-01')) AS m, (date_format(t.ts, '%Y-%m') COLLATE utf8mb4_bin) AS c, (timestampdiff(MICROSECOND, '1970-01-01 00:00:00', t.ts) * 0.000001) AS x FROM public.t t WHERE (t.tz < ((utc_timestamp(6) - INTERVAL 7 DAY)))",
    ),
];

#[test]
fn expressions_over_a_row_keep_their_meaning() {
    for (text, wanted) in ROW_EXPRESSIONS {
        let translated = translate(text, ExpressionContext::Row, &columns(), None)
            .map(|((sql, _), _)| sql.replace('`', ""));
        assert_eq!(translated.as_deref(), Ok(*wanted), "{text}");
    }
}

#[test]
fn views_keep_their_meaning() {
    for (text, wanted) in VIEWS {
        let translated = translate_view(text).map(|view| view.query.replace('`', ""));
        assert_eq!(translated.as_deref(), Ok(*wanted), "{text}");
    }
}

#[test]
fn what_would_differ_is_refused_by_name() {
    let deep = format!("SELECT {}1{};", "(".repeat(500), ")".repeat(500));
    for (text, named) in [
        ("SELECT s FROM public.t ORDER BY s LIMIT 1;", "order of texts"),
        ("SELECT id FROM public.t ORDER BY e;", "enum"),
        ("SELECT DISTINCT j FROM public.t;", "compares differently"),
        ("SELECT (d)::text AS d FROM public.t;", "prints differently"),
        ("SELECT (sum(n) / sum(id)) AS q FROM public.t;", "operator /"),
        ("SELECT public.f(id) AS f FROM public.t;", "public.f"),
        ("SELECT id FROM public.other;", "`other`"),
        (
            "SELECT t.id FROM (public.t FULL JOIN public.t u ON ((u.id = t.n)));",
            "FULL JOIN",
        ),
        (
            "SELECT (tz AT TIME ZONE 'Europe/Paris'::text) AS p FROM public.t;",
            "europe/paris",
        ),
        (
            r"SELECT (s ~ '\w'::text) AS w FROM public.t;",
            "regular expression",
        ),
        (deep.as_str(), "depth"),
    ] {
        let refusal = translate_view(text).err().unwrap_or_default();
        assert!(refusal.contains(named), "{text}: {refusal}");
    }
}

#[test]
fn remaining_differences_are_told() {
    let text = "SELECT upper(s) AS s, (tz)::date AS tz FROM public.t ORDER BY t.s;";
    let caveats = translate_view(text).unwrap().caveats;
    assert_eq!(
        Vec::from_iter(caveats),
        [Caveat::LetterCase, Caveat::TextOrder, Caveat::TimeZone]
    );
}

#[test]
fn conditions_are_comparisons_that_do_not_depend_on_the_session() {
    let columns = columns();
    assert_eq!(condition("b", &columns, None).as_deref(), Some("(`b` <> 0)"));
    assert_eq!(
        condition("((VALUE >= 1901))", &columns, Some("n")).as_deref(),
        Some("((`n` >= 1901))")
    );
    for refused in [
        "(tz < now())",
        "((tz)::date = top)",
        "(s < 'a'::text)",
        "((n > 0)) NOT VALID",
    ] {
        assert_eq!(condition(refused, &columns, None), None, "{refused}");
    }
    assert_eq!(scalar("((s)::text)", &columns), None);
    let long = vec!["(n = 1)"; 2_000].join(" OR ");
    assert!(condition(&long, &columns, None).is_some());
}

#[test]
fn defaults_compute_with_the_clock_of_their_column() {
    let (local, instant) = (TypeKind::Timestamp(6), TypeKind::TimestampTz(6));
    for (kind, text, wanted) in [
        (
            &local,
            "(now() AT TIME ZONE 'utc'::text)",
            Some("(utc_timestamp(6))"),
        ),
        (
            &local,
            "timezone('Asia/Shanghai'::text, now())",
            Some("(utc_timestamp(6) + INTERVAL 480 MINUTE)"),
        ),
        (
            &local,
            "(now() - 'P1Y1M'::interval)",
            Some("((now(6) - INTERVAL 13 MONTH))"),
        ),
        (
            &instant,
            "(now() + 'PT3M'::interval)",
            Some("((utc_timestamp(6) + INTERVAL 180 SECOND))"),
        ),
        (&instant, "(now() + public.lifetime())", None),
        (
            &TypeKind::Date,
            "(CURRENT_DATE + 7)",
            Some("(curdate() + INTERVAL 7 DAY)"),
        ),
        (
            &TypeKind::Integer(8),
            "EXTRACT(epoch FROM now())",
            Some("round((timestampdiff(MICROSECOND, '1970-01-01 00:00:00', utc_timestamp(6)) * 0.000001))"),
        ),
        (&TypeKind::Bytes, r"'\x00ff'::bytea", Some("unhex('00ff')")),
        (&TypeKind::Jsonb, "jsonb_build_object()", Some("'{}'")),
    ] {
        assert_eq!(default(text, kind).as_deref(), wanted, "{text}");
    }
}

#[test]
fn constants_lose_their_casts() {
    for (text, wanted) in [
        ("'it''s \\'::character varying", Some("it's \\")),
        ("('-1.5'::numeric)::numeric(6,2)", Some("-1.5")),
        ("'{}'::public.\"Role\"[]", Some("{}")),
        (
            "'2020-01-01 00:00:00'::timestamp(3) without time zone",
            Some("2020-01-01 00:00:00"),
        ),
        ("(1 + 2)", None),
    ] {
        assert_eq!(tokens::constant(text).as_deref(), wanted, "{text}");
    }
}

#[test]
fn case_and_comparisons_of_text_depend_on_the_collation() {
    for (text, depends) in [
        ("upper(s)", true),
        ("(s = 'a'::text)", true),
        ("(s || 'a'::text)", false),
        ("length(s)", false),
        ("(n = 1)", false),
    ] {
        let ((sql, _), _) = of_row(text, &columns(), None).unwrap();
        assert_eq!(depends_on_collation(&sql, &columns()), depends, "{sql}");
    }
}

#[test]
fn older_projects_get_only_the_generated_columns_of_their_release() {
    for (text, is_known) in [
        ("((n)::numeric * d)", true),
        ("(upper(s) || '`'::text)", true),
        ("COALESCE(length(s), '-1'::integer)", true),
        (
            "CASE WHEN (n = ANY (ARRAY[1, 2])) THEN s ELSE NULL::text END",
            true,
        ),
        ("((n)::bigint * id)", false),
        ("(n)::text", false),
        ("(b IS TRUE)", false),
        ("(n / 2)", false),
        ("TRIM(BOTH FROM s)", false),
        ("CASE n WHEN 1 THEN 2 ELSE 3 END", false),
    ] {
        assert_eq!(is_of_level_7(text, &columns()), is_known, "{text}");
    }
}
