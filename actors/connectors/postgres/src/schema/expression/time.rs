//! Translates the clock, time zones and arithmetic with intervals.

use sqlparser::ast::{BinaryOperator, Expr};

use super::{Caveat, ExpressionContext, Translation, Translator, TypeClass, casts::type_name, refuse};
use crate::schema::tokens::{literal, without_parentheses};

const UTC: [&str; 7] = ["utc", "etc/utc", "gmt", "etc/gmt", "uct", "z", "zulu"];
/// Zones without daylight saving time, with their present offsets in minutes. Servers often lack the tables of time zones.
const FIXED_ZONES: [(&str, u32); 9] = [
    ("asia/shanghai", 480),
    ("prc", 480),
    ("asia/hong_kong", 480),
    ("asia/taipei", 480),
    ("asia/singapore", 480),
    ("asia/tokyo", 540),
    ("asia/seoul", 540),
    ("asia/jakarta", 420),
    ("asia/kolkata", 330),
];

/// The parts of an interval in ISO 8601 that are not zero, in the order in which the server adds them.
fn interval_parts(text: &str) -> Option<Vec<(i64, &'static str)>> {
    let (mut months, mut days, mut microseconds) = (0_i64, 0_i64, 0_i64);
    let mut is_time = false;
    for part in text
        .strip_prefix('P')?
        .split_inclusive(|c: char| c.is_ascii_uppercase())
    {
        let (number, unit) = part.split_at_checked(part.len() - 1)?;
        let whole = |factor: i64| number.parse::<i64>().ok()?.checked_mul(factor);
        match (unit, is_time) {
            ("T", false) => is_time = true,
            ("Y", false) => months = months.checked_add(whole(12)?)?,
            ("M", false) => months = months.checked_add(whole(1)?)?,
            ("D", false) => days = whole(1)?,
            ("H", true) => microseconds = microseconds.checked_add(whole(3_600_000_000)?)?,
            ("M", true) => microseconds = microseconds.checked_add(whole(60_000_000)?)?,
            ("S", true) => {
                let (seconds, fraction) = number.split_once('.').unwrap_or((number, ""));
                microseconds =
                    microseconds.checked_add(format!("{seconds}{fraction:0<6}").parse::<i64>().ok()?)?;
            }
            _ => return None,
        }
    }
    let time = if microseconds % 1_000_000 == 0 {
        (microseconds / 1_000_000, "SECOND")
    } else {
        (microseconds, "MICROSECOND")
    };
    Some(
        [(months, "MONTH"), (days, "DAY"), time]
            .into_iter()
            .filter(|(amount, _)| *amount != 0)
            .collect(),
    )
}

fn constant_interval(expr: &Expr) -> Option<Vec<(i64, &'static str)>> {
    match without_parentheses(expr) {
        Expr::Cast { expr, data_type, .. } if type_name(data_type).0 == "interval" => {
            interval_parts(&literal(expr)?)
        }
        _ => None,
    }
}

