//! Reads the features of tables and views that the MySQL family lacks, such as row-level security and rules.

use oms_core::Failure;

use crate::connection::Session;

/// Row-level security, a policy, a rule, NULLS NOT DISTINCT, or an option of a view about privileges.
pub(crate) struct Behaviour {
    pub(crate) relation: u32,
    /// `row-security`, `policy`, `rule`, `nulls` or `view-security`.
    pub(crate) kind: String,
    pub(crate) name: String,
    pub(crate) definition: String,
}

pub(crate) async fn behaviours(session: &Session, relations: &[u32]) -> Result<Vec<Behaviour>, Failure> {
    const RULES: &str = "SELECT ev_class, 'rule'::text, rulename::text, pg_get_ruledef(oid) FROM pg_rewrite \
 WHERE ev_class = ANY ($1::oid[]) AND rulename <> '_RETURN'";
    const POLICIES: &str = "UNION ALL SELECT oid, 'row-security', '', 'ENABLE ROW LEVEL SECURITY' FROM pg_class \
 WHERE oid = ANY ($1::oid[]) AND relrowsecurity \
 UNION ALL SELECT polrelid, 'policy', polname::text, coalesce(pg_get_expr(coalesce(polqual, polwithcheck), polrelid), '') \
 FROM pg_policy JOIN pg_class c ON c.oid = polrelid WHERE polrelid = ANY ($1::oid[]) AND c.relrowsecurity";
    const SINCE_15: &str = "UNION ALL SELECT indrelid, 'nulls', c.relname::text, pg_get_indexdef(indexrelid) \
 FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE indrelid = ANY ($1::oid[]) AND indisvalid AND indnullsnotdistinct \
 UNION ALL SELECT oid, 'view-security', '', 'security_invoker' FROM pg_class WHERE oid = ANY ($1::oid[]) \
 AND array_to_string(reloptions, ',') ~* 'security_invoker=(t|y|on|1)'";
    let query = format!(
        "{RULES} {} {} ORDER BY 1, 2, 3",
        session.since(90_500, POLICIES, ""),
        session.since(150_000, SINCE_15, "")
    );
    let mut found = Vec::new();
    for row in &session.rows(&query, &[&relations]).await? {
        found.push(Behaviour {
            relation: session.get(row, 0)?,
            kind: session.get(row, 1)?,
            name: session.get(row, 2)?,
            definition: session.get::<Option<String>>(row, 3)?.unwrap_or_default(),
        });
    }
    Ok(found)
}
