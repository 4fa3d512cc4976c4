//! Sizes and times with a unit, such as `1GiB` and `3h`. A setting's name says what it counts.

use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;

/// What a plain number means in a setting.
#[derive(Clone, Copy)]
pub(super) enum Unit {
    Bytes,
    BytesPerSecond,
    Time(Duration),
}

impl Unit {
    /// The unit of the setting called `name`. `None`: it is no size and no time.
    pub(super) fn of(name: &str) -> Option<Self> {
        let words: Vec<&str> = name.split('_').collect();
        match words[..] {
            [.., "bytes", "per", "s"] => Some(Self::BytesPerSecond),
            [.., "bytes"] | [.., "bytes", "max"] => Some(Self::Bytes),
            [.., "s"] => Some(Self::Time(Duration::from_secs(1))),
            [.., "ms"] => Some(Self::Time(Duration::from_millis(1))),
            [.., "us"] => Some(Self::Time(Duration::from_micros(1))),
            _ => None,
        }
    }

    /// How many of this unit `text` means. `None`: it has no fitting unit, or is no whole number.
    pub(super) fn count(self, text: &str) -> Option<u64> {
        // Pasted text may have a no-break space before the unit.
        let text = text.trim().replace(char::is_whitespace, " ");
        match self {
            Self::Bytes => bytes(&text),
            Self::BytesPerSecond => bytes(text.strip_suffix("/s").unwrap_or(&text)),
            // jiff reads "1,000ms" as one millisecond.
            Self::Time(_) if text.contains(',') => None,
            Self::Time(unit) => {
                let span = SpanParser::new().parse_span(&text).ok()?;
                let length = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
                divide_exactly(length.as_nanos().try_into().ok()?, unit.as_nanos())
            }
        }
    }

    /// The units that an error message offers.
    pub(super) fn choices(self) -> &'static str {
        match self {
            Self::Bytes | Self::BytesPerSecond => "B, kB, MB, GB, KiB, MiB or GiB",
            Self::Time(_) => "us, ms, s, m, h or d",
        }
    }
}

/// A bare `G` is refused: it is decimal in Kubernetes, and binary in Docker and systemd.
fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let factor: u128 = match unit.to_ascii_lowercase().as_str() {
        "b" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "kib" | "ki" => 1 << 10,
        "mib" | "mi" => 1 << 20,
        "gib" | "gi" => 1 << 30,
        "tib" | "ti" => 1 << 40,
        _ => return None,
    };
    let number = number.trim_end();
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u64 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    // Nobody who writes 0.1GiB means a part of a byte.
    (u128::from(digits) * factor / divisor).try_into().ok()
}

fn divide_exactly(amount: u128, unit: u128) -> Option<u64> {
    u64::try_from(amount / unit).ok().filter(|_| amount.is_multiple_of(unit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_counts_in_the_unit_of_its_setting() {
        for (name, text, expected) in [
            ("cache_bytes", "1GiB", Some(1 << 30)),
            ("bytes_max", "1.5\u{a0}Mi", Some(3 << 19)),
            ("cache_bytes", "0.1KiB", Some(102)),
            ("wide_bytes_per_s", "8 MB/s", Some(8_000_000)),
            ("age_s", "1d 3h", Some(97_200)),
            ("request_ms", "1.5s", Some(1_500)),
            ("linger_ms", "0s", Some(0)),
            ("gather_us", "2ms", Some(2_000)),
            ("age_s", "1500ms", None),
            ("age_s", "-3h", None),
            ("age_s", "1GiB", None),
            ("request_ms", "1,000ms", None),
            ("bytes_per_s", "3h", None),
            ("cache_bytes", "1G", None),
            ("cache_bytes", "1 0MB", None),
            ("cache_bytes", "GiB", None),
            ("cache_bytes", "18446744073709551615TiB", None),
            ("connections", "1kB", None),
        ] {
            assert_eq!(
                Unit::of(name).and_then(|unit| unit.count(text)),
                expected,
                "{name}: {text}"
            );
        }
    }
}
