//! Renders an assessment as an HTML page that loads nothing and runs no script.

use oms_proto::v1::{Assessment, Finding, FindingSeverity};

const HEAD: &str = "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n\
<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\"><title>omsnode assessment</title>\n<style>\n\
:root { color-scheme: light dark }\n\
body { font: 15px/1.5 system-ui, sans-serif; max-width: 70rem; margin: 2rem auto; padding: 0 1rem; overflow-wrap: anywhere }\n\
section { border-left: 4px solid #888; margin: 1rem 0; padding: 0 1rem }\n\
.blocker { border-color: #d33 } .warning { border-color: #d90 } .note { border-color: #39c }\n\
h3 { font-size: 1rem; margin: 0 } p, pre { margin: .3rem 0; white-space: pre-wrap } small { opacity: .75 }\n\
table { border-collapse: collapse; width: 100% } td { border-top: 1px solid #8884; padding: .2rem .5rem; vertical-align: top }\n\
</style></head><body>\n<h1>Assessment</h1>\n";
const SECTIONS: [(FindingSeverity, &str); 4] = [
    (FindingSeverity::Blocker, "Blockers"),
    (FindingSeverity::Warning, "Warnings"),
    (FindingSeverity::NotChecked, "Not checked"),
    (FindingSeverity::Note, "Notes"),
];
/// A longer list of subjects is folded.
const MAX_UNFOLDED_SUBJECTS: usize = 10;

/// An element with text in it. All text of the report goes through here.
fn element(tag: &str, text: &str) -> String {
    let mut out = format!("<{tag}>");
    for character in text.chars() {
        match character {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            other => out.push(other),
        }
    }
    out.push_str(&format!("</{tag}>\n"));
    out
}

pub(super) fn render(report: &Assessment) -> String {
    let at = jiff::Timestamp::from_second(report.at_ms / 1_000).unwrap_or_default();
    let mut page = HEAD.to_owned();
    page += &element(
        "p",
        &format!(
            "Source: {}\nDestination: {}\nTables: {}, with about {} rows and {} MB\nAssessed at {at}",
            report.source,
            report.destination,
            report.tables,
            report.estimated_rows,
            report.estimated_bytes.div_ceil(1_000_000)
        ),
    );
    for (severity, heading) in SECTIONS {
        let findings: Vec<&Finding> = report
            .findings
            .iter()
            .filter(|f| f.severity() == severity)
            .collect();
        let is_partial = severity == FindingSeverity::Blocker
            && report
                .findings
                .iter()
                .any(|f| f.severity() == FindingSeverity::NotChecked);
        let scope = if is_partial { " in what was checked" } else { "" };
        page += &element("h2", &format!("{heading}: {}{scope}", findings.len()));
        page.extend(findings.into_iter().map(section));
    }
    for (end, grants) in [
        ("source", &report.source_grants),
        ("destination", &report.destination_grants),
    ] {
        if !grants.is_empty() {
            page += &element("h2", &format!("Grants at the {end}"));
            page += &element("pre", &grants.join("\n"));
        }
    }
    page + "</body></html>\n"
}

fn section(finding: &Finding) -> String {
    let mut out = format!("<section class=\"{}\">\n", finding.severity().name());
    out += &element("h3", &finding.title);
    out += &element("small", &format!("{} {}", finding.key, finding.code));
    if !finding.action.is_empty() {
        out += &element("p", &finding.action);
    }
    if !finding.subjects.is_empty() {
        let listed = finding.subjects.len();
        out += if listed > MAX_UNFOLDED_SUBJECTS {
            "<details>"
        } else {
            "<details open>"
        };
        out += &element("summary", &format!("{listed} of {}", finding.count));
        out += "<table>\n";
        for subject in &finding.subjects {
            out += "<tr>";
            if finding.executions > 0 {
                out += &element("td", &format!("{}\u{a0}×", subject.executions));
            }
            out += &format!("<td>{}</td>", element("code", &subject.name));
            out += &element("td", &subject.detail);
            out += "</tr>";
        }
        out += "</table></details>\n";
    }
    out + "</section>\n"
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::FindingSubject;

    use super::*;

    #[test]
    fn every_text_stays_text() {
        let markup = || "<x a='\"'>&".to_owned();
        let page = render(&Assessment {
            source: markup(),
            destination: markup(),
            source_grants: vec![markup()],
            destination_grants: vec![markup()],
            findings: vec![Finding {
                severity: FindingSeverity::Blocker as i32,
                key: markup(),
                code: markup(),
                title: markup(),
                action: markup(),
                subjects: vec![FindingSubject {
                    name: markup(),
                    detail: markup(),
                    executions: 1,
                }],
                count: 1,
                executions: 1,
            }],
            ..Assessment::default()
        });
        assert!(!page.contains("<x"), "{page}");
        assert_eq!(
            page.matches("&lt;x a=&#39;&quot;&#39;&gt;&amp;").count(),
            10,
            "{page}"
        );
    }
}
