//! Dates and times as databases store them, including zero and partial dates.

use jiff::{SignedDuration, civil};

const EPOCH: civil::DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// A date. Zero and partial dates (`0000-00-00`, `2024-00-00`, `2024-05-00`) are values of their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CivilDate {
    /// 0 to 9999.
    pub year: u16,
    /// 0 to 12.
    pub month: u8,
    /// 0 to 31.
    pub day: u8,
}

/// A date and time of day without a zone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CivilDateTime {
    /// The date.
    pub date: CivilDate,
    /// 0 to 23.
    pub hour: u8,
    /// 0 to 59.
    pub minute: u8,
    /// 0 to 59.
    pub second: u8,
    /// 0 to 999 999.
    pub micros: u32,
}

/// A signed span of time, in microseconds (the TIME type).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Duration(pub i64);

impl CivilDate {
    /// Whether the proleptic Gregorian calendar has this date.
    pub fn exists(self) -> bool {
        self.first_of_month()
            .is_some_and(|first| (1..=first.days_in_month().cast_unsigned()).contains(&self.day))
    }

    fn first_of_month(self) -> Option<civil::Date> {
        civil::Date::new(self.year.try_into().ok()?, self.month.try_into().ok()?, 1).ok()
    }
}

impl CivilDateTime {
    /// The civil time in UTC of an instant, given in microseconds since 1970-01-01T00:00:00Z.
    /// `None` outside the years 0 to 9999.
    pub fn from_epoch_micros(micros: i64) -> Option<Self> {
        let at = EPOCH.checked_add(SignedDuration::from_micros(micros)).ok()?;
        Some(Self {
            date: CivilDate {
                year: at.year().try_into().ok()?,
                month: at.month().cast_unsigned(),
                day: at.day().cast_unsigned(),
            },
            hour: at.hour().cast_unsigned(),
            minute: at.minute().cast_unsigned(),
            second: at.second().cast_unsigned(),
            micros: at.subsec_nanosecond().cast_unsigned() / 1_000,
        })
    }

    /// Microseconds since 1970-01-01T00:00:00Z of this civil time in UTC. `None` for zero and
    /// partial dates. Days beyond the end of a month count on into the next.
    pub fn to_epoch_micros(self) -> Option<i64> {
        let month = self.date.first_of_month()?.duration_since(EPOCH.date());
        let seconds = month.as_secs()
            + i64::from(self.date.day.checked_sub(1)?) * 86_400
            + i64::from(self.hour) * 3_600
            + i64::from(self.minute) * 60
            + i64::from(self.second);
        Some(seconds * 1_000_000 + i64::from(self.micros))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn instants_round_trip(micros in -62_000_000_000_000_000i64..253_402_300_799_999_999) {
            let civil = CivilDateTime::from_epoch_micros(micros).unwrap();
            prop_assert_eq!(civil.to_epoch_micros(), Some(micros));
        }
    }

    #[test]
    fn known_instants() {
        let t = CivilDateTime::from_epoch_micros(951_782_400_000_000).unwrap();
        assert_eq!((t.date.year, t.date.month, t.date.day), (2000, 2, 29));
        assert_eq!(CivilDateTime::from_epoch_micros(i64::MAX), None);
        assert_eq!(CivilDateTime::default().to_epoch_micros(), None);
    }
}