impl Translator<'_> {
    /// The present time as a value of this class.
    pub(super) fn clock(&mut self, class: TypeClass) -> Translation {
        if class != TypeClass::Instant {
            self.caveats.insert(Caveat::TimeZone);
        }
        let sql = match (self.context, class) {
            (ExpressionContext::Row, _) => return refuse("the present time"),
            (ExpressionContext::LocalDefault, TypeClass::Date) => "curdate()",
            (ExpressionContext::LocalDefault, _) => "now(6)",
            (_, TypeClass::Date) => "utc_date()",
            _ => "utc_timestamp(6)",
        };
        Ok((sql.to_owned(), class))
    }

    pub(super) fn at_time_zone(&mut self, time: &Expr, zone: &Expr) -> Translation {
        // The result is in the zone that is named, whatever the session's.
        let context = self.context;
        if context == ExpressionContext::LocalDefault {
            self.context = ExpressionContext::Default;
        }
        let operand = self.expression(time);
        self.context = context;
        let (sql, class) = operand?;
        let zone = literal(zone).unwrap_or_default().to_lowercase();
        // These zones had other offsets in the past.
        let is_present = sql.trim_start_matches('(').starts_with("utc_timestamp(6)");
        let fixed = FIXED_ZONES
            .into_iter()
            .find(|(name, _)| is_present && *name == zone);
        match (class, UTC.contains(&zone.as_str()), fixed) {
            (TypeClass::Instant, true, _) => Ok((sql, TypeClass::Timestamp)),
            (TypeClass::Timestamp, true, _) => Ok((sql, TypeClass::Instant)),
            (TypeClass::Instant, _, Some((_, minutes))) => Ok((
                format!("({sql} + INTERVAL {minutes} MINUTE)"),
                TypeClass::Timestamp,
            )),
            _ => Err(format!("the time zone '{zone}'")),
        }
    }

    /// The amounts and units of a constant interval, or of its product with an integer. `None`: it is neither.
    fn interval(&mut self, expr: &Expr) -> Translation<Option<Vec<(String, &'static str)>>> {
        if let Some(parts) = constant_interval(expr) {
            return Ok(Some(
                parts
                    .into_iter()
                    .map(|(amount, unit)| (amount.to_string(), unit))
                    .collect(),
            ));
        }
        let Expr::BinaryOp {
            left,
            op: BinaryOperator::Multiply,
            right,
        } = without_parentheses(expr)
        else {
            return Ok(None);
        };
        let (factor, parts) = match (constant_interval(left), constant_interval(right)) {
            (None, Some(parts)) => (without_parentheses(left), parts),
            (Some(parts), None) => (without_parentheses(right), parts),
            _ => return Ok(None),
        };
        if let Expr::Cast { expr, data_type, .. } = factor
            && type_name(data_type).0 == "double precision"
            && let (sql, TypeClass::Integer) = self.expression(expr)?
        {
            return Ok(Some(
                parts
                    .into_iter()
                    .map(|(amount, unit)| (format!("({sql} * {amount})"), unit))
                    .collect(),
            ));
        }
        refuse("a fraction of an interval")
    }

    /// A time plus or minus an interval. `None`: there is no interval.
    pub(super) fn shift(
        &mut self,
        left: &Expr,
        op: &BinaryOperator,
        right: &Expr,
    ) -> Translation<Option<(String, TypeClass)>> {
        let (time, parts) = if let Some(parts) = self.interval(right)? {
            (left, parts)
        } else if let Some(parts) = self.interval(left)? {
            (right, parts)
        } else {
            return Ok(None);
        };
        let (mut sql, class) = match self.expression(time)? {
            (sql, TypeClass::Date) => (format!("timestamp({sql})"), TypeClass::Timestamp),
            (sql, class) if class.has_date() => (sql, class),
            _ => return refuse("arithmetic with an interval and no date"),
        };
        for (amount, unit) in parts {
            sql = format!("({sql} {op} INTERVAL {amount} {unit})");
        }
        Ok(Some((sql, class)))
    }

    /// An operand whose calendar fields are read.
    fn local_time(&mut self, expr: &Expr) -> Translation {
        let (sql, class) = self.expression(expr)?;
        if class == TypeClass::Instant {
            self.caveats.insert(Caveat::TimeZone);
        }
        if class.has_date() {
            Ok((sql, class))
        } else {
            refuse("a field of a value without a date")
        }
    }

    pub(super) fn extract(&mut self, field: &str, expr: &Expr) -> Translation {
        let field = field.to_lowercase();
        if field == "epoch" {
            let (times, class) = match without_parentheses(expr) {
                Expr::BinaryOp {
                    left,
                    op: BinaryOperator::Minus,
                    right,
                } if constant_interval(right).is_none() => {
                    let ((from, a), (to, b)) = (self.expression(right)?, self.expression(left)?);
                    (format!("{from}, {to}"), self.common(a, b)?)
                }
                _ => self
                    .expression(expr)
                    .map(|(sql, class)| (format!("'1970-01-01 00:00:00', {sql}"), class))?,
            };
            if !class.has_date() {
                return refuse("the seconds of an interval");
            }
            return Ok((
                format!("(timestampdiff(MICROSECOND, {times}) * 0.000001)"),
                TypeClass::Decimal,
            ));
        }
        let (sql, _) = self.local_time(expr)?;
        let sql = match field.as_str() {
            "year" | "quarter" | "month" | "day" | "hour" | "minute" => format!("{field}({sql})"),
            "second" => format!("(second({sql}) + microsecond({sql}) * 0.000001)"),
            "dow" => format!("(dayofweek({sql}) - 1)"),
            "isodow" => format!("(weekday({sql}) + 1)"),
            "doy" => format!("dayofyear({sql})"),
            "week" => format!("week({sql}, 3)"),
            _ => return Err(format!("the field {field} of a time")),
        };
        Ok((sql, TypeClass::Decimal))
    }

    /// `date_trunc`.
    pub(super) fn truncate(&mut self, field: &Expr, expr: &Expr) -> Translation {
        let field = literal(field).unwrap_or_default().to_lowercase();
        let (sql, class) = self.local_time(expr)?;
        let formatted = |format: &str| format!("date_format({sql}, '{format}')");
        let start = match field.as_str() {
            "year" => formatted("%Y-01-01"),
            "quarter" => format!("makedate(year({sql}), 1) + INTERVAL (quarter({sql}) - 1) QUARTER"),
            "month" => formatted("%Y-%m-01"),
            "week" => format!("date({sql}) - INTERVAL weekday({sql}) DAY"),
            "day" => format!("date({sql})"),
            "hour" => formatted("%Y-%m-%d %H:00:00"),
            "minute" => formatted("%Y-%m-%d %H:%i:00"),
            "second" => formatted("%Y-%m-%d %H:%i:%s"),
            _ => return Err(format!("date_trunc to '{field}'")),
        };
        // MariaDB has no date_format in generated columns and checks.
        if self.context == ExpressionContext::Row && start.starts_with("date_format") {
            return Err(format!("date_trunc to '{field}'"));
        }
        Ok((format!("timestamp({start})"), class))
    }

    /// `to_char` with a format of numbers only.
    pub(super) fn format_time(&mut self, expr: &Expr, format: &Expr) -> Translation {
        const FIELDS: [(&str, &str); 6] = [
            ("YYYY", "%Y"),
            ("MM", "%m"),
            ("DD", "%d"),
            ("HH24", "%H"),
            ("MI", "%i"),
            ("SS", "%s"),
        ];
        let format = literal(format).unwrap_or_default();
        let (mut rest, mut translated) = (format.as_str(), String::new());
        // DDD and SSSS are other fields.
        let is_known = self.context != ExpressionContext::Row
            && !format.is_empty()
            && !format.contains("DDD")
            && !format.contains("SSS");
        while is_known && !rest.is_empty() {
            let (from, to) = match FIELDS.into_iter().find(|(from, _)| rest.starts_with(*from)) {
                Some(field) => field,
                None if rest.starts_with(['-', '/', ':', '.', ' ']) => (&rest[..1], &rest[..1]),
                None => break,
            };
            translated.push_str(to);
            rest = &rest[from.len()..];
        }
        if !is_known || !rest.is_empty() {
            return Err(format!("to_char with the format '{format}'"));
        }
        Ok((
            format!("date_format({}, '{translated}')", self.local_time(expr)?.0),
            TypeClass::SessionText,
        ))
    }
}
