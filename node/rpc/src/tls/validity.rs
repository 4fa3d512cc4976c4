//! The dates between which a certificate is valid (RFC 5280, 4.1.2.5).

use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Result, BERReader, Tag};

/// An expiry is announced at most this long before: two weeks.
const WARNING_S_MAX: u64 = 14 * 86_400;
/// A short-lived certificate is announced in this last part of its life. ACME clients renew with a
/// third left.
const WARNING_SHARE: u64 = 6;

/// When a certificate is valid, in Unix seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Validity {
    /// Its first second.
    pub from_s: u64,
    /// Its last second.
    pub until_s: u64,
}

impl Validity {
    /// Reads the dates of a certificate in DER. `None`: it is damaged.
    pub(super) fn of(certificate: &[u8]) -> Option<Self> {
        let read = yasna::parse_der(certificate, |reader| {
            reader.read_sequence(|fields| {
                let validity = read_signed_part(fields.next())?;
                while fields.read_optional(|field| field.read_der())?.is_some() {}
                Ok(validity)
            })
        });
        read.ok()
    }

    /// What an operator should know at `now_s`, such as "expires in 3 days".
    pub fn warning(self, now_s: u64) -> Option<String> {
        let ahead_s = (self.until_s.saturating_sub(self.from_s) / WARNING_SHARE).min(WARNING_S_MAX);
        if now_s > self.until_s {
            Some(format!("expired {} ago", in_words(now_s - self.until_s)))
        } else if now_s < self.from_s {
            Some(format!("is not valid for another {}", in_words(self.from_s - now_s)))
        } else if self.until_s - now_s <= ahead_s {
            Some(format!("expires in {}", in_words(self.until_s - now_s)))
        } else {
            None
        }
    }
}

fn read_signed_part(reader: BERReader<'_, '_>) -> ASN1Result<Validity> {
    reader.read_sequence(|fields| {
        fields.read_optional(|version| version.read_tagged(Tag::context(0), |it| it.read_der()))?;
        // The serial number, the algorithm of the signature, and the issuer.
        for _ in 0..3 {
            fields.next().read_der()?;
        }
        let validity = fields.next().read_sequence(|dates| {
            Ok(Validity { from_s: read_date(dates.next())?, until_s: read_date(dates.next())? })
        })?;
        while fields.read_optional(|field| field.read_der())?.is_some() {}
        Ok(validity)
    })
}

fn read_date(reader: BERReader<'_, '_>) -> ASN1Result<u64> {
    let unix_s = if reader.lookahead_tag()? == TAG_UTCTIME {
        reader.read_utctime()?.datetime().unix_timestamp()
    } else {
        reader.read_generalized_time()?.datetime().unix_timestamp()
    };
    Ok(u64::try_from(unix_s).unwrap_or(0))
}

fn in_words(seconds: u64) -> String {
    for (unit_s, name) in [(86_400, "days"), (3_600, "hours"), (60, "minutes")] {
        if seconds >= 2 * unit_s {
            return format!("{} {name}", seconds / unit_s);
        }
    }
    format!("{seconds} s")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_comes_after_the_usual_time_of_renewal() {
        const DAY_S: u64 = 86_400;
        for (life_days, day, expected) in [
            (90, 5, Some("is not valid for another 5 days")),
            (90, 85, None),
            (90, 86, Some("expires in 14 days")),
            (90, 110, Some("expired 10 days ago")),
            (6, 14, None),
            (6, 15, Some("expires in 24 hours")),
        ] {
            let validity = Validity { from_s: 10 * DAY_S, until_s: (10 + life_days) * DAY_S };
            assert_eq!(validity.warning(day * DAY_S).as_deref(), expected);
        }
        assert_eq!(Validity::of(&[0x30, 0x02, 0x30, 0x00]), None);
    }
}
